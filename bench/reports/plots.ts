// Chooses the plots of the HTML page, and the points of their lines.
import { countText } from '../runner/metric.ts'
import type { Result } from '../runner/result.ts'
import { rounded } from '../runner/spread.ts'
import type { Point } from '../runner/workload.ts'
import { callRate } from '../workloads/key-value/cases.ts'
import { faultAfterMs } from '../workloads/key-value/failover.ts'
import { figureOf, groupsOf } from './report.ts'

interface Axis {
  readonly label: string
  readonly isLogarithmic?: boolean
  /** Replaces the numbers of the axis: the name at each position from 0 on. */
  readonly names?: readonly string[]
}

interface Line {
  readonly system: string
  readonly label: string
  readonly isDashed?: boolean
  readonly points: readonly Point[]
}

export interface Plot {
  readonly title: string
  readonly x: Axis
  readonly y: Axis
  readonly lines: readonly Line[]
}

const latencyAxis = { label: 'latency, ms', isLogarithmic: true }
const percentiles = [50, 75, 90, 95, 99, 99.9, 99.99]
/** The plot of a failover ends so long after the longest pause. */
const afterPauseSeconds = 1

export function plotsOf(results: readonly Result[]): Plot[] {
  const loads = results.filter(
    ({ metrics, parameters }) => metrics.some(({ unit }) => unit === callRate.unit) && !('dimension' in parameters)
  )
  const series = groupsOf(
    loads,
    ({ workload, parameters }) => `${workload} on ${countText(Number(parameters['connections']), 'connection')}`
  )
  const rushes = groupsOf(
    results.filter(({ parameters }) => 'multiple' in parameters),
    ({ parameters }) => String(parameters['call'])
  )
  return [
    ...series.filter(([, rows]) => rows.length > 1).map(([name, rows]) => latencyPlot(name, rows)),
    ...series.map(([, rows]) => percentilePlot(rows[rows.length >> 1]!)),
    ...results.filter(({ workload }) => workload === 'failover').map(failoverPlot),
    ...rushes.map(([call, rows]) => ({
      title: `rush, ${call}: commits against the offered load`,
      x: { label: 'offered calls a second', isLogarithmic: true },
      y: { label: 'commits a second' },
      lines: linesOf(rows, 'offeredPerSecond', 'commitsPerSecond')
    }))
  ]
}

/** A line for each system, with a point for each row. */
function linesOf(rows: readonly Result[], x: string, y: string, suffix = ''): Line[] {
  return groupsOf(
    rows.flatMap(({ systems }) => systems),
    ({ name }) => name
  ).map(([system, all]) => ({
    system,
    label: system + suffix,
    points: all.flatMap((each): Point[] =>
      figureOf(each, x) && y in each.figures ? [[figureOf(each, x)!, figureOf(each, y)!]] : []
    )
  }))
}

function latencyPlot(name: string, rows: readonly Result[]): Plot {
  const callers = rows.map(({ parameters }) => parameters['inFlight']).join(', ')
  const tails = linesOf(rows, callRate.name, 'p99Ms', ' p99 (dashed)').map(line => ({ ...line, isDashed: true }))
  return {
    title: `${name}: latency against throughput`,
    x: { label: `calls a second, with ${callers} callers` },
    y: latencyAxis,
    lines: [...linesOf(rows, callRate.name, 'p50Ms', ' median'), ...tails]
  }
}

function percentilePlot({ workload, title, systems }: Result): Plot {
  return {
    title: `${workload}, ${title}: percentiles`,
    x: { label: 'percentile', names: percentiles.map(percentile => `p${percentile}`) },
    y: latencyAxis,
    lines: systems.map(system => ({
      system: system.name,
      label: system.name,
      points: system.percentiles
        .filter(([at, ms]) => percentiles.includes(at) && ms > 0)
        .map(([at, ms]) => [percentiles.indexOf(at), ms])
    }))
  }
}

function failoverPlot({ title, systems }: Result): Plot {
  const end = afterPauseSeconds + Math.max(...systems.map(({ figures }) => figures['pauseMs']!.max)) / 1_000
  return {
    title: `failover, ${title}: the rate of puts`,
    x: { label: 'seconds after the leader failed' },
    y: { label: 'puts a second' },
    lines: systems
      .filter(({ timeline }) => timeline.length > 0)
      .map(({ name, timeline }) => ({
        system: name,
        label: name,
        points: timeline
          .map(([at, rate]): Point => [rounded(at - faultAfterMs / 1_000, 2), rate])
          .filter(([at]) => at <= end)
      }))
  }
}
