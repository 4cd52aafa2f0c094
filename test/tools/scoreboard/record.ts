// The format of the record: a line for each row, and an empty line between scenarios so that Git can merge changes.
import { medianOf } from '../../../bench/runner/spread.ts'
import { decision } from './compare.ts'

export interface RecordedRow {
  readonly scenario: string
  readonly figure: string
  /** One result for each seed. */
  readonly results: readonly number[]
  /** Why these results were accepted although they are worse than the ones before; otherwise empty. */
  readonly reason: string
}

export const recordFile = new URL('record.tsv', import.meta.url)

const heading = [
  '# `npm run scoreboard -- --record` writes this file. Time is virtual, so no figure is a measured speed.',
  '# scenario\tfigure\tmedian\tresults of the seeds, sorted\twhy the row became worse'
]

export function parseRecord(text: string): RecordedRow[] {
  return text.split(/\r?\n/).flatMap((line, at) => {
    if (line === '' || line.startsWith('#')) return []
    const [scenario = '', figure = '', , numbers = '', reason = ''] = line.split('\t')
    const results = numbers.split(' ').map(Number)
    if (results.length !== decision.seeds || !results.every(Number.isFinite))
      throw new Error(`line ${at + 1} of the record is not a row with ${decision.seeds} results`)
    return { scenario, figure, results, reason }
  })
}

export function formatRecord(rows: readonly RecordedRow[]): string {
  const names = [...new Set(rows.map(({ scenario }) => scenario))].toSorted()
  const blocks = names.map(name => rows.filter(({ scenario }) => scenario === name).map(formatRow))
  return [heading, ...blocks].map(lines => `${lines.join('\n')}\n`).join('\n')
}

function formatRow({ scenario, figure, results, reason }: RecordedRow): string {
  const sorted = results.toSorted((a, b) => a - b).join(' ')
  return [scenario, figure, shortened(medianOf(results)), sorted, reason.replaceAll(/\s+/g, ' ')].join('\t').trimEnd()
}

/** Keeps three significant digits, and all digits before the decimal point. */
export function shortened(value: number): number {
  return value >= 100 ? Math.round(value) : Number(value.toPrecision(3))
}
