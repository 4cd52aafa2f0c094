// Compares puts, gets and watches with etcd for several sizes of values, first with a new log and then with a full one.
//
//   npx tsx bench/value-sizes.ts [sizes, default 256B,4KiB,16KiB,64KiB,512KiB] [rounds, 3] [duration, 3s]
//
// It needs `npm run build` and bench/peers/setup.sh, and prints one JSON line for each size, log and workload.
import { setTimeout as sleep } from 'node:timers/promises'
import { parseDuration } from '../lib/base/duration-text.ts'
import { parseSize } from '../lib/base/size-text.ts'
import { fillLog } from './full-log.ts'
import { LoadProcess } from './load-process.ts'
import { measureCalls, medianOf, rounded, tryOut } from './measure.ts'
import { Peer } from './peers/peer.ts'
import { fillPeer, measurePeer } from './peers/peer-bench.ts'
import type { BenchRun } from './report.ts'
import { measureWatch } from './scenarios/watch.ts'
import { TestCluster } from './test-cluster.ts'

const [sizes = '256B,4KiB,16KiB,64KiB,512KiB', rounds = '3', duration = '3s'] = process.argv.slice(2)
const durationMs = parseDuration(duration)
const keysMax = 10_000
const stateBytesMax = 134_217_728
/** A full log is compacted after each 256 MiB. Puts run longer there, so that large ones include that work. */
const fullLogFactor = 3
/** The flushes and merges that follow puts must not fall into the time of the other store. */
const settleMs = 500

type Pair = readonly [own: BenchRun, etcd: BenchRun]

for (const size of sizes.split(',')) {
  const valueBytes = parseSize(size)
  const store = { valueBytes, keys: Math.min(keysMax, Math.floor(stateBytesMax / valueBytes)) }
  const cluster = await TestCluster.begin()
  const etcd = await Peer.start('etcd')
  const load = new LoadProcess()
  const target = { system: 'stretto', endpoints: cluster.endpoints, pids: () => cluster.pids } as const
  const shape = { ...target, store, warmUpMs: 300, trialMs: 500, watchers: 16, latest: false, kills: 0, thread: true }

  const measurePair = async (workload: 'put' | 'get' | 'watch', ms: number): Promise<Pair> => {
    const run = { workload, connections: 16, pace: { inFlight: 16 } }
    const settings = { ...shape, durationMs: ms }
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

  try {
    await load.ask({ kind: 'fill', endpoints: cluster.endpoints, store }, 'done')
    await fillPeer(etcd, store, [])
    for (const workload of ['get', 'put'] as const) await tryOut(load, { ...shape, trialMs: durationMs }, workload)
    for (const log of ['new', 'full'] as const) {
      if (log === 'full') await fillLog(load, cluster, store, () => {})
      for (const workload of ['put', 'get', 'watch'] as const) {
        const ms = log === 'full' && workload === 'put' ? fullLogFactor * durationMs : durationMs
        const pairs: Pair[] = []
        for (let round = 0; round < Number(rounds); round++) pairs.push(await measurePair(workload, ms))
        console.log(JSON.stringify({ size, log, workload, ...summaryOf(pairs) }))
      }
    }
  } finally {
    await Promise.all([load.close(), etcd.stop()])
    cluster.remove()
  }
}

function summaryOf(pairs: readonly Pair[]): object {
  const ratios = pairs.map(([own, etcd]) => rounded(own.opsPerSecond / etcd.opsPerSecond, 2))
  const medians = (runs: readonly BenchRun[]): object => ({
    perSecond: medianOf(runs.map(run => run.opsPerSecond)),
    serverCpuUs: medianOf(runs.flatMap(run => run.serverCpuUsPerOp ?? [])),
    diskBytesPerByte: medianOf(runs.flatMap(run => run.figures['diskBytesPerByte'] ?? []))
  })
  return {
    ratio: `${medianOf(ratios)} (${Math.min(...ratios)} to ${Math.max(...ratios)})`,
    stretto: medians(pairs.map(([own]) => own)),
    etcd: medians(pairs.map(([, etcd]) => etcd))
  }
}
