// The callers of the benchmark in virtual time: their pace, what they count, and the checks of the workloads' answers.
import { syncBuiltinESMExports } from 'node:module'
import timers from 'node:timers/promises'
import { type Test, t } from 'tap'
import { type CallerPlan, measureCallers, recordCallers, WrongAnswer } from '../../bench/runner/callers.ts'
import { partOfPace } from '../../bench/runner/pace.ts'
import type { WorkloadSettings } from '../../bench/runner/workload.ts'
import { stampedValue, WatcherGroup } from '../../bench/systems/loads/watchers.ts'
import { idleWorkload } from '../../bench/workloads/key-value/idle.ts'
import { zipfian } from '../../bench/workloads/key-value/ycsb.ts'
import { workloads } from '../../bench/workloads/table.ts'
import { Random } from '../../lib/base/random.ts'
import type { Store } from '../../lib/client/store.ts'
import { hurried } from '../helpers/time/auto-advancing-time.ts'
import { VirtualTime } from '../helpers/time/virtual-time.ts'

/** Gives the callers a virtual clock until the end of the test, so that their figures do not depend on the machine. */
function useVirtualTime(t: Test): void {
  const env = hurried(new VirtualTime(), 'load')
  t.intercept(performance, 'now', { value: () => env.now() })
  const { setTimeout } = timers
  const install = (sleep: unknown): void => {
    Object.assign(timers, { setTimeout: sleep })
    syncBuiltinESMExports()
  }
  install((ms: number) => new Promise<void>(resolve => env.after(ms, resolve)))
  t.teardown(() => install(setTimeout))
}

/** The half millisecond keeps answers from arriving exactly when the measured time begins or ends. */
const plan: CallerPlan = { pace: { inFlight: 1 }, leadInMs: 20.5, durationMs: 200, pids: [] }
const measure = (call: () => Promise<unknown>, rest: Partial<CallerPlan> = {}) =>
  measureCallers([null], call, { ...plan, ...rest })

/** Returns a call that takes 5 ms, except that nothing is answered between these times. */
function stalling(fromMs: number, untilMs: number): () => Promise<void> {
  const begunAt = performance.now()
  return () => {
    const at = performance.now() - begunAt
    return timers.setTimeout(at >= fromMs && at < untilMs ? untilMs - at : 5)
  }
}

t.test('a closed loop spreads its callers over the clients, and counts the answers of the measured time', async t => {
  useVirtualTime(t)
  const clients = [{ calls: 0 }, { calls: 0 }]
  const call = async (client: { calls: number }) => void (await timers.setTimeout(5, client.calls++))
  const { figures, errors } = await measureCallers(clients, call, { ...plan, pace: { inFlight: 7 } })
  t.strictSame(
    [figures['opsPerSecond'], figures['inFlightMax'], Math.round(figures['p99Ms']!), errors],
    [1_400, 7, 5, 0]
  )
  t.strictSame(clients, [{ calls: 4 * 45 }, { calls: 3 * 45 }])
})

t.test('in an open loop, a stall delays all calls that were due meanwhile', async t => {
  useVirtualTime(t)
  const { figures, percentiles } = await measure(stalling(30, 130), { pace: { perSecond: 500 } })
  t.equal(figures['begunPerSecond'], 500)
  t.ok(figures['inFlightMax']! >= 50)
  t.ok(new Map(percentiles).get(90)! > 75)
})

t.test('a pause shows in the timeline, and counts in full if it outlasts the turn', async t => {
  useVirtualTime(t)
  const { figures, timeline } = await measure(stalling(120, 3_120))
  t.equal(figures['pauseMs'], 3_000)
  t.strictSame(
    timeline!.map(([, rate]) => rate),
    [200, 200, 0, 0]
  )
})

t.test('a turn lasts until it has seen a call end', async t => {
  useVirtualTime(t)
  t.equal((await measure(() => timers.setTimeout(1_000))).figures['opsPerSecond'], 1)
})

t.test('failed calls are counted, and a single wrong answer before the measured time ends the run', async t => {
  useVirtualTime(t)
  const { figures, errors, errorTexts } = await measure(() => Promise.reject(new Error('refused')))
  t.strictSame([figures['opsPerSecond'], errors, errorTexts], [0, 100, ['refused']])
  let calls = 0
  await t.rejects(
    measure(() => (calls++ === 0 ? Promise.reject(new WrongAnswer('wrong')) : timers.setTimeout(5))),
    /wrong/
  )
})

t.test('a record has every call, also a failed one, without the time between calls', async t => {
  useVirtualTime(t)
  const error = new Error('refused')
  const call = async (caller: number): Promise<void> => {
    await timers.setTimeout(20 + caller)
    if (caller === 1) throw error
  }
  t.strictSame(await recordCallers({ delaysMs: [5, 10] }, call)(), {
    elapsedMs: 31,
    timesMs: [20, 21],
    errors: [error]
  })
  const stop = recordCallers({ inFlight: 1, pauseMs: 100 }, call)
  await timers.setTimeout(130)
  t.strictSame(await stop(), { elapsedMs: 140, timesMs: [20, 20], errors: [] })
})

t.test('the instances of an application together keep the pace', async t => {
  t.strictSame(
    [0, 1, 2].map(at => partOfPace({ inFlight: 4 }, at)),
    [{ inFlight: 2 }, { inFlight: 1 }, { inFlight: 1 }]
  )
  t.strictSame(partOfPace({ perSecond: 30 }, 2), { perSecond: 10 })
})

const defects = ['revision', 'value', 'range', 'counter', 'token'] as const

