// Adds up the reports of many runs: the result of `simulate` and `stretto sim`.
import type { FaultClass, FaultCounts, FaultEvent } from './faults/schedule.ts'
import type { RunReport } from './run.ts'
import type { Case } from './shrink/case.ts'

/** A check that has failed, and the means to repeat its run. */
export interface SimulateViolation {
  readonly seed: number
  /** Name of the failed check, or code of a built-in invariant (docs/internals/invariants.md). */
  readonly invariant: string
  /** What the check has found. */
  readonly message: string
  /** The command or call that repeats the run. */
  readonly replay: string
  /** The faults of the run. Pass them as `schedule` and remove some to find those that matter. */
  readonly schedule: readonly FaultEvent[]
  /**
   * For the first violation, the smallest case found that fails in the same way. Pass it as `schedule` to repeat it.
   */
  readonly case?: Case
}

/** The result of `simulate`. */
export interface SimulateReport {
  /** Number of completed runs. */
  readonly seeds: number
  /** Simulated time of all runs. */
  readonly virtualMs: number
  /** Number of simulated events. */
  readonly events: number
  /** Number of client calls. */
  readonly operations: number
  /** Number of faults of each class that took effect. */
  readonly faults: FaultCounts
  /** Requested fault classes that never took effect, so that the runs say nothing about them. */
  readonly neverFired: readonly FaultClass[]
  /** The violated checks, with the seed and the command or call that repeats each. */
  readonly violations: readonly SimulateViolation[]
  /** Likely mistakes in your machine that violate no check, such as reading the clock. They are also printed. */
  readonly warnings: readonly string[]
  /** Hash of all runs in order, 8 hexadecimal digits: equal for equal code, options and seeds. */
  readonly digest: string
  /** An HTML page, if `trace` was set. */
  readonly trace?: string
}

/** Accumulates the reports of runs into one `SimulateReport`. */
export class RunSummary {
  readonly #asked: ReadonlySet<FaultClass>
  readonly #faults: FaultCounts = {}
  readonly #violations: SimulateViolation[] = []
  #seeds = 0
  #virtualMs = 0
  #events = 0
  #operations = 0
  #digest = 0x811c9dc5

  /** @param asked - The fault classes that may occur. */
  constructor(asked: Iterable<FaultClass>) {
    this.#asked = new Set(asked)
  }

  get report(): SimulateReport {
    const faults: FaultCounts = {}
    for (const kind of Object.keys(this.#faults).toSorted() as FaultClass[]) faults[kind] = this.#faults[kind]!
    return {
      seeds: this.#seeds,
      virtualMs: this.#virtualMs,
      events: this.#events,
      operations: this.#operations,
      faults,
      neverFired: [...this.#asked].filter(kind => faults[kind] === undefined),
      violations: [...this.#violations],
      warnings: [],
      digest: (this.#digest >>> 0).toString(16).padStart(8, '0')
    }
  }

  add(run: RunReport, replay: string): void {
    const { seed, violation, schedule } = run
    this.#seeds++
    this.#virtualMs += run.virtualMs
    this.#events += run.events
    this.#operations += run.operations
    for (const digit of run.digest) this.#digest = Math.imul(this.#digest ^ digit.charCodeAt(0), 0x01000193)
    for (const [kind, count] of Object.entries(run.faults) as [FaultClass, number][]) {
      if (count > 0) this.#faults[kind] = (this.#faults[kind] ?? 0) + count
    }
    if (violation !== null) this.#violations.push({ seed, ...violation, replay, schedule })
  }
}
