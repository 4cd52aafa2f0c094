// The workload `at-size`: a large collection in each store, and what its load, its queries and a new index cost.
//
// The load and the queries run on one server, and are compared by CPU time. Builds run on three servers, because each
// of their steps is a commit.
import { UsageError } from '../../../lib/base/errors/usage-error.ts'
import { reportsThreads } from '../../runner/host.ts'
import { costMetric, countText, timeMetric } from '../../runner/metric.ts'
import type { Settings } from '../../runner/settings.ts'
import type { Case, Fixture, Workload, WorkloadSettings } from '../../runner/workload.ts'
import { zoneCount } from '../../runner/zones.ts'
import { measureBuild, measureLoad, measureQuery, settle } from './measure.ts'
import { ordersOf } from './orders.ts'
import { postgresOrdersStarter } from './postgres.ts'
import { answersOf, type QueryName, queryNames } from './queries.ts'
import type { OrderStore } from './store.ts'
import { strettoOrdersStarter } from './stretto.ts'

const buildNames = ['build', 'build-busy']
const cpuTime = costMetric('cpuMs', 'CPU time')

export const atSizeWorkload: Workload = {
  summary: 'Loads, queries and indexes a large collection. It needs Linux.',
  options: ['records', 'rate'],
  peers: ['postgres'],
  calls: ['load', ...queryNames, ...buildNames],
  plan
}

function plan(settings: WorkloadSettings): Case<OrderStore>[] {
  if (!reportsThreads()) throw new UsageError('the workload at-size needs the statistics of threads in /proc of Linux')
  const { records, calls, rounds = 5, perSecond = 300 } = settings
  const orders = ordersOf(records)
  const answers = answersOf(orders)
  const loadMs = 4_000 + records / 10
  const common = (call: string, servers: number) => ({
    title: `${call}, ${countText(records, 'record')}`,
    parameters: { call, records, rounds, perSecond },
    processes: 'warm' as const,
    fixture: fixtureOf(settings, servers),
    rounds
  })
  const load: Case<OrderStore> = {
    ...common('load', 1),
    metrics: [cpuTime],
    processes: 'new',
    rounds: settings.rounds ?? 1,
    startsEachRound: true,
    turnMs: loadMs,
    measure: store => measureLoad(store, orders)
  }
  const queryCase = (name: QueryName, at: number): Case<OrderStore> => ({
    ...common(name, 1),
    metrics: [cpuTime],
    turnMs: 400,
    prepareMs: 3_000 + (at === 0 ? loadMs : 0),
    async prepare(store) {
      if (at === 0 && !calls.includes('load')) await store.load(orders)
      if (at === 0) await store.prepareQueries().then(() => settle(store))
      await measureQuery(store, name, answers[name], true)
    },
    measure: store => measureQuery(store, name, answers[name], false)
  })
  let builds = 0
  const buildCase = (name: string, at: number): Case<OrderStore> => ({
    ...common(name, zoneCount),
    metrics: [
      timeMetric('seconds', 'built in', 's'),
      timeMetric('p50Ms', 'median of writes'),
      timeMetric('p99Ms', 'p99')
    ],
    turnMs: loadMs / 2,
    prepareMs: at === 0 ? loadMs : 0,
    prepare: async store => at === 0 && (await measureLoad(store, orders)),
    measure: store => measureBuild(store, builds++, name === 'build' ? 0 : perSecond)
  })
  const isChosen = (name: string): boolean => calls.includes(name)
  return [
    ...(isChosen('load') ? [load] : []),
    ...queryNames.filter(isChosen).map(queryCase),
    ...buildNames.filter(isChosen).map(buildCase)
  ]
}

function fixtureOf({ builds }: Settings, servers: number): Fixture<OrderStore> {
  return {
    name: `at-size ${servers}`,
    starterOf: system =>
      system === 'postgres' ? postgresOrdersStarter(servers) : strettoOrdersStarter(builds[system]!, servers)
  }
}
