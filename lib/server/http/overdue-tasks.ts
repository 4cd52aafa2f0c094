// Measures how late the timers and effects of a defined machine are, by the rows that this node has applied.
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Env } from '../../base/env.ts'
import { unknownTime } from '../../base/remote-clock.ts'
import type { StateName, TaskKind } from '../../machine/administration.ts'
import { StateFault } from '../../state/application/command-execution.ts'

/** The timers or effects of one name. */
export interface OverdueTasks {
  readonly kind: TaskKind
  readonly name: string
  /** How long the oldest one has been due; 0 if none is. */
  readonly overdueMs: number
}

interface TaskSource {
  readonly env: Pick<Env, 'now'>
  /** See `DefinedMachine.readNames`. */
  readonly readNames: (turn: number) => readonly StateName[]
  /** The date by which tasks fall due, or `unknownTime`. */
  readonly date: () => number
}

const readMsMax = 2_000

/** Returns no names if the rows or the date are unknown, because 0 would claim that nothing is late. */
export async function readOverdueTasks({ env, readNames, date }: TaskSource): Promise<OverdueTasks[]> {
  const endsAt = env.now() + readMsMax
  for (let turn = 0; env.now() < endsAt; turn++) {
    try {
      return overdueAt(date(), readNames(turn))
    } catch (error) {
      if (!(error instanceof StateFault)) break
    }
    // Each finished task leaves a deleted row, so a busy machine may need several turns at every scrape.
    await nextTurn()
  }
  return []
}

function overdueAt(date: number, names: readonly StateName[]): OverdueTasks[] {
  if (date === unknownTime) return []
  return names.flatMap(({ kind, name, earliestDue }) =>
    kind === 'table' ? [] : { kind, name, overdueMs: Math.max(0, date - (earliestDue?.getTime() ?? date)) }
  )
}
