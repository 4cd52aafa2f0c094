// The benchmark program: its measurements, its plan and its HTML report.
import { syncBuiltinESMExports } from 'node:module'
import timers from 'node:timers/promises'
import { type Test, t } from 'tap'
import { ageColumns, measureAge, rowsOfAgeResults } from '../../bench/age.ts'
import { FailoverProbe } from '../../bench/failover-probe.ts'
import { reportPage } from '../../bench/html-report.ts'
import { type LoadJob, runLoad } from '../../bench/load.ts'
import { ratiosOf } from '../../bench/peers/peer-bench.ts'
import { fullPlan, noConsensusPlan, quickPlan } from '../../bench/plan.ts'
import { type BenchReport, type BenchRun, compareWithNoConsensus, loadText } from '../../bench/report.ts'
import { dimensions, type ScalingResult, stepsOf, withCostToWork } from '../../bench/scaling.ts'
import { runOfEvents } from '../../bench/scenarios/events.ts'
import { measurePages } from '../../bench/scenarios/pages.ts'
import { atEqualRate } from '../../bench/scenarios/watch.ts'
import { WatcherGroup } from '../../bench/watchers.ts'
import type { Client } from '../../lib/client/client.ts'
import { median } from '../helpers/cluster/real-cluster.ts'
import { hurried } from '../helpers/time/auto-advancing-time.ts'
import { VirtualTime } from '../helpers/time/virtual-time.ts'

const store = { keys: 2_000, valueBytes: 16 }

/** Gives the load a virtual clock until the end of the test, so that its figures do not depend on the machine. */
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

/** A store that answers after a while, a client of it, and how many of its calls were open at once. */
function played(answerMs: () => number, fails: (call: number) => boolean = () => false) {
  const seen = { calls: 0, open: 0, openMax: 0, answered: 0, failed: 0 }
  const call = async (): Promise<object> => {
    const number = ++seen.calls
    seen.openMax = Math.max(seen.openMax, ++seen.open)
    await timers.setTimeout(answerMs()) // the time of the answer, which is measured
    seen.open--
    if (fails(number)) {
      seen.failed++
      throw new Error('refused')
    }
    seen.answered++
    return {}
  }
  return { seen, db: { put: call, get: call } as unknown as Client<Uint8Array> }
}

/** The half millisecond keeps answers from arriving exactly when the measured time begins or ends. */
function job(rest: Partial<LoadJob>): LoadJob {
  return { ...store, workload: 'put', pace: { inFlight: 4 }, warmUpMs: 20.5, durationMs: 200, seed: 1, ...rest }
}

/** Runs the load, and counts the successes and failures that these stores have returned within the measured time. */
async function runCounted(stores: readonly ReturnType<typeof played>[], rest: Partial<LoadJob>) {
  const marks: string[] = []
  const counted = { operations: 0, errors: 0 }
  const result = await runLoad(
    stores.map(({ db }) => db),
    job(rest),
    at => {
      marks.push(at)
      const sign = at === 'begin' ? -1 : 1
      for (const { seen } of stores) {
        counted.operations += sign * seen.answered
        counted.errors += sign * seen.failed
      }
    }
  )
  return { result, marks, counted }
}

t.test('a closed loop keeps its number of calls in flight and counts responses within the measured time', async t => {
  useVirtualTime(t)
  const [one, two] = [played(() => 5), played(() => 5)]
  const { result, marks, counted } = await runCounted([one, two], { pace: { inFlight: 7 } })
  t.same(marks, ['begin', 'end'])
  t.equal(one.seen.openMax + two.seen.openMax, 7)
  t.equal(result.inFlightMax, 7)
  t.not(counted.operations, 0)
  t.equal(result.operations, counted.operations)
  t.ok(result.p50Ms >= 4 && result.p50Ms <= result.p99Ms && result.p99Ms <= result.maxMs * 1.01, JSON.stringify(result))
  t.equal(result.errors, 0)
})

