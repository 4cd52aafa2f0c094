// Decides which jobs run, in which order, and how many at a time. It reads no clock and no file.
import { type Duration, type Durations, durationOf } from './durations.ts'

/** Each job of the rotation is due once in this many days. */
export const turns = 7
/** Shorter jobs keep the order of their paths, because neighbours execute the same code, which V8 then has compiled. */
const longSeconds = 5
/** The recorded times of shorter jobs are too coarse to tell whether they wait. */
const measurableSeconds = 2
/** Another job begins while this part of a CPU is idle. Less would slow down the tests that run in real time. */
const idleCpusMin = 0.25

export interface PlanInput {
  readonly jobs: readonly string[]
  /** Those of the jobs that take turns. */
  readonly rotation: readonly string[]
  readonly durations: Durations
  readonly day: number
}

export interface Plan {
  /** These run in any case, in this order. */
  readonly due: readonly string[]
  /** These follow, if there is time. */
  readonly spare: readonly string[]
}

export function plan({ jobs, rotation, durations, day }: PlanInput): Plan {
  // The jobs whose turn is next have waited longest.
  const laterDays = Array.from({ length: turns - 1 }, (_, at) => day + at + 1)
  const spare = laterDays.flatMap(later => partOf(rotation, later % turns, turns, durations))
  const weight = (job: string): number => {
    const { seconds } = durationOf(job, durations)
    return seconds < longSeconds ? 0 : seconds
  }
  const due = jobs.filter(job => !spare.includes(job)).toSorted((a, b) => weight(b) - weight(a))
  return { due, spare }
}

/** Returns the cases of a test file that are due on this day. */
export function casesOfDay<T>(cases: readonly T[], day: number): T[] {
  return cases.filter((_, at) => at % turns === day % turns)
}

/** Divides the jobs into `parts` of about the same duration, and returns one of them, counted from 0. */
export function partOf(jobs: readonly string[], part: number, parts: number, durations: Durations): string[] {
  const all = Array.from({ length: parts }, () => ({ seconds: 0, jobs: new Set<string>() }))
  // A job that keeps several CPUs busy takes the place of several others.
  const secondsOf = (job: string): number => {
    const { seconds, cpuSeconds } = durationOf(job, durations)
    return Math.max(seconds, cpuSeconds)
  }
  for (const job of jobs.toSorted((a, b) => secondsOf(b) - secondsOf(a))) {
    const shortest = all.reduce((one, other) => (other.seconds < one.seconds ? other : one))
    shortest.seconds += secondsOf(job)
    shortest.jobs.add(job)
  }
  return jobs.filter(job => all[part]!.jobs.has(job))
}

/** The jobs of a plan that have not begun. */
export class JobQueue {
  readonly #due: string[]
  readonly #spare: string[]
  readonly #durations: Durations
  readonly #cpus: number

  constructor({ due, spare }: Plan, durations: Durations, cpus: number) {
    this.#due = [...due]
    this.#spare = [...spare]
    this.#durations = durations
    this.#cpus = cpus
  }

  get left(): readonly string[] {
    return [...this.#due, ...this.#spare]
  }

  /** The job to begin beside those that run, if any. A spare one must be expected to end within `secondsLeft`. */
  take(running: readonly string[], secondsLeft: number): string | undefined {
    if (!this.#hasRoom(running)) return undefined
    if (this.#due.length > 0) return this.#due.shift()
    const at = this.#spare.findIndex(job => durationOf(job, this.#durations).seconds <= secondsLeft)
    return at < 0 ? undefined : this.#spare.splice(at, 1)[0]
  }

  /** Each CPU gets a job. Many jobs mostly wait for timers, so a further one may use the time that they leave. */
  #hasRoom(running: readonly string[]): boolean {
    const busyCpus = running.reduce((sum, job) => sum + cpusOf(durationOf(job, this.#durations)), 0)
    return running.length < this.#cpus || (running.length < 2 * this.#cpus && busyCpus <= this.#cpus - idleCpusMin)
  }
}

function cpusOf({ seconds, cpuSeconds }: Duration): number {
  return seconds < measurableSeconds ? 1 : cpuSeconds / seconds
}
