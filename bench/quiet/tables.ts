// Presents the report of the workload `quiet` as sentences and tables.
import type { QuietFigures, Spread } from './figures.ts'
import type { QuietReport } from './run.ts'

interface Table {
  readonly head: readonly string[]
  readonly rows: readonly string[][]
}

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

function cellOf(value: string | number | Spread | null): string {
  if (value === null) return '-'
  if (typeof value === 'string') return value
  if (typeof value === 'number') return value.toFixed(value < 10 ? 2 : 1)
  return `${cellOf(value.median)} (${cellOf(value.min)} to ${cellOf(value.max)})`
}