t.test('an open loop does not wait: a stall increases the latency of all calls that were due meanwhile', async t => {
  useVirtualTime(t)
  let begun = Number.NEGATIVE_INFINITY
  // For a tenth of a second nothing is answered.
  const { seen, db } = played(() => Math.max(1, begun + 100 - performance.now()))
  const result = await runLoad([db], job({ pace: { perSecond: 500 }, durationMs: 300 }), at => {
    if (at === 'begin') begun = performance.now()
  })
  t.ok(seen.openMax >= 20, `${seen.openMax} open`)
  t.equal(result.inFlightMax, seen.openMax)
  t.ok(result.spectrum.find(([share]) => share === 90)![1] > 60, 'a tenth of the calls waited through most of it')
})

t.test('errors are counted separately', async t => {
  useVirtualTime(t)
  const store = played(
    () => 2,
    call => call % 2 === 0
  )
  const { result, counted } = await runCounted([store], { workload: 'get' })
  t.equal(result.operations, counted.operations)
  // Calls that were in flight at the end may fail later.
  t.ok(
    counted.errors > 0 && result.errors >= counted.errors && result.errors <= counted.errors + 4,
    `${result.errors} errors`
  )
  t.equal(result.firstError, 'refused')
})

t.test('each entry of a range counts as an operation', async t => {
  useVirtualTime(t)
  const ranged = (count: number, order: 1 | -1) => {
    const keys = Array.from({ length: count }, (_, at) => ({ key: `k${5_000 + order * at}` }))
    return { range: () => keys } as unknown as Client<Uint8Array>
  }
  const run = async (db: Client<Uint8Array>) =>
    await runLoad([db], job({ workload: 'range100', pace: { perSecond: 100 }, durationMs: 60 }), () => {})
  t.ok((await run(ranged(100, 1))).operations > 0)
  t.match(await run(ranged(99, 1)), { operations: 0, firstError: 'a range of 99 entries instead of 100' })
  t.match(await run(ranged(100, -1)), { operations: 0, firstError: /comes after/ })
})

t.test('the latency of a lock is the time from its release to the next holder', async t => {
  useVirtualTime(t)
  let free = Promise.resolve()
  let fencingToken = 0
  const waitsMs: number[] = []
  const lock = async (): Promise<object> => {
    const calledAt = performance.now()
    const before = free
    let release = (): void => {}
    free = new Promise(resolve => {
      release = resolve
    })
    await before
    await timers.setTimeout(4) // the latency that is measured
    waitsMs.push(performance.now() - calledAt)
    return { fencingToken: ++fencingToken, release: async () => release() }
  }
  const db = { lock } as unknown as Client<Uint8Array>
  const result = await runLoad([db], job({ workload: 'lock', pace: { inFlight: 10 } }), () => {})
  t.equal(result.errors, 0)
  const waitMs = median(waitsMs)
  t.ok(result.p50Ms >= 3 && result.p50Ms < waitMs / 2, `${result.p50Ms} ms, where a caller waits ${waitMs}`)
  const stale = { lock: async () => ({ fencingToken: 1, release: async () => {} }) } as unknown as Client<Uint8Array>
  const again = await runLoad([stale], job({ workload: 'lock', pace: { perSecond: 100 }, durationMs: 60 }), () => {})
  t.match(again, { operations: 0, firstError: /the fencing token is not higher than the last one/ })
})

t.test('the longest pause between two responses is reported once, including one that still lasts', async t => {
  const stalled: (() => void)[] = []
  let stalls = false
  let answered = 0
  const put = async (): Promise<void> => {
    await new Promise<void>(resolve => {
      if (stalls) stalled.push(resolve)
      else setTimeout(resolve, 1)
    })
    answered++
  }
  const pulse = new FailoverProbe(store)
  pulse.begin([{ put } as unknown as Client<Uint8Array>], 1)
  // oxlint-disable-next-line no-unmodified-loop-condition -- `put` modifies it
  while (answered < 2) await new Promise(resolve => setImmediate(resolve))
  t.match(pulse.takeGap(), { errors: 0, written: Number })
  stalls = true
  while (stalled.length === 0) await new Promise(resolve => setImmediate(resolve))
  await new Promise(resolve => setTimeout(resolve, 60)) // the pause that is measured
  const during = pulse.takeGap()
  t.ok(during.longestMs >= 55, `${during.longestMs} ms, and it lasts`)
  stalls = false
  stalled[0]!()
  await pulse.stop()
  t.ok(pulse.takeGap().longestMs >= 55, 'the answer that ended it tells of all of it')
  t.equal(pulse.takeGap().written, 0)
})

