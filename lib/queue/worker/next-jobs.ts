// Decides which jobs start next. docs/guides/queues.md states the rule, and nothing else decides it.
//
// The function fills the free slots of a worker one by one. Each slot goes to:
//
// 1. the highest priority;
// 2. within that, a group and a job without a group alternately;
// 3. among groups, the one that has waited longest since it got a slot;
// 4. within a group, or without one, the first job of the line.
//
// A worker knows only a part of the queue. If the next slot should go to a job that the worker has not read, or cannot
// claim yet, the function stops and leaves the remaining slots empty. A less urgent job never gets that slot. The
// worker fills it in its next round.

/** The jobs that can start now, in their order: either those of one group, or those without a group. */
export interface Offer {
  /** The priorities of those that the worker can claim in this round. */
  readonly priorities: readonly number[]
  /** The priority of the next one, which it cannot claim in this round; `noJob` if there is none. */
  readonly beyond: number
}

/** A group that may be able to start a job. */
export interface Contender {
  /** Null stands for all groups whose tickets the worker has not read. */
  readonly group: string | null
  /** No job that it can start has a higher priority. */
  readonly bound: number
  /** Absent until the worker has read the group. */
  readonly offer?: Offer | undefined
}

export interface Situation {
  readonly slots: number
  readonly ungrouped: Offer
  /** Among the groups of one priority, the one that has waited longest comes first. */
  readonly contenders: readonly Contender[]
  /** Whether a group gets the next slot at equal priority, because the last job that started had no group. */
  readonly isGroupNext: boolean
}

export interface Choice {
  /** How many jobs without a group start. */
  readonly ungrouped: number
  /** How many jobs of each group start. The group that was served last comes last, and so will its new ticket. */
  readonly jobsByGroup: ReadonlyMap<string, number>
  readonly isGroupNext: boolean
  /**
   * Absent unless the choice has stopped early. `slots` counts the unfilled slots, and `at` is the group that owns the
   * next one, or null for a job without a group.
   */
  readonly stop?: { readonly slots: number; readonly at: Contender | null }
}

export const noJob = -1

export function chooseNextJobs({ slots, ungrouped, contenders, isGroupNext: beginsWithGroup }: Situation): Choice {
  const jobsByGroup = new Map<string, number>()
  const waiting = contenders.map(contender => ({ contender, taken: 0, priority: priorityAt(contender, 0) }))
  let [taken, isGroupNext] = [0, beginsWithGroup]
  for (let left = slots; left > 0; left--) {
    const best = waiting.reduce((first, each) => (each.priority > first!.priority ? each : first), waiting[0])
    const [ofGroup, ofJob] = [best?.priority ?? noJob, ungrouped.priorities[taken] ?? ungrouped.beyond]
    if (ofGroup === noJob && ofJob === noJob) break
    if (ofJob > ofGroup || (ofJob === ofGroup && !isGroupNext)) {
      if (taken === ungrouped.priorities.length)
        return { ungrouped: taken, jobsByGroup, isGroupNext, stop: { slots: left, at: null } }
      taken++
      isGroupNext = true
      continue
    }
    const { contender } = best!
    if (best!.taken >= (contender.offer?.priorities.length ?? 0))
      return { ungrouped: taken, jobsByGroup, isGroupNext, stop: { slots: left, at: contender } }
    best!.priority = priorityAt(contender, ++best!.taken)
    waiting.push(...waiting.splice(waiting.indexOf(best!), 1))
    jobsByGroup.delete(contender.group!)
    jobsByGroup.set(contender.group!, best!.taken)
    isGroupNext = false
  }
  return { ungrouped: taken, jobsByGroup, isGroupNext }
}

function priorityAt({ bound, offer }: Contender, at: number): number {
  return offer === undefined ? bound : (offer.priorities[at] ?? offer.beyond)
}
