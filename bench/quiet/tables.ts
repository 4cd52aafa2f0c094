// Presents the report of the workload `quiet` as sentences and tables.
import { cellOf, type Table } from '../testbed/table.ts'
import type { QuietFigures } from './figures.ts'
import type { QuietReport } from './run.ts'

export function remarksOf({ settings, roundTripMs, systems }: QuietReport): string[] {
  return [
    ...systems.map(({ name, description }) => `${name}: ${description}.`),
    `Three instances made ${settings.perSecond} calls a second. A round trip between zones took ${roundTripMs} ms.`,
    'Each store has counted each transaction once, and its index matches its records.',
    'Figures are medians, with the range of the rounds in parentheses. A ratio below 1 is better.'
  ]
}

export function tablesOf({ calls, idle, baseline, ratios }: QuietFigures): Table[] {
  return [
    {
      head: ['call', 'system', 'time ms', 'p99 ms', 'beside leader', 'elsewhere', 'CPU ms', 'wake-ups'],
      rows: calls.map(({ call, system, timeMs, p99Ms, besideLeaderMs, elsewhereMs, cpuMs, wakeUps }) =>
        [call, system, timeMs, p99Ms, besideLeaderMs, elsewhereMs, cpuMs, wakeUps].map(cellOf)
      )
    },
    {
      head: ['system', 'CPU ms per idle second', 'wake-ups per idle second', 'CPU ms per baseline second'],
      rows: idle.map(({ system, cpuMs, wakeUps }, at) => [system, cpuMs, wakeUps, baseline[at]!.cpuMs].map(cellOf))
    },
    {
      head: ['call', 'ratio', 'time', 'CPU', 'wake-ups'],
      rows: ratios.map(({ call, system, against, time, cpu, wakeUps }) =>
        [call, `${system} / ${against}`, time, cpu, wakeUps].map(cellOf)
      )
    }
  ].filter(({ rows }) => rows.length > 0)
}
