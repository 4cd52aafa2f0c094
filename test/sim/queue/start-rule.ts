// Checks that a start has not passed a job that should have had its slot: one with a higher priority, or an earlier
// one of the same group.
//
// A worker decides on what it has read some time before. So a job counts only if it could start during the whole time
// in which that read can have been made, which begins a quarter of a second before the worker's previous start.
//
// It also checks the rate of a group, which limits the times at which workers decide on their claims.
import { clockSpreadMs, type GroupRules, type ModelJob } from './model.ts'

/** The queue after a revision. */
export interface QueueState {
  readonly revision: number
  readonly jobs: ReadonlyMap<string, ModelJob>
  readonly groups: ReadonlyMap<string, GroupRules>
}

/** No node had applied more than `revision` at `time`, in Unix milliseconds. */
export interface ClockSample {
  readonly time: number
  readonly revision: number
}

/** A claim that was decided after the commit of `after`, and committed with `revision`. */
export interface ClaimSpan {
  readonly after: number
  readonly revision: number
}

export interface Start {
  readonly id: string
  /** The revision of the previous start of its worker, or of the registration. */
  readonly previous: number
  /** Whether a visit to this group may have failed in the same round. The history does not show the slot it had. */
  readonly isContested: (group: string | undefined) => boolean
}

/** The rate of the group `slow`. */
export const rate = { max: 2, per: 1000 }

const overlookMs = 250
/** For so long a worker leaves a group in which it has found only jobs that it leaves to others. */
const leftGroupMs = 1_000

/**
 * The waiting jobs that the rule lets the job be compared with, and the first of them that it has wrongly passed.
 * @param history - Up to the state just after the start, and after the others of the same round.
 */
export function judgeStart(
  { id, previous, isContested }: Start,
  history: readonly QueueState[],
  samples: readonly ClockSample[]
) {
  const { jobs } = history.at(-1)!
  const job = jobs.get(id)!
  const readAt = (samples.findLast(({ revision }) => revision < previous)?.time ?? 0) - overlookMs
  const statesSince = (time: number): readonly QueueState[] => {
    const revision = samples.findLast(sample => sample.time <= time)?.revision ?? 0
    // A node applies a revision only after its commit, so this state may be older than needed, but not newer.
    return history.slice(
      Math.max(
        0,
        history.findLastIndex(state => state.revision <= revision)
      )
    )
  }
  const [window, longWindow] = [statesSince(readAt), statesSince(readAt - leftGroupMs - clockSpreadMs)]
  const rivals = [...jobs].filter(([name, rival]) => {
    const { dueAt, group } = rival
    if ((group !== job.group && isContested(group)) || dueAt > readAt - clockSpreadMs) return false
    return window.every(state => canStart(state, name, rival)) && !longWindow.some(state => hasExceptions(state, group))
  })
  const precedes = ({ priority, group, dueAt }: ModelJob): boolean =>
    priority > job.priority ||
    (priority === job.priority && group !== undefined && group === job.group && dueAt + clockSpreadMs < job.dueAt)
  return { rivals: rivals.length, passed: rivals.find(([, other]) => precedes(other))?.[0] }
}

/** The longest time in which the last claims of `slow` can have been decided, if they are one more than its rate. */
export function longestSpanMs(claims: readonly ClaimSpan[], samples: readonly ClockSample[]): number {
  const first = claims.at(-1 - rate.max)
  if (first === undefined) return Infinity
  const from = samples.findLast(({ revision }) => revision < first.after)?.time ?? -Infinity
  return (samples.find(({ revision }) => revision >= claims.at(-1)!.revision)?.time ?? Infinity) - from
}

function canStart({ jobs, groups }: QueueState, id: string, { addedAt, dueAt }: ModelJob): boolean {
  const job = jobs.get(id)
  if (job?.addedAt !== addedAt) return false
  if (job.dueAt !== dueAt || job.state === 'active' || job.state === 'dead' || job.hasStarted) return false
  if (job.group === undefined) return true
  const { isPaused, concurrency = job.concurrency ?? Infinity } = groups.get(job.group) ?? {}
  const active = [...jobs.values()].filter(other => other.group === job.group && other.state === 'active')
  // A rate may hold the job back, and the runs of a schedule exclude each other.
  return isPaused !== true && active.length < concurrency && job.group !== 'slow' && !id.startsWith('tick')
}

/** A job that has begun and waits again may be left to other workers, or hold its group. So may a run of a schedule. */
function hasExceptions({ jobs }: QueueState, group: string | undefined): boolean {
  const isException = ([id, job]: [string, ModelJob]): boolean =>
    job.group === group && job.state !== 'dead' && (id.includes('@') || (job.hasStarted && job.state !== 'active'))
  return group !== undefined && [...jobs].some(isException)
}
