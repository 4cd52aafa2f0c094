// Presents the report of the workload `contention` as sentences and tables.
import { cellOf, type Table } from '../testbed/table.ts'
import type { ContentionFigures } from './figures.ts'
import type { ContentionReport } from './run.ts'

export function remarksOf({ roundTripMs, systems }: ContentionReport): string[] {
  return [
    ...systems.map(({ name, description }) => `${name}: ${description}.`),
    `The callers ran in three instances. A round trip between zones took ${roundTripMs} ms.`,
    'After each turn, the stored totals matched the acknowledged commits.',
    'Rates and ratios are medians, with the range of the rounds in parentheses. A ratio above 1 is better.'
  ]
}

export function tablesOf({ calls, ratios }: ContentionFigures): Table[] {
  return [
    {
      head: ['call', 'callers', 'system', 'commits/s', 'runs per commit', 'most runs', 'p99 ms', 'failed'],
      rows: calls.map(
        ({ call, callers, system, commitsPerSecond, runsPerCommit, runsMax, p99Ms, failed, errorCodes }) =>
          [
            call,
            `${callers}`,
            system,
            commitsPerSecond,
            runsPerCommit,
            `${runsMax}`,
            p99Ms,
            [failed, ...errorCodes].join(' ')
          ].map(cellOf)
      )
    },
    {
      head: ['call', 'callers', 'ratio', 'commits/s'],
      rows: ratios.map(({ call, callers, against, ratio }) =>
        [call, `${callers}`, `stretto / ${against}`, ratio].map(cellOf)
      )
    }
  ].filter(({ rows }) => rows.length > 0)
}
