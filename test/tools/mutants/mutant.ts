// Types of planted bugs: patches of production code, and how the simulator must find them.
import type { FaultClass, FaultEvent } from '../../../lib/sim/faults/schedule.ts'

/** `find` occurs exactly once in the file. */
export interface Patch {
  readonly file: string
  readonly find: string
  readonly replace: string
}

/** Simulates seeds with these faults until one of them violates an invariant. */
export interface SeededRuns {
  readonly faults: readonly FaultClass[]
  /**
   * Runs the seeds of `test/sim/collections`, which draw everything except the classes of faults themselves, or those
   * of `test/machine/model`, which draw their faults too.
   */
  readonly workload?: 'collections' | 'machine'
  readonly nodes?: number
  readonly clients?: number
  readonly durationMs?: number
  /** Replaces the random schedule of `faults`: for bugs that need several faults at the same time. */
  readonly schedule?: readonly FaultEvent[]
}

/** `topic/name` in `test/sim/scenarios`, for bugs that random faults would take too long to find. */
export interface Scenario {
  readonly scenario: string
}

export interface Mutant {
  readonly name: string
  /** Code of the invariant that the bug violates (docs/internals/invariants.md). */
  readonly invariant: string
  /**
   * What the simulator may report instead: another code, or `IX1: text` for the assertion of production code with that
   * text, or `StrettoError: text` for an error that only corruption could cause. Any other error does not count, since
   * the patch itself may be broken.
   */
  readonly also: readonly string[]
  readonly patches: readonly Patch[]
  readonly by: SeededRuns | Scenario
}

/** @throws Error unless `find` occurs exactly once */
export function patched(text: string, { file, find, replace }: Patch): string {
  const at = text.indexOf(find)
  if (at < 0) throw new Error(`${file} does not contain: ${find}`)
  if (text.indexOf(find, at + 1) >= 0) throw new Error(`${file} contains more than once: ${find}`)
  return text.slice(0, at) + replace + text.slice(at + find.length)
}

/**
 * Whether the reported violation is an expected one. An error of the patch itself, such as an undefined name, never is,
 * although the simulator reports it as a crash.
 */
export function isExpected(
  { invariant, also, by }: Mutant,
  { code, text }: { readonly code: string; readonly text: string }
): boolean {
  if (/\b(?:Type|Syntax|Reference|Range)Error\b/.test(text)) return false
  // With random faults a crash may have any cause, so its text must match. A scenario provokes one certain crash.
  if ((code !== 'IX1' || 'scenario' in by) && (code === invariant || also.includes(code))) return true
  return also.some(other => other.startsWith(`${code}: `) && text.includes(other.slice(code.length + 2)))
}

/** Removes a statement. Mostly an assertion, so that the simulator has to detect the bug without its help. */
export function without(file: string, find: string): Patch {
  return { file, find, replace: '' }
}

/**
 * Repeats the same faults, so that the intended node is leader in one of the rounds. `at` of each event counts from the
 * start of its round.
 */
export function inRounds(everyMs: number, rounds: number, events: readonly FaultEvent[]): readonly FaultEvent[] {
  return Array.from({ length: rounds }, (_, round) =>
    events.map(event => ({ ...event, at: event.at + (round + 1) * everyMs }))
  ).flat()
}
