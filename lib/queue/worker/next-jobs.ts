// The rule for which jobs start next, as docs/develop/queues.md states it.
//
// The jobs without a group count as one group. The free slots of a worker are filled one by one, and each goes to the
// first job of the group that has:
//
// 1. the highest priority;
// 2. among those, the fewest running jobs in this worker;
// 3. among those, waited longest since it got a slot.
//
// A worker knows only a part of the queue. If a slot may belong to a job that the worker has not read, or cannot claim
// yet, the group of that job gets it all the same. The slot stays empty until the worker knows more.

/** The jobs of a group that can start now, in their order. */
export interface Offer {
  /** The priorities of the jobs that the worker can claim in this round. */
  readonly priorities: readonly number[]
  /** The highest priority that the jobs after them can have; `noJob` if there is none. */
  readonly beyond: number
}

/** A group that competes for slots. */
export interface Contender {
  readonly offer: Offer
  /** How many of its jobs have a slot of this worker. */
  readonly running: number
  /**
   * Beyond this many slots, the group yields to all others of its priority. Delayed jobs may become due in every round,
   * and the slots that they cannot use must not stay empty all the time.
   */
  readonly slotsWanted?: number
}

interface Standing<Group> {
  readonly group: Group
  readonly priority: number
  readonly running: number
}

export const noJob = -1

/**
 * Returns how many slots each group gets. The group that was served last comes last, and so will its new ticket.
 * @param contenders - The group that has waited longest comes first.
 */
export function chooseNextJobs<Group extends Contender>(
  slots: number,
  contenders: readonly Group[]
): Map<Group, number> {
  const counts = new Map<Group, number>()
  const waiting = contenders.map(group => standingAfter(group, 0))
  for (let filled = 0; filled < slots; filled++) {
    const best = waiting.reduce((first, later) => (passes(later, first!) ? later : first), waiting[0])
    if (best === undefined || best.priority === noJob) break
    const { group } = best
    const count = (counts.get(group) ?? 0) + 1
    waiting.splice(waiting.indexOf(best), 1)
    waiting.push(standingAfter(group, count))
    counts.delete(group)
    counts.set(group, count)
  }
  return counts
}

function standingAfter<Group extends Contender>(group: Group, started: number): Standing<Group> {
  const { offer, running, slotsWanted = Infinity } = group
  const priority = offer.priorities[started] ?? offer.beyond
  return { group, priority, running: started < slotsWanted ? running + started : Infinity }
}

/** Whether a group goes before one that has waited longer. */
function passes(later: Standing<unknown>, first: Standing<unknown>): boolean {
  return (later.priority - first.priority || first.running - later.running) > 0
}
