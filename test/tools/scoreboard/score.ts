// Runs the seeds of one scenario, compares its rows with the record, and decides what the record says afterwards.
//
// A row that has not changed keeps its record. So small losses add up against the same results until they fail.
import { type Change, changeOf, decision, isUsual, meanOf, type Stage, screening } from './compare.ts'
import { type RecordedRow, shortened } from './record.ts'
import type { Figures, Scenario } from './scenario.ts'

export interface ScoredRow {
  readonly figure: string
  /** Empty if the row is `obsolete`, which means that only the record has it. */
  readonly results: readonly number[]
  readonly ideal: number | undefined
  readonly recorded: RecordedRow | undefined
  readonly verdict: Change | 'unrecorded' | 'obsolete'
}

export interface SeedChoice {
  readonly firstSeed: number
  /** Runs all seeds even if the first ones agree with the record. */
  readonly runsAllSeeds: boolean
}

/** @param record - The recorded rows of this scenario. */
export async function score(
  scenario: Scenario,
  record: readonly RecordedRow[],
  { firstSeed, runsAllSeeds }: SeedChoice
): Promise<ScoredRow[]> {
  const runs: Figures[] = []
  const runUpTo = async (stage: Stage): Promise<ScoredRow[]> => {
    while (runs.length < stage.seeds) runs.push(await runSeed(scenario, firstSeed + runs.length))
    return rowsOf(runs, record, stage)
  }
  if (runsAllSeeds) return runUpTo(decision)
  const glanced = await runUpTo({ ...screening, seeds: 1 })
  const isAsRecorded = ({ figure, results, recorded, verdict }: ScoredRow): boolean =>
    verdict === 'same' && isUsual(runs[0]![figure]!, results[0]!, recorded!.results)
  if (glanced.every(isAsRecorded)) return glanced
  const screened = await runUpTo(screening)
  return screened.some(({ verdict }) => verdict !== 'same') ? runUpTo(decision) : screened
}

async function runSeed(scenario: Scenario, seed: number): Promise<Figures> {
  try {
    const figures = await scenario(seed)
    for (const [name, { value }] of Object.entries(figures))
      if (!Number.isFinite(value)) throw new Error(`the figure "${name}" is ${value}`)
    return figures
  } catch (cause) {
    throw new Error(`seed ${seed} has failed: ${(cause as Error).message}`, { cause })
  }
}

function rowsOf(runs: readonly Figures[], record: readonly RecordedRow[], stage: Stage): ScoredRow[] {
  const names = new Set([...Object.keys(runs[0]!), ...record.map(({ figure }) => figure)])
  return Array.from(names, figure => {
    const recorded = record.find(row => row.figure === figure)
    const first = runs[0]![figure]
    if (first === undefined) return { figure, results: [], ideal: undefined, recorded, verdict: 'obsolete' }
    const results = runs.map(run => shortened(run[figure]!.value))
    const ideal = first.ideal === undefined ? undefined : meanOf(runs.map(run => run[figure]!.ideal!))
    const verdict = recorded === undefined ? 'unrecorded' : changeOf(first, results, recorded.results, stage)
    return { figure, results, ideal, recorded, verdict }
  })
}

/** Returns the new record of a scenario. A worse row replaces its record only with a reason. */
export function recordAfter(scenario: string, rows: readonly ScoredRow[], reason: string): RecordedRow[] {
  return rows.flatMap(({ figure, results, recorded, verdict }) => {
    if (verdict === 'obsolete') return []
    if (verdict === 'same' || (verdict === 'worse' && reason === '')) return recorded!
    return { scenario, figure, results, reason: verdict === 'worse' ? reason : '' }
  })
}
