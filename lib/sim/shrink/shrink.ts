// Shrinks a failing case: removes clients, nodes and faults, then simplifies the rest, while the case still fails.
import { withoutAssertedValues } from '../../base/assert.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import type { RunReport } from '../run.ts'
import { type Case, runCase } from './case.ts'
import {
  plainerAmounts,
  plainerDuration,
  plainerTimes,
  shorterSchedules,
  smallerClusters,
  smallerWorkloads,
  targetsOf,
  truncatedAt
} from './steps.ts'

/** The part of a run report that shrinking needs. */
export type ShrunkRun = Pick<RunReport, 'violation' | 'virtualMs'>

type ShrinkStage = 'confirm' | 'workload' | 'nodes' | 'faults' | 'targets' | 'times'

export interface ShrinkProgress {
  readonly stage: ShrinkStage
  /** Number of runs so far, and its limit. */
  readonly runs: number
  readonly runsMax: number
  /** The smallest case so far that fails in the same way. */
  readonly smallest: Case
}

interface ShrinkOptions {
  /** Limit of runs; default 400. */
  readonly runsMax?: number
  /**
   * A smaller case may run differently with the same seed. When a step that removes faults or nodes fails, it is tried
   * with this many further seeds, from 1 on. Default 3; 0 tries only the given seed.
   */
  readonly seeds?: number
  /** Runs a case; default `runCase`. Must depend on the case only. */
  readonly run?: (tried: Case) => Promise<ShrunkRun>
  /** The clients are those of the key-value store, whose calls can be reduced too. Default true. */
  readonly hasShape?: boolean
  /** Called after each run. */
  readonly progress?: (progress: ShrinkProgress) => void
  /** Called before each run; true ends the search with the smallest case so far. */
  readonly stop?: () => boolean
}

interface Shrunk {
  /** Fails like the original case; `invariant` names the violation. */
  readonly case: Case
  readonly violation: { readonly invariant: string; readonly message: string }
  readonly runs: number
  /** False if the limit or `stop` ended the search. */
  readonly minimal: boolean
}

/**
 * The smallest case found that breaks the same invariant. The order of the steps is fixed, so the same case always
 * gives the same result.
 * @throws StrettoError BAD_REQUEST for a case that breaks nothing
 */
export async function shrinkCase(found: Case, options: ShrinkOptions = {}): Promise<Shrunk> {
  const shrinking = new Shrinking(found, options)
  await shrinking.all()
  return shrinking.shrunk
}

/** About half a minute. Unlike a limit of time, it gives the same case on every machine. */
const violationEventsMax = 1_000_000

interface ShrinkViolationOptions {
  /** Runs a case; default: with the clients of the key-value store. */
  readonly run?: ((tried: Case) => Promise<RunReport>) | undefined
  readonly signal?: AbortSignal | undefined
  readonly progress?: (progress: ShrinkProgress) => void
}

/**
 * The smallest case that is found within a limited number of events. Null if the run cannot be repeated, because a
 * user's machine or program depends on something outside of it.
 */
export async function shrinkViolation(
  found: Case,
  { run = runCase, signal, progress }: ShrinkViolationOptions
): Promise<Case | null> {
  let events = 0
  const counted = async (tried: Case): Promise<RunReport> => {
    const report = await run(tried)
    events += report.events
    return report
  }
  const stop = (): boolean => signal?.aborted === true || events > violationEventsMax
  const more = { hasShape: run === runCase, ...(progress && { progress }) }
  try {
    return (await shrinkCase(found, { run: counted, stop, ...more })).case
  } catch (error) {
    if (error instanceof StrettoError && error.code === 'BAD_REQUEST') return null
    throw error
  }
}

const runsMaxDefault = 400
const seedsDefault = 3

class Shrinking {
  readonly #options: ShrinkOptions
  readonly #runsMax: number
  readonly #tried = new Set<string>()
  #smallest: Case
  #stage: ShrinkStage = 'confirm'
  #violation: Shrunk['violation'] | null = null
  /** Time of the violation, virtual milliseconds. */
  #brokenMs = 0
  #runs = 0
  /** The number of further seeds for the current steps. */
  #seeds = 0
  #stopped = false

  constructor(found: Case, options: ShrinkOptions) {
    this.#smallest = found
    this.#options = options
    this.#runsMax = options.runsMax ?? runsMaxDefault
  }

