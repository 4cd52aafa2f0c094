// Compares puts, gets and watches with etcd for several sizes of values, first with a new log and then with a full one.
//
//   npx tsx bench/value-sizes.ts [sizes, default 256B,4KiB,16KiB,64KiB,512KiB] [rounds, 3] [duration of a run, 2s]
//
// It needs `npm run build` and bench/peers/setup.sh, and prints one JSON line for each size, log and workload.
import { setTimeout as sleep } from 'node:timers/promises'
import { parseDuration } from '../lib/base/duration-text.ts'
import { parseSize } from '../lib/base/size-text.ts'
import { nodeLimits } from '../lib/node/limits.ts'
import { fillLog } from './full-log.ts'
import { LoadProcess } from './load-process.ts'
import { measureCalls, medianOf, rounded, tryOut } from './measure.ts'
import { Peer } from './peers/peer.ts'
import { fillPeer, measurePeer } from './peers/peer-bench.ts'
import type { BenchRun } from './report.ts'
import { measureWatch } from './scenarios/watch.ts'
import { TestCluster } from './test-cluster.ts'

const [sizes = '256B,4KiB,16KiB,64KiB,512KiB', rounds = '3', duration = '2s'] = process.argv.slice(2)
const durationMs = parseDuration(duration)
const keysMax = 10_000
const stateBytesMax = 134_217_728
/** A full log is compacted each time that this much has been written. */
const compactedBytes = nodeLimits.logBytesMax / 4
/** Small values would need many minutes to reach the next compaction, so a round ends after this many runs. */
const runsPerRoundMax = 10
/** The flushes and merges that follow puts must not fall into the time of the other store. */
const settleMs = 500

type Workload = 'put' | 'get' | 'watch'
type Pair = readonly [own: BenchRun, etcd: BenchRun]
type Round = readonly Pair[]

for (const size of sizes.split(',')) {
  const valueBytes = parseSize(size)
  const store = { valueBytes, keys: Math.min(keysMax, Math.floor(stateBytesMax / valueBytes)) }
  const cluster = await TestCluster.begin()
  const etcd = await Peer.start('etcd')
  const load = new LoadProcess()
  const target = { system: 'stretto', endpoints: cluster.endpoints, pids: () => cluster.pids } as const
  const shape = { ...target, store, warmUpMs: 300, trialMs: 500, watchers: 16, latest: false, kills: 0, thread: true }

  const measurePair = async (workload: Workload): Promise<Pair> => {
    const run = { workload, connections: 16, pace: { inFlight: 16 } }
    const settings = { ...shape, durationMs }
    const own = await (workload === 'watch'
      ? measureWatch(load, settings, run)
      : measureCalls(load, settings, run, workload))
    if (workload === 'put') await sleep(settleMs)
    const other = (await measurePeer(etcd, run, settings))!
    const failed = [own, other].find(({ errors }) => errors > 0)
    if (failed !== undefined)
      throw new Error(`${failed.errors} calls of ${failed.system} failed in ${workload} at ${size}`)
    return [own, other]
  }

  // The cost of a put depends on the time since the last compaction, so a round lasts from one compaction to the next.
  // The stores take turns within it, because the speed of a shared machine changes within seconds.
  const measureCompactionCycle = async (): Promise<Round> => {
    const pairs: Pair[] = []
    for (let bytes = 0; bytes < compactedBytes && pairs.length < runsPerRoundMax; ) {
      const pair = await measurePair('put')
      bytes += (pair[0].opsPerSecond * valueBytes * (shape.warmUpMs + durationMs)) / 1_000
      pairs.push(pair)
    }
    return pairs
  }

  try {
    await load.ask({ kind: 'fill', endpoints: cluster.endpoints, store }, 'done')
    await fillPeer(etcd, store, [])
    for (const workload of ['get', 'put'] as const) await tryOut(load, { ...shape, trialMs: durationMs }, workload)
    for (const log of ['new', 'full'] as const) {
      if (log === 'full') await fillLog(load, cluster, store, () => {})
      for (const workload of ['put', 'get', 'watch'] as const) {
        const measured: Round[] = []
        while (measured.length < Number(rounds))
          measured.push(
            log === 'full' && workload === 'put' ? await measureCompactionCycle() : [await measurePair(workload)]
          )
        console.log(JSON.stringify({ size, log, workload, ...summaryOf(measured) }))
      }
    }
  } finally {
    await Promise.all([load.close(), etcd.stop()])
    cluster.remove()
  }
}

function summaryOf(measured: readonly Round[]): object {
  const [own, etcd] = [(pairs: Round) => pairs.map(pair => pair[0]), (pairs: Round) => pairs.map(pair => pair[1])]
  const ratios = measured.map(round => rounded(rateOf(own(round)) / rateOf(etcd(round)), 2))
  return {
    ratio: `${medianOf(ratios)} (${Math.min(...ratios)} to ${Math.max(...ratios)})`,
    stretto: meansOf(own(measured.flat())),
    etcd: meansOf(etcd(measured.flat()))
  }
}

/** All runs have the same duration. */
function rateOf(runs: readonly BenchRun[]): number {
  return runs.reduce((sum, run) => sum + run.opsPerSecond, 0) / runs.length
}

/** The means over all calls of these runs. A figure that was not measured is printed as null. */
function meansOf(runs: readonly BenchRun[]): object {
  const perCall = (figure: (run: BenchRun) => number | null | undefined): number => {
    const total = runs.reduce((sum, run) => sum + run.opsPerSecond * (figure(run) ?? Number.NaN), 0)
    return rounded(total / (rateOf(runs) * runs.length), 1)
  }
  return {
    perSecond: rounded(rateOf(runs), 1),
    serverCpuUs: perCall(run => run.serverCpuUsPerOp),
    clientCpuUs: perCall(run => run.clientCpuUsPerOp),
    diskBytesPerByte: perCall(run => run.figures['diskBytesPerByte'])
  }
}
