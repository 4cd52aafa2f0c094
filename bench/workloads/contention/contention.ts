// The workload `contention`: how many transactions commit while callers compete for the same records.
import { setTimeout as sleep } from 'node:timers/promises'
import { UsageError } from '../../../lib/base/errors/usage-error.ts'
import { WrongAnswer } from '../../runner/callers.ts'
import { costMetric, rateMetric, timeMetric } from '../../runner/metric.ts'
import { type Pace, pacesOf, paceText, partOfPace } from '../../runner/pace.ts'
import { quantileOf } from '../../runner/spread.ts'
import type { Case, Figures, Sample, Workload, WorkloadSettings } from '../../runner/workload.ts'
import { zoneCount } from '../../runner/zones.ts'
import { type Deployment, deploymentFixture } from '../../systems/deployment.ts'
import { counterCount } from './application.ts'
import { findFault } from './audit.ts'
import { type CallName, type CaseName, caseNames, usualCallers } from './calls.ts'
import { ContentionInstance } from './instance.ts'
import { postgresSchema } from './postgres.ts'
import type { Tally } from './tally.ts'

type Instances = Deployment<ContentionInstance>['instances']

const titles: Readonly<Record<CaseName, string>> = {
  record: 'one record',
  order: 'an order with five items',
  count: 'count, then insert',
  long: 'a long transaction beside short ones',
  separate: 'separate records'
}

export const contentionWorkload: Workload = {
  summary: 'Commits transactions that compete for the same records.',
  options: ['duration', 'in-flight', 'rate', 'no-thread'],
  peers: ['postgres'],
  calls: caseNames,
  createInstance: () => new ContentionInstance(),
  plan
}

function plan(settings: WorkloadSettings): Case[] {
  // In three rounds, a single caller has run in each instance.
  const { durationMs = 4_000, rounds = 3 } = settings
  // In the call `separate`, each caller needs a counter of its own.
  if (settings.inFlight?.some(callers => callers > counterCount))
    throw new UsageError(`--in-flight is too high for the workload contention: use at most ${counterCount}`)
  // A transaction holds its locks during all its statements, so PostgreSQL gets the faster, prepared ones.
  const fixture = deploymentFixture<ContentionInstance>(settings, { schema: postgresSchema, prepares: true })
  let turn = 0
  const caseOf = (name: CaseName, pace: Pace): Case<Deployment<ContentionInstance>> => ({
    title: `${titles[name]}, ${paceText(pace)}`,
    parameters: { call: name, ...pace, durationMs },
    metrics: [
      rateMetric('commitsPerSecond', 'commits/s'),
      timeMetric('p99Ms', 'p99'),
      costMetric('failed', '', 'failed'),
      rateMetric('short.commitsPerSecond', 'short commits/s'),
      costMetric('short.failed', '', 'short ones failed')
    ],
    processes: 'warm',
    fixture,
    rounds,
    turnMs: durationMs + 500,
    prepareMs: durationMs + 1_500,
    async prepare({ instances }) {
      for (let round = 0; round < zoneCount; round++)
        await runTurn(instances, name, pace, { turn: turn++, round, durationMs: durationMs / zoneCount })
    },
    measure: ({ instances }, { round }) => runTurn(instances, name, pace, { turn: turn++, round, durationMs })
  })
  return (settings.calls as CaseName[]).flatMap(name =>
    pacesOf(settings, usualCallers[name]).map(pace => caseOf(name, pace))
  )
}

async function runTurn(
  all: Instances,
  name: CaseName,
  pace: Pace,
  { turn, round, durationMs }: Record<'turn' | 'round' | 'durationMs', number>
): Promise<Sample> {
  await all[0]!.call('prepare', turn)
  const leader = Math.max(0, (await Promise.all(all.map(each => each.call('isBesideLeader')))).indexOf(true))
  // A single caller is faster beside the leader. It moves on with each round, in all systems alike.
  const instances = all.map((_, place) => all[(leader + round + place) % all.length]!)
  const start = (call: CallName, whole: Pace) =>
    Promise.all(instances.map((each, place) => each.call('startCallers', turn, call, partOfPace(whole, place), place)))
  const stop = (call: CallName) => Promise.all(instances.map(each => each.call('stopCallers', call)))
  // The short calls begin before the first long one, and go on until the last long one has ended.
  if (name === 'long') await start('short', pace)
  await start(name, name === 'long' ? { inFlight: 1 } : pace)
  await sleep(durationMs)
  const main = await stop(name)
  const short = name === 'long' ? await stop('short') : []
  const fault = findFault(await all[0]!.call('readTotals', turn), [...main, ...short])
  if (fault !== null) throw new WrongAnswer(fault)
  const ofShort = short.length === 0 ? [] : Object.entries(figuresOfTallies(short))
  return {
    figures: {
      ...figuresOfTallies(main),
      ...Object.fromEntries(ofShort.map(([figure, value]) => [`short.${figure}`, value]))
    },
    errorTexts: [...main, ...short].flatMap(({ failures }) => failures)
  }
}

export function figuresOfTallies(tallies: readonly Tally[]): Figures {
  const sum = (name: 'commits' | 'runs'): number => tallies.reduce((total, tally) => total + tally[name], 0)
  const most = (name: 'elapsedMs' | 'runsMax'): number => Math.max(...tallies.map(tally => tally[name]))
  return {
    commits: sum('commits'),
    commitsPerSecond: (1_000 * sum('commits')) / most('elapsedMs'),
    runs: sum('runs'),
    runsMax: most('runsMax'),
    p99Ms: quantileOf(
      tallies.flatMap(({ timesMs }) => timesMs),
      0.99
    ),
    failed: tallies.flatMap(({ failures }) => failures).length
  }
}
