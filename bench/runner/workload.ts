// What a workload tells the runner. A workload plans cases, and each case becomes one row of the report. A case only
// knows how to measure one turn of one system. The runner owns all else: starts, rounds, order, delay and statistics.
import type { Metric } from './metric.ts'
import type { Settings } from './settings.ts'
import type { Testbed } from './testbed.ts'
import type { Zones } from './zones.ts'

export interface Workload {
  /** One line for `--list`, the help and the manual. */
  readonly summary: string
  /** The options that it takes besides those of all workloads, by the names of their flags. */
  readonly options: readonly string[]
  /** The other stores that can run it. */
  readonly peers: readonly string[]
  /** The names that `--calls` can select. */
  readonly calls?: readonly string[]
  /** Creates the object that each process of its application serves, if it has one. */
  readonly createInstance?: () => object
  /** @throws UsageError */
  plan(settings: WorkloadSettings): Case[]
}

/** The settings of a run, as one workload sees them. */
export interface WorkloadSettings extends Settings {
  readonly workload: string
  /** stretto, the second build if there is one, and the chosen peers that can run this workload. */
  readonly systems: readonly string[]
  readonly calls: readonly string[]
}

/** A store that runs, with the processes that call it. */
export interface System {
  /** The version and the configuration, for the report. */
  readonly description: string
  /** The processes that may go on working after a turn. */
  readonly pids?: readonly number[]
}

export type Starter<Started> = (testbed: Testbed, zones: Zones) => Promise<Started>

/** How the systems of a case are started. Consecutive cases whose fixtures have the same name share their systems. */
export interface Fixture<Started extends System = System> {
  readonly name: string
  /** Looks for all that the system needs, so that a run fails before anything has started. @throws UsageError */
  starterOf(system: string): Starter<Started>
}

/** What the reports need to know of a case. */
export interface CaseLabel {
  /** Names the load, such as `64 callers`. */
  readonly title: string
  readonly parameters: Readonly<Record<string, string | number>>
  /** The figures that the report shows. The first one compares the systems. */
  readonly metrics: readonly [Metric, ...Metric[]]
  /** A new process is slower than a warm one, because V8 has not compiled its code yet. */
  readonly processes: 'new' | 'warm'
}

export interface Case<Started extends System = System> extends CaseLabel {
  readonly fixture: Fixture<Started>
  readonly rounds: number
  /** The expected time of one turn, from which the runner estimates the time left. */
  readonly turnMs: number
  /** The same for `prepare`. */
  readonly prepareMs?: number
  /** Replaces the systems of the workload. */
  readonly systems?: readonly string[]
  /** Each round gets systems that have just been started. */
  readonly startsEachRound?: boolean
  /** Returns why the case cannot run, judged by the cases before it, or null. */
  obstacle?(): string | null
  /**
   * Stores the data and warms the system up.
   * @param yieldTurn - Lets the other systems prepare up to the same point.
   */
  prepare?(system: Started, turn: Turn, yieldTurn?: () => Promise<void>): Promise<unknown>
  /** Resolves to null if the system does not have this call. @throws if an answer was wrong */
  measure(system: Started, turn: Turn): Promise<Sample | null>
  /** Runs once after the last round, and returns further figures. @throws if the stored data is wrong */
  finish?(system: Started): Promise<Figures>
}

export interface Turn {
  readonly round: number
  /** Multiplies the durations of a case. It is below 1 if a run with a time limit is late. */
  readonly timeFactor: number
}

/** Numbers whose names end with their unit. NaN stands for one that the operating system does not report. */
export type Figures = Readonly<Record<string, number>>

export type Point = readonly [x: number, y: number]

/** What one system has done in one turn. */
export interface Sample {
  readonly figures: Figures
  /** The number of failed calls that make the result invalid. */
  readonly errors?: number
  /** The messages or codes with which calls have failed, also if the workload expects that. */
  readonly errorTexts?: readonly string[]
  /** Pairs of a percentile and its latency in milliseconds. */
  readonly percentiles?: readonly Point[]
  /** Pairs of a time in seconds and the calls a second at that time. */
  readonly timeline?: readonly Point[]
}
