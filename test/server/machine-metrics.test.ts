// The metrics of a defined machine: its calls by their declared names, and how late its timers and effects are.

import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { unknownTime } from '../../lib/base/remote-clock.ts'
import { startNode } from '../../lib/embedded/embed.ts'
import { cancelTasks, inspectMachine, type StateName } from '../../lib/machine/administration.ts'
import { defineMachine, effect, machineClient, refusal, timer } from '../../lib/machine/machine.ts'
import { readOverdueTasks } from '../../lib/server/http/overdue-tasks.ts'
import { InterruptedRead } from '../../lib/state/application/incomplete-read.ts'
import { samplesOf } from '../helpers/cluster/crowded-metrics.ts'
import { until } from '../helpers/time/awaited.ts'

const names = (
  [
    ['table', 'seats', null],
    ['timer', 'late', new Date(4_000)],
    ['timer', 'future', new Date(11_000)],
    ['effect', 'idle', null]
  ] as const
).map(([kind, name, earliestDue]): StateName => ({ kind, name, earliestDue, isDeclared: true, hasFailingTasks: false }))

/** Each turn takes 100 ms, and the first ones throw these faults. */
function readAfter(faults: readonly Error[], date = 10_000) {
  let now = 0
  const readNames = (turn: number): StateName[] => {
    now += 100
    if (turn < faults.length) throw faults[turn]
    return names
  }
  return readOverdueTasks({
    env: { now: () => now },
    readNames,
    countTasks: () => ({ count: 3, cursor: null }),
    date: () => date
  })
}

const interruptions = (length: number): Error[] => Array.from({ length }, () => new InterruptedRead())

t.test('each timer and effect has an age, also if the read takes several turns', async t => {
  for (const count of [0, 19]) {
    // After 19 interruptions, no time is left for counting.
    const counts = count === 0 ? { waiting: 3, failing: 0 } : { waiting: undefined, failing: undefined }
    t.strictSame(await readAfter(interruptions(count)), [
      { kind: 'timer', name: 'late', overdueMs: 6_000, ...counts },
      { kind: 'timer', name: 'future', overdueMs: 0, ...counts },
      { kind: 'effect', name: 'idle', overdueMs: 0, waiting: 0, failing: 0 }
    ])
  }
})

t.test('an unknown age has no series', async t => {
  t.strictSame(await readAfter([new StrettoError('CORRUPT', 'a block is corrupt')]), [])
  t.strictSame(await readAfter(interruptions(20)), [])
  t.strictSame(await readAfter([], unknownTime), [])
})

const shop = defineMachine({
  state: { expiry: timer(), mail: effect<string>() },
  refusals: { EMPTY: refusal() },
  commands: {
    order({ state, refuse }, id: string) {
      if (id === '') throw refuse('EMPTY')
      if (id === 'secret bug') throw new Error(id)
      state.expiry.after(id, 1)
    }
  },
  timers: { expiry: ({ state }, id) => void state.mail(id, { id }) },
  queries: { due: ({ state }, id: string) => state.expiry.get(id) }
})

t.test('a node counts calls, and dates a failing effect from when it was first due', async t => {
  const listen = `127.0.0.1:${(await freePorts(1))[0]}`
  const node = await startNode({
    id: 'n1',
    listen,
    dataDir: t.testdir({}),
    ballast: '0',
    log: { debug() {}, info() {}, warn() {}, error() {} },
    token: 'client',
    openMetrics: true,
    machine: shop,
    effects: { mail: (id, { attempt }) => (attempt === 1 ? Promise.reject(new Error(id)) : new Promise(() => {})) }
  })
  t.teardown(() => node.stop())
  const scrape = async (metric: string): Promise<Record<string, number>> => {
    const text = await (await fetch(`http://${listen}/metrics`)).text()
    t.notMatch(text, /secret/)
    t.match(text, /^stretto_metrics_restricted 0$/m, 'a scrape without the token misses nothing')
    const samples = samplesOf(text).filter(({ name }) => name === `stretto_machine_${metric}`)
    return Object.fromEntries(samples.map(({ labels, value }) => [Object.values(labels).join(' '), value]))
  }
  const { call, query } = machineClient<typeof shop>(node)
  await call.order('secret')
  await query.due('secret')
  await t.rejects(call.order(''), { code: 'EMPTY' })
  await t.rejects(call.order('secret bug'), /order has failed/)
  await t.rejects(Reflect.get(query, 'secret')(), /has no query/)
  const mail = { kind: 'effect', name: 'mail' } as const
  const failing = await until(
    'the failure of the effect',
    async () => (await inspectMachine(node, 'tasks', { ...mail, failing: true })).items[0]
  )

  const calls = Object.entries(await scrape('calls_total'))
  t.equal(calls.length, 18, 'each series exists before its first call')
  t.strictSame(Object.fromEntries(calls.filter(([, count]) => count > 0)), {
    'query (unknown) failed': 1,
    'command order ok': 1,
    'command order refused': 1,
    'command order failed': 1,
    'query due ok': 1,
    'timer expiry ok': 1,
    'effect mail failed': 1
  })
  const timed = { 'command order': 3, 'query due': 1, 'timer expiry': 1, 'effect mail': 1 }
  t.strictSame(await scrape('call_seconds_count'), timed)

  const age = (): number => (Date.now() - failing!.due.getTime()) / 1_000
  const [before, reported, after] = [age(), (await scrape('overdue_seconds'))['effect mail']!, age()]
  t.ok(before <= reported && reported <= after, `${before} <= ${reported} <= ${after}`)
  for (const metric of ['waiting_tasks', 'failing_tasks'])
    t.strictSame(await scrape(metric), { 'timer expiry': 0, 'effect mail': 1 })
  await cancelTasks(node, { ...mail, keys: ['secret'] })
  t.strictSame(await scrape('overdue_seconds'), { 'timer expiry': 0, 'effect mail': 0 })
  t.equal(node.status().machineKind, 'defined')
})