/** Makes calls of a workload to a store in memory, and returns the keys that each method has got. */
async function callStore(name: string, calls: number, defect?: (typeof defects)[number]) {
  const job = { ...plan, operation: name, keys: 1_000, valueBytes: 1_000, connections: 1, seed: 1 }
  const { entryOf, createCall } = workloads[name]!.operation!
  const values = new Map(Array.from({ length: job.keys }, (_, number) => entryOf(number, job.valueBytes)))
  const entries = [...values.keys()].sort().map(key => ({ key, value: values.get(key) }))
  const seen = { put: [] as string[], get: [] as string[], range: [] as string[] }
  let revision = 0
  const next = (kind: string): number => (defect === kind ? 1 : ++revision)
  const db = {
    async put(key: string, value: Uint8Array) {
      seen.put.push(key)
      values.set(key, value)
      return { revision: next('revision') }
    },
    async get(key: string) {
      seen.get.push(key)
      // Only the records of YCSB differ from each other.
      return defect === 'value' ? (name.startsWith('ycsb') ? entries[0] : null) : { value: values.get(key) }
    },
    range({ from, limit }: { from: string; limit: number }) {
      seen.range.push(from)
      const first = entries.findIndex(({ key }) => key === from)
      const found = entries.slice(first, first + limit - Number(defect === 'range' && limit > 1))
      return Object.assign(found, { toArray: async () => found })
    },
    increment: async () => ({ value: next('counter') }),
    lock: async () => ({ fencingToken: next('token'), release: async () => {} })
  } as unknown as Store<Uint8Array>
  const call = createCall(job, new Random(1))
  for (let count = 0; count < calls; count++) await call(db)
  return seen
}

t.test('each workload accepts a right store, and notices each wrong kind of answer that it gets', async t => {
  const noticed: Record<string, string> = {}
  for (const [name] of Object.entries(workloads).filter(([, { operation }]) => operation !== undefined)) {
    await callStore(name, 200)
    const outcomes = await Promise.all(
      defects.map(defect => callStore(name, 200, defect).catch((error: unknown) => error))
    )
    noticed[name] = defects.filter((_, at) => outcomes[at] instanceof WrongAnswer).join()
  }
  const all = (names: string, text: string) => Object.fromEntries(names.split(' ').map(name => [name, text]))
  t.strictSame(noticed, {
    ...all('put session watch failover', 'revision'),
    ...all('get ycsb-c', 'value'),
    ...all('mixed ycsb-a ycsb-b ycsb-d ycsb-f', 'revision,value'),
    ...all('range100 range1000', 'range'),
    ...all('lock free-lock', 'token'),
    'ycsb-e': 'revision,range',
    count: 'counter'
  })
})

t.test('YCSB has its mixes and its distributions', async t => {
  const mixes = { a: [50, 50, 0], b: [5, 95, 0], c: [0, 100, 0], d: [5, 95, 0], e: [5, 0, 95], f: [50, 100, 0] }
  for (const [letter, percentages] of Object.entries(mixes)) {
    const seen = await callStore(`ycsb-${letter}`, 2_000)
    t.strictSame(
      Object.values(seen).map(({ length }) => 5 * Math.round(length / 100)),
      percentages,
      letter
    )
    if (letter === 'd')
      t.ok(seen.get.filter(key => seen.put.includes(key)).length > 900, 'half of the reads find new records')
  }
  const { get } = await callStore('ycsb-c', 30_000)
  const [hottest] = workloads['ycsb-c']!.operation!.entryOf(0, 0)
  const share = get.filter(key => key === hottest).length / get.length
  t.ok(Math.abs(share - 0.038) < 0.004, `the hottest record gets ${share} of the calls`)
  t.equal(new Set(get).size, 1_000)
  const draw = zipfian(1_000, new Random(1))
  const ranks = Array.from({ length: 100_000 }, draw)
  // The weights of 1,000 ranks add up to 7.73.
  t.strictSame(
    [0, 2, 9].map(rank => Math.round(ranks.filter(each => each === rank).length / 1_000)),
    [13, 4, 1]
  )
  t.ok(ranks.includes(999) && !ranks.includes(1_000))
})

t.test('a change that does not reach a watcher ends the run, unless it asks only for the latest', async t => {
  useVirtualTime(t)
  const put = (version: number) => ({ entry: { version, value: stampedValue(8) } })
  const watch = async function* (): AsyncGenerator<object> {
    yield { changes: [put(7)], synced: true }
    await timers.setTimeout(50)
    yield { changes: [put(8), put(9), put(12)] }
  }
  const measureWatchers = async (latest: boolean, turn = plan) => {
    const group = new WatcherGroup()
    await group.begin([{ watch } as unknown as Store<Uint8Array>], 2, latest)
    return await group.measure(turn)
  }
  t.equal((await measureWatchers(true)).perSecond, 30)
  const late = await measureWatchers(true, { ...plan, leadInMs: 60 })
  t.ok(Number.isNaN(late.p50Ms), 'without a change, the delay is unknown')
  await t.rejects(measureWatchers(false), /version 12 after 9/)
})

t.test('the workload `idle` lets its systems settle together for a minute, however short its turns are', async t => {
  useVirtualTime(t)
  const settings = { durationMs: 100, systems: ['stretto', 'etcd'] } as Partial<WorkloadSettings> as WorkloadSettings
  const [idle] = idleWorkload.plan(settings)
  const begunAt = performance.now()
  await idle!.prepare!({ description: 'etcd' }, { round: 0, timeFactor: 1 }, () => timers.setTimeout(5_000))
  t.equal(Math.round(performance.now() - begunAt), 60_000)
})