t.test('a change that does not reach a watcher counts as missing', async t => {
  const value = new Uint8Array(8)
  const put = (version: number) => ({ type: 'put', entry: { version, value } })
  const watch = async function* (): AsyncGenerator<object> {
    yield { changes: [put(7)] }
    yield { changes: [], synced: true }
    yield { changes: [put(8), put(9)] }
    yield { changes: [put(12)] }
  }
  const watching = new WatcherGroup()
  await watching.begin([{ watch } as unknown as Client<Uint8Array>], 2)
  await new Promise(resolve => setImmediate(resolve))
  t.match(watching.takeResult(), { deliveries: 6, missing: 4 })
})

t.test('a run of a few events reports their median and maximum', async t => {
  const planned = { workload: 'gap', connections: 1, pace: { inFlight: 16 } } as const
  const rest = { opsPerSecond: 1, errors: 0, figures: {} }
  t.match(runOfEvents('stretto', planned, [40, 900, 20, 30], rest), { inFlight: 16, p50Ms: 30, p99Ms: 900, maxMs: 900 })
})

t.test('the plan has every workload with every number of callers, and never more connections than callers', async t => {
  const plan = fullPlan()
  t.equal(plan.length, 5 * (5 + 4) + 4)
  t.notOk(
    plan.some(({ workload }) => workload === 'million'),
    'what takes minutes is asked for'
  )
  t.same(fullPlan({ workloads: ['watch', 'gap'], inFlight: [8] }), [
    { workload: 'watch', connections: 16, pace: { inFlight: 8 } },
    { workload: 'gap', connections: 1, pace: { inFlight: 8 } }
  ])
  t.notOk(fullPlan({ perSecond: 70 }).some(({ pace }) => 'inFlight' in pace))
  t.same(fullPlan({ workloads: ['watch'], perSecond: 70 }), [
    { workload: 'watch', connections: 16, pace: { perSecond: 70 } }
  ])
  t.notOk(
    plan.some(({ workload, connections, pace }) => {
      return workload !== 'watch' && 'inFlight' in pace && pace.inFlight < connections
    })
  )
  t.same(fullPlan({ workloads: ['get'], inFlight: [3], connections: [1, 4] }), [
    { workload: 'get', connections: 1, pace: { inFlight: 3 } }
  ])
  t.same(fullPlan({ workloads: ['get'], connections: [2], perSecond: 70 }), [
    { workload: 'get', connections: 2, pace: { perSecond: 70 } }
  ])
  t.ok(quickPlan.length * 1.6 + 2 * 3.6 + 4 < 45 - 8, 'the quick one leaves time to start, to fill, and for the kill')
  t.same(noConsensusPlan(fullPlan()), [
    { workload: 'put', connections: 1, pace: { inFlight: 1_000 } },
    { workload: 'get', connections: 1, pace: { inFlight: 1_000 } }
  ])
  t.same(noConsensusPlan(fullPlan({ workloads: ['put', 'mixed'], perSecond: 5 })), [], 'an open loop is no measure')
})

const run: BenchRun = {
  system: 'stretto',
  workload: 'put',
  inFlight: 64,
  connections: 1,
  offeredPerSecond: null,
  opsPerSecond: 12_345.6,
  p50Ms: 1,
  p99Ms: 2,
  p999Ms: 3,
  maxMs: 4,
  spectrum: [
    [50, 1],
    [99, 2]
  ],
  errors: 0,
  serverCpuUsPerOp: null,
  clientCpuUsPerOp: 5,
  clientCores: 0.5,
  figures: {}
}