  get shrunk(): Shrunk {
    const violation = this.#violation!
    const smallest = { ...this.#smallest, invariant: violation.invariant }
    return { case: smallest, violation, runs: this.#runs, minimal: !this.#stopped }
  }

  async all(): Promise<void> {
    if (!(await this.#try(this.#smallest))) {
      const what = this.#smallest.invariant ?? 'any invariant'
      throw new StrettoError('BAD_REQUEST', `the case does not break ${what}, so there is nothing to shrink`)
    }
    // Simplifying takes many runs for each fault, so it comes once no fault can be left out, whatever the seed.
    await this.#reduce(0)
    await this.#repeat(() => this.#reduce(this.#options.seeds ?? seedsDefault))
    await this.#repeat(async () => {
      await this.#simplify()
      await this.#reduce(0)
    })
  }

  /** A step that could not be made may be possible after a later one, so all are tried until none helps. */
  async #repeat(steps: () => Promise<void>): Promise<void> {
    for (let before: Case | null = null; before !== this.#smallest && !this.#stopped; ) {
      before = this.#smallest
      await steps()
    }
  }

  /** Starts with clients, because they cause most events, and ends with single faults. */
  async #reduce(seeds: number): Promise<void> {
    this.#stage = 'workload'
    await this.#end()
    await this.#greedily(found => smallerWorkloads(found, this.#options.hasShape ?? true))
    this.#seeds = seeds
    await this.#greedily(shorterSchedules)
    this.#stage = 'nodes'
    await this.#greedily(smallerClusters)
    this.#stage = 'faults'
    await this.#fewerFaults()
    this.#seeds = 0
  }

  async #simplify(): Promise<void> {
    this.#stage = 'targets'
    await this.#eachFault(targetsOf)
    this.#stage = 'times'
    await this.#eachFault(plainerTimes)
    await this.#greedily(plainerDuration)
    await this.#eachFault(plainerAmounts)
  }

  /** Removes what comes after the violation. */
  async #end(): Promise<void> {
    const endMs = Math.ceil((this.#brokenMs + 1) / 100) * 100
    if (endMs < this.#smallest.durationMs) await this.#try(truncatedAt(this.#smallest, endMs))
  }

  /** Continues from the first candidate that still fails, until none does. */
  async #greedily(candidates: (found: Case) => Iterable<Case>): Promise<void> {
    for (let found = true; found; ) {
      found = false
      for (const candidate of candidates(this.#smallest)) {
        found = await this.#try(candidate)
        if (found || this.#stopped) break
      }
    }
  }

  /** Delta debugging: removes halves, then quarters, and at last single faults, until each remaining one is needed. */
  async #fewerFaults(): Promise<void> {
    const { length } = this.#smallest.schedule
    if (length === 0 || (await this.#try({ ...this.#smallest, schedule: [] }))) return
    for (let size = Math.ceil(length / 2); size >= 1 && !this.#stopped; ) {
      const removed = await this.#without(size)
      if (size > 1) size = Math.ceil(size / 2)
      else if (!removed) return
    }
  }

  /** Tries to remove each sequence of `size` faults, the last ones first, since the first ones matter most often. */
  async #without(size: number): Promise<boolean> {
    let removed = false
    for (let end = this.#smallest.schedule.length; end > 0; end -= size) {
      const { schedule } = this.#smallest
      const rest = [...schedule.slice(0, Math.max(0, end - size)), ...schedule.slice(end)]
      if (await this.#try({ ...this.#smallest, schedule: rest })) removed = true
    }
    return removed
  }

  async #eachFault(candidates: (found: Case, at: number) => Iterable<Case>): Promise<void> {
    for (let at = 0; at < this.#smallest.schedule.length; at++) await this.#greedily(found => candidates(found, at))
  }

  /** Runs the candidate and keeps it if it fails in the same way. */
  async #try(candidate: Case): Promise<boolean> {
    if (await this.#fails(candidate)) return true
    for (let seed = 1; seed <= this.#seeds; seed++) if (await this.#fails({ ...candidate, seed })) return true
    return false
  }

  /** Runs a case that was not run before. */
  async #fails(candidate: Case): Promise<boolean> {
    const text = JSON.stringify(candidate)
    if (this.#tried.has(text) || this.#stopped) return false
    if (this.#runs > 0 && (this.#runs >= this.#runsMax || this.#options.stop?.() === true)) {
      this.#stopped = true
      return false
    }
    this.#tried.add(text)
    this.#runs++
    const { violation, virtualMs } = await (this.#options.run ?? runCase)(candidate)
    const same = violation !== null && this.#isSame(violation)
    if (same) {
      this.#smallest = candidate
      this.#violation = violation
      this.#brokenMs = virtualMs
    }
    this.#options.progress?.({ stage: this.#stage, runs: this.#runs, runsMax: this.#runsMax, smallest: this.#smallest })
    return same
  }

  #isSame(violation: Shrunk['violation']): boolean {
    const known = this.#violation
    if (known === null) return violation.invariant === (this.#smallest.invariant ?? violation.invariant)
    if (violation.invariant !== known.invariant) return false
    // All assertions share one code: their message distinguishes them.
    return violation.invariant !== 'IX1' || constantPart(violation.message) === constantPart(known.message)
  }
}

/** Returns a message without its stack, and without the values that an assertion appends. */
function constantPart(message: string): string {
  return withoutAssertedValues(message.split('\n', 1)[0]!)
}
