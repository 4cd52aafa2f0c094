// Decides which jobs run, in which order, and how many at a time. It reads no clock and no file.
//
// A required job always runs. Any other job begins only if it can end by the deadline, at the speed that this host has
// shown: first the jobs that are due, then those whose directories have changed, then the rest. The day on which a job
// is due depends only on its name, so no other job and no duration can make it miss its week.
import { createHash } from 'node:crypto'
import { posix } from 'node:path'
import { type Duration, type Durations, durationOf } from './durations.ts'

/** Each job of the rotation is due once in this many days. */
export const turns = 7
/** Decides which jobs share a day. It is chosen so that the jobs of each day fit, which a test checks. */
const daySalt = 210
/** Shorter jobs keep the order of their paths, because neighbours execute the same code, which V8 then has compiled. */
const longSeconds = 5
/** Due jobs of this length begin first, because near the deadline only shorter ones still fit. */
const bulkySeconds = 30
/** The recorded times of shorter jobs are too coarse to tell whether they wait. */
const measurableSeconds = 2
/** Another job begins while this part of a CPU is idle. Less would slow down the tests that run in real time. */
const idleCpusMin = 0.25

export interface PlanInput {
  readonly jobs: readonly string[]
  /** Those of the jobs that take turns. */
  readonly rotation: readonly string[]
  /** These jobs of the rotation do another part of their work each day, so they are always due. */
  readonly daily?: readonly string[]
  readonly changedFiles?: readonly string[]
  readonly durations: Durations
  readonly day: number
}

/** The jobs begin in this order. */
export interface Plan {
  readonly required: readonly string[]
  readonly due: readonly string[]
  readonly changed: readonly string[]
  readonly spare: readonly string[]
}

export function plan({ jobs, rotation, daily = [], changedFiles = [], durations, day }: PlanInput): Plan {
  const weight = (job: string): number => {
    const { seconds } = durationOf(job, durations)
    return seconds < longSeconds ? 0 : seconds
  }
  const isDue = (job: string): boolean => daily.includes(job) || hashOf(`${job} ${daySalt}`) % turns === day % turns
  const isBulky = (job: string): boolean => secondsOnOneCpu(job, durations) >= bulkySeconds
  // Each day has another order, so that a slow host does not always leave out the same jobs.
  const ranks = new Map(jobs.filter(job => rotation.includes(job)).map(job => [job, hashOf(`${day} ${job}`)]))
  const rotating = [...ranks.keys()].toSorted((a, b) => ranks.get(a)! - ranks.get(b)!)
  const others = rotating.filter(job => !isDue(job))
  const changed = new Set([
    ...others.filter(job => changedFiles.some(file => job.includes(file))),
    ...others.filter(job => changedFiles.some(file => isInDirectoryOf(job, file)))
  ])
  return {
    required: jobs.filter(job => !ranks.has(job)).toSorted((a, b) => weight(b) - weight(a)),
    due: rotating.filter(isDue).toSorted((a, b) => Number(isBulky(b)) - Number(isBulky(a))),
    changed: [...changed],
    spare: others.filter(job => !changed.has(job))
  }
}

function hashOf(text: string): number {
  return createHash('sha256').update(text).digest().readUInt32BE()
}

/** The directories of `test/` are named after those of the sources. */
function isInDirectoryOf(job: string, file: string): boolean {
  return `test/${file.replace(/^(lib|test)\//, '')}`.startsWith(`${posix.dirname(job)}/`)
}

/** Divides the jobs into `parts` of about the same duration, and returns one of them, counted from 0. */
export function partOf(jobs: readonly string[], part: number, parts: number, durations: Durations): string[] {
  const all = Array.from({ length: parts }, () => ({ seconds: 0, jobs: new Set<string>() }))
  const secondsOf = (job: string): number => secondsOnOneCpu(job, durations)
  for (const job of jobs.toSorted((a, b) => secondsOf(b) - secondsOf(a))) {
    const shortest = all.reduce((one, other) => (other.seconds < one.seconds ? other : one))
    shortest.seconds += secondsOf(job)
    shortest.jobs.add(job)
  }
  return jobs.filter(job => all[part]!.jobs.has(job))
}

/** The jobs of a plan that have not begun. */
export class JobQueue {
  readonly #required: string[]
  readonly #optional: string[]
  readonly #durations: Durations
  readonly #cpus: number
  /** The sums of the recorded and of the measured seconds of the jobs that show the speed of this host. */
  readonly #ended = { recorded: 0, measured: 0 }

  constructor({ required, due, changed, spare }: Plan, durations: Durations, cpus: number) {
    this.#required = [...required]
    this.#optional = [...due, ...changed, ...spare]
    this.#durations = durations
    this.#cpus = cpus
  }

  get left(): readonly string[] {
    return [...this.#required, ...this.#optional]
  }

  /** Returns the job to begin beside those that run, if any. */
  take(running: readonly string[], secondsLeft: number): string | undefined {
    if (!this.#hasRoom(running)) return undefined
    if (this.#required.length > 0) return this.#required.shift()
    const { recorded, measured } = this.#ended
    const slowdown = measured > recorded ? measured / recorded : 1
    const at = this.#optional.findIndex(job => slowdown * secondsOnOneCpu(job, this.#durations) <= secondsLeft)
    return at < 0 ? undefined : this.#optional.splice(at, 1)[0]
  }

  onEnded(job: string, seconds: number): void {
    const duration = this.#durations.get(job)
    // A job that waits for timers takes the same time on any host.
    if (duration === undefined || duration.seconds < measurableSeconds || cpusOf(duration) < 1 - idleCpusMin) return
    this.#ended.recorded += duration.seconds
    this.#ended.measured += seconds
  }

  /** Each CPU gets a job. Many jobs mostly wait for timers, so a further one may use the time that they leave. */
  #hasRoom(running: readonly string[]): boolean {
    const busyCpus = running.reduce((sum, job) => sum + cpusOf(durationOf(job, this.#durations)), 0)
    return running.length < this.#cpus || (running.length < 2 * this.#cpus && busyCpus <= this.#cpus - idleCpusMin)
  }
}

/** A job that keeps several CPUs busy takes longer beside other jobs than it does alone. */
function secondsOnOneCpu(job: string, durations: Durations): number {
  const { seconds, cpuSeconds } = durationOf(job, durations)
  return Math.max(seconds, cpuSeconds)
}

function cpusOf({ seconds, cpuSeconds }: Duration): number {
  return seconds < measurableSeconds ? 1 : cpuSeconds / seconds
}
