// The JSON fields of `quiet`, `contention` and `at-size`. Their names overlap, so each needs a run of its own.
import { ratioOf, rounded, type Spread } from '../../runner/spread.ts'
import { type BenchReport, figureOf } from '../report.ts'

export function applicationFields(report: BenchReport): object {
  const fieldsOf = { quiet: quietFields, contention: contentionFields, 'at-size': atSizeFields }[
    report.workloads.join()
  ]
  return fieldsOf === undefined || report.results.length === 0 ? {} : fieldsOf(report)
}

function totalOf(spread: Spread | undefined): number {
  return spread!.rounds.reduce((sum, figure) => sum + figure)
}

function quietFields({ results, settings: { rounds = 5, warmUpCalls, delayMs } }: BenchReport): object {
  const [idle, ...rows] = results
  const { perSecond, durationMs } = idle!.parameters
  const calls = rows.flatMap(({ parameters: { call }, systems }) =>
    systems.map(system => {
      const { count, p50Ms: timeMs, cpuMs, wakeUps } = system.figures
      const medians = ['p99Ms', 'besideLeaderMs', 'elsewhereMs'].map(name => [name, figureOf(system, name)] as const)
      return {
        call,
        system: system.name,
        count: totalOf(count),
        timeMs,
        cpuMs,
        wakeUps,
        ...Object.fromEntries(medians)
      }
    })
  )
  const costsOf = (cpuMs: string, wakeUps: string) =>
    idle!.systems.map(({ name, figures }) => ({ system: name, cpuMs: figures[cpuMs], wakeUps: figures[wakeUps] }))
  return {
    settings: {
      calls: rows.map(({ parameters }) => parameters['call']),
      perSecond,
      durationMs,
      rounds,
      warmUpCalls,
      delayMs
    },
    systems: results.at(-1)!.systems.map(each => ({
      name: each.name,
      description: each.description,
      transactions: figureOf(each, 'transactions')
    })),
    calls,
    idle: costsOf('cpuMs', 'wakeUps'),
    baseline: costsOf('baselineCpuMs', 'baselineWakeUps'),
    // stretto is compared with every system, and every system with PostgreSQL.
    ratios: calls.flatMap(({ call, system, timeMs, cpuMs, wakeUps }) =>
      calls
        .filter(
          other =>
            other.call === call && other.system !== system && (system === 'stretto' || other.system === 'postgres')
        )
        .map(other => ({
          call,
          system,
          against: other.system,
          time: ratioOf(timeMs, other.timeMs),
          cpu: ratioOf(cpuMs, other.cpuMs),
          wakeUps: ratioOf(wakeUps, other.wakeUps)
        }))
    )
  }
}

function contentionFields({ results, settings: { rounds = 3, delayMs } }: BenchReport): object {
  const calls = results.flatMap(({ parameters: { call: name, inFlight: callers }, systems }) =>
    (name === 'long' ? [name, 'short'] : [name]).flatMap(call =>
      systems.map(({ name: system, figures, errorTexts }) => {
        const of = (figure: string): Spread => figures[call === 'short' ? `short.${figure}` : figure]!
        const [commits, failed] = [totalOf(of('commits')), totalOf(of('failed'))]
        const runs = {
          runsPerCommit: commits === 0 ? null : rounded(totalOf(of('runs')) / commits, 2),
          runsMax: of('runsMax').max
        }
        const failures = { failed, errorCodes: failed === 0 ? [] : errorTexts }
        return {
          call,
          callers,
          system,
          commits,
          commitsPerSecond: of('commitsPerSecond'),
          ...runs,
          p99Ms: of('p99Ms').median,
          ...failures
        }
      })
    )
  )
  const cases = results.map(({ parameters }) => ({ name: parameters['call'], callers: parameters['inFlight'] }))
  return {
    settings: { cases, durationMs: results[0]!.parameters['durationMs'], rounds, delayMs },
    systems: results[0]!.systems.map(({ name, description }) => ({ name, description })),
    calls,
    // stretto is compared with the other systems, and with its own single caller.
    ratios: calls
      .filter(({ system }) => system === 'stretto')
      .flatMap(own =>
        calls
          .filter(
            other =>
              other !== own &&
              other.call === own.call &&
              other.callers === (other.system === own.system ? 1 : own.callers)
          )
          .map(other => ({
            call: own.call,
            callers: own.callers,
            against: other.system === own.system ? 'single caller' : other.system,
            ratio: ratioOf(own.commitsPerSecond, other.commitsPerSecond)
          }))
      )
  }
}

const measureNames: Readonly<Record<string, string>> = {
  cpuMs: 'CPU ms',
  seconds: 'seconds',
  p50Ms: 'p50 of writes, ms',
  p99Ms: 'p99 of writes, ms'
}

function atSizeFields({ results }: BenchReport): object {
  const { records, rounds, perSecond: writesPerSecond } = results[0]!.parameters
  return {
    settings: { records, rows: results.map(({ parameters }) => parameters['call']), rounds, writesPerSecond },
    stores: Object.fromEntries(
      results.flatMap(({ systems }) => systems.map(({ name, description }) => [name, description]))
    ),
    figures: results.flatMap(({ parameters: { call: row }, systems }) =>
      Object.entries(systems[0]!.figures).flatMap(([name, own]) =>
        systems.map(({ name: store, figures: { [name]: value } }) => ({
          row,
          measure: measureNames[name],
          store,
          value,
          ratio: value === own ? null : ratioOf(own, value)
        }))
      )
    )
  }
}
