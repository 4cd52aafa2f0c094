// The JSON fields `grown`, `aged` and `leftOut`, which have stretto's medians in the workloads of `--grow`.
import type { Result, SystemResult } from '../../runner/result.ts'
import type { SkippedCase } from '../../runner/runner.ts'
import { rounded } from '../../runner/spread.ts'
import { type DimensionName, dimensions } from '../../workloads/growth/dimensions.ts'
import { type BenchReport, figureOf, groupsOf } from '../report.ts'
import { cpuUsOfRun, releasedRun } from './key-value-fields.ts'

export function growthFields({ workloads: names, results, skipped }: BenchReport): object {
  if (!names.some(name => name.startsWith('grow-'))) return {}
  const stepOf = ({ parameters: { dimension, at } }: SkippedCase | Result): string => `${dimension} ${at}`
  const steps = groupsOf(
    results.filter(({ parameters }) => 'dimension' in parameters),
    stepOf
  ).map(([, rows]) => rows)
  const isAge = ([first]: readonly Result[]): boolean => first!.parameters['dimension'] === 'age'
  const grown = steps.filter(rows => !isAge(rows)).flatMap(grownOf)
  return {
    grown: grown.map((row, index) => {
      const last = grown
        .slice(0, index)
        .findLast(({ dimension, workload }) => dimension === row.dimension && workload === row.workload)
      const costOf = ({ cpuUsPerOp, at }: typeof row): number =>
        cpuUsPerOp / dimensions[row.dimension].workOf(at, row.workload)
      return { ...row, costToWork: last === undefined ? null : rounded(costOf(row) / costOf(last), 2) }
    }),
    aged: steps.filter(isAge).map(agedOf),
    leftOut: groupsOf(skipped, stepOf).map(([, [first]]) => {
      const { dimension, at } = first!.parameters
      return { dimension, at, why: first!.why }
    })
  }
}

/** The last row of a step has the figures of its nodes. */
function grownOf(rows: readonly Result[]) {
  const names = ['fillPerSecond', 'memoryMiB', 'stateMiB', 'logMiB', 'restartMs']
  const figures = Object.fromEntries(names.map(name => [name, figureOf(rows.at(-1)!.systems[0], name)]))
  return rows.map(row => {
    const run = releasedRun(row, row.systems[0]!)
    const { dimension, at, operation } = row.parameters as { dimension: DimensionName; at: number; operation: string }
    const { inFlight, connections, opsPerSecond, p50Ms, p99Ms, errors } = run
    return {
      dimension,
      at,
      workload: operation,
      inFlight,
      connections,
      opsPerSecond,
      p50Ms,
      p99Ms,
      errors,
      cpuUsPerOp: cpuUsOfRun(run),
      figures
    }
  })
}

function agedOf(rows: readonly Result[]): object {
  const [restart, join, failover] = rows.map(({ systems }) => systems[0])
  const costOf = (start: SystemResult | undefined) => {
    const { median = 0, min = 0, max = 0 } = start?.figures['cpuMs'] ?? {}
    return {
      readyMs: figureOf(start, 'readyMs'),
      cpuMs: median,
      cpuMsRange: [min, max],
      memoryMiB: figureOf(start, 'memoryMiB')
    }
  }
  return {
    writes: rows[0]!.parameters['at'],
    logMiB: figureOf(restart, 'logMiB'),
    restart: costOf(restart),
    join: costOf(join),
    failoverMs: figureOf(failover, 'pauseMs')
  }
}