t.test('the share of the no-consensus baseline compares runs with as many callers', async t => {
  const same = { ...run, serverCpuUsPerOp: 15 }
  const own = [{ ...run, inFlight: 1, opsPerSecond: 1 }, { ...run, connections: 16, opsPerSecond: 2 }, same]
  const most: BenchRun = { ...same, system: 'ceiling', opsPerSecond: 20_000, serverCpuUsPerOp: 5 }
  t.same(compareWithNoConsensus(own, [most]), {
    inFlight: 64,
    puts: 20_000,
    gets: null,
    share: { puts: 0.62, gets: null },
    cpuShare: { puts: 0.5, gets: null },
    runs: [most]
  })
  t.equal(compareWithNoConsensus(own, []), null)
})

t.test('the report says when the load generator was the bottleneck', async t => {
  t.match(loadText([run, { ...run, system: 'etcd', clientCores: 1.7 }]), /never what limited/)
  t.match(loadText([run, { ...run, workload: 'get', clientCores: 0.97 }]), /busy, .* in stretto get at 64 \(0\.97\)\.$/)
})

t.test('a peer is compared with the run of the product that had the same load', async t => {
  const peer: BenchRun = { ...run, system: 'etcd', opsPerSecond: 1_000 }
  const others = [
    { ...peer, connections: 16 },
    { ...peer, workload: 'get' as const },
    { ...run, system: 'ceiling' as const }
  ]
  t.same(ratiosOf([run, peer, ...others]), [
    { peer: 'etcd', workload: 'put', inFlight: 64, connections: 1, ratio: 12.35 }
  ])
  const gap = { ...run, workload: 'gap' as const, p50Ms: 40 }
  t.match(ratiosOf([gap, { ...gap, system: 'nats', p50Ms: 5_000, opsPerSecond: 1 }]), [{ workload: 'gap', ratio: 125 }])
  const watch = { ...run, workload: 'watch' as const, offeredPerSecond: 500, figures: { deliveryP50Ms: 4 } }
  const late: BenchRun = { ...watch, system: 'etcd', inFlight: 9, figures: { deliveryP50Ms: 10 } }
  t.match(ratiosOf([{ ...watch, offeredPerSecond: 70 }, watch, late]), [{ workload: 'watch', ratio: 2.5 }])
})

t.test('the delays of watchers are compared at a write rate that all systems reach', async t => {
  const [planned] = fullPlan({ workloads: ['watch'], inFlight: [256] })
  const written = (writesPerSecond: number): BenchRun =>
    runOfEvents('stretto', planned!, [1], { opsPerSecond: 1, errors: 0, figures: { writesPerSecond } })
  const both = [written(13_000), written(6_500)]
  const equal = atEqualRate(planned!, both)
  t.same(equal, { ...planned, pace: { perSecond: 5_200 } })
  t.equal(atEqualRate(equal!, both), null, 'a run at a fixed rate is not repeated')
  t.equal(atEqualRate(planned!, [written(13_000)]), null, 'nor is one without a peer')
})

t.test('the shop serves pages with the right counts, and its cost is reported for each page', async t => {
  const [planned] = fullPlan({ workloads: ['pages'], inFlight: [2] })
  const { errors, figures } = await measurePages({ system: 'stretto', thread: true }, { durationMs: 300 }, planned!)
  t.equal(errors, 0)
  t.hasProps(figures, ['coldP50Ms', 'warmP50Ms', 'readP50Ms'])
  t.ok(figures['pagesBeforeWarm']! >= 2)
})

