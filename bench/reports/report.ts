// What a run has measured so far. The text, the JSON and the HTML page are made from this alone.
import type { Machine } from '../runner/host.ts'
import type { Result, SystemResult } from '../runner/result.ts'
import type { SkippedCase } from '../runner/runner.ts'
import type { Settings } from '../runner/settings.ts'
import { isBaseline } from '../systems/baselines/baselines.ts'

export interface BenchReport {
  readonly machine: Machine
  readonly settings: Settings
  /** The names of the workloads that were to run. */
  readonly workloads: readonly string[]
  readonly remarks: readonly string[]
  readonly results: Result[]
  readonly skipped: SkippedCase[]
  roundTripMs: number | null
  /** False if an error or an interruption has ended the run. */
  isComplete: boolean
}

export function withoutBaselines(result: Result): Result {
  return {
    ...result,
    systems: result.systems.filter(({ name }) => !isBaseline(name)),
    comparisons: result.comparisons.filter(({ against }) => !isBaseline(against))
  }
}

/** The median of a figure; null if the system does not have it. */
export function figureOf(system: SystemResult | undefined, name: string): number | null {
  return system?.figures[name]?.median ?? null
}

/** Divides the items into groups, in the order of their first items. */
export function groupsOf<Item>(items: readonly Item[], nameOf: (item: Item) => string): [string, Item[]][] {
  return [...new Set(items.map(nameOf))].map(name => [name, items.filter(item => nameOf(item) === name)])
}