t.test('cost that grows like the work counts as 1, compared with the previous step', async t => {
  const first: ScalingResult = {
    dimension: 'values',
    at: 16,
    workload: 'put',
    inFlight: 64,
    connections: 1,
    opsPerSecond: 1,
    p50Ms: 1,
    p99Ms: 1,
    errors: 0,
    cpuUsPerOp: 2,
    costToWork: null,
    figures: {}
  }
  const grown = (at: number, cpuUsPerOp: number | null, rest: Partial<ScalingResult> = {}): ScalingResult => {
    return { ...first, at, cpuUsPerOp, ...rest }
  }
  const before = [first, grown(256, 10), grown(256, 1, { workload: 'get' }), grown(9, 1, { dimension: 'keys' })]
  t.equal(withCostToWork(grown(512, 20), before).costToWork, 1)
  t.equal(withCostToWork(grown(256, 64), [first]).costToWork, 2)
  t.equal(withCostToWork(grown(512, 20), []).costToWork, null)
  t.equal(withCostToWork(grown(512, null), before).costToWork, null)
  for (const dimension of dimensions) {
    const steps = stepsOf(dimension)
    t.ok(steps.length >= 4 && steps.every(step => step.inFlight >= step.connections), dimension)
    t.ok(
      steps.every(({ store }) => store.keys * store.valueBytes <= 3_000_000_000 && store.keys >= 250),
      dimension
    )
  }
})

t.test('an aged cluster restarts, grows and fails over', async t => {
  const { aged, leftOut } = await measureAge({ fillMsMax: 0, progress: () => {} }, [3_000])
  t.same(leftOut, [])
  t.match(aged, [{ writes: 3_000, logMiB: 1 }])
  t.ok(aged[0]!.restart.readyMs > 0 && aged[0]!.join.readyMs > 0 && aged[0]!.failoverMs > 0)
  t.same(
    rowsOfAgeResults(aged).map(row => row.length),
    [ageColumns.length, ageColumns.length]
  )
})

t.test('the HTML report is self-contained', async t => {
  const machine = { cpus: 2, node: 'v20', platform: '<b>', fsyncMs: 0.2 }
  const peer: BenchRun = { ...run, system: 'etcd', spectrum: [[99, 7]] }
  const gap: BenchRun = {
    ...run,
    workload: 'gap',
    p50Ms: 41.5,
    maxMs: 99,
    spectrum: [],
    figures: { kills: 5, madeUpMiB: 77 }
  }
  const report: BenchReport = {
    machine,
    store,
    runs: [run, { ...run, offeredPerSecond: 9 }, peer, gap],
    ratios: [{ peer: 'etcd', workload: 'put', inFlight: 64, connections: 1, ratio: 3.25 }],
    ceiling: compareWithNoConsensus([run], [{ ...run, system: 'ceiling', opsPerSecond: 20_000 }]),
    floor: { get: { floorMs: 0.1, ownMs: 0.25, times: 2.5, floorCpuUs: 120, ownCpuUs: 420.4 } }
  }
  const page = reportPage(report, 'today')
  t.match(page, /12,346/)
  t.match(page, /&lt;b&gt;/)
  t.notMatch(page, /<(?:script|link|img)[^>]+(?:src|href)=/, 'nothing is fetched')
  const data = /const plots = (.*)/.exec(page)![1]!
  t.match(JSON.parse(data), [
    { title: 'Throughput', names: ['stretto put, 1 link', 'etcd put, 1 link'], data: [[64], [12_345.6], [12_345.6]] },
    { title: 'Latency, p99', data: [[64], [2], [2]] },
    {
      title: 'Latency spectra',
      names: ['stretto put, 1 link, 64 in flight', 'stretto put, 1 link, 9/s', 'etcd put, 1 link, 64 in flight'],
      data: [
        [Number, Number],
        [1, 2],
        [1, 2],
        [null, 7]
      ]
    }
  ])
  t.match(page, /Write gap[^]*made up MiB[^]*41\.5[^]*99\.00[^]*77/)
  t.match(page, /20,000 puts\/s, of which this is 62 %/)
  t.match(page, /a get takes 0\.1 ms, and this store 0\.25 ms, 2\.5 times as long \(CPU: 120 and 420 us\)\./)
  t.match(page, /Against others[^]*3\.25/)
})
