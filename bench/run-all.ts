// Runs a complete benchmark, and measures peers and the no-consensus baseline alternately with the product.

import { type BenchSettings, runClusterBench } from './cluster-bench.ts'
import { FloorRuns } from './floor.ts'
import type { LoadProcess } from './load-process.ts'
import { measureCalls, type Target } from './measure.ts'
import { NoConsensusCluster } from './no-consensus.ts'
import type { PeerName } from './peers/kinds.ts'
import { Peer } from './peers/peer.ts'
import { fillPeer, measurePeer, ratiosOf, tryPeer } from './peers/peer-bench.ts'
import { noConsensusPlan, type PlannedRun } from './plan.ts'
import { type BenchReport, type BenchRun, compareWithNoConsensus } from './report.ts'

import { atEqualRate, measureWatch } from './scenarios/watch.ts'

interface WholeSettings extends Omit<BenchSettings, 'system' | 'between'> {
  readonly peers: readonly PeerName[]
}

/** Stops everything that was started, also after an error. */
export type CleanupTasks = (() => Promise<void>)[]

export async function runWholeBench(
  settings: WholeSettings,
  stops: CleanupTasks
): Promise<Pick<BenchReport, 'runs' | 'ratios' | 'ceiling' | 'floor'> & { readonly remarks: readonly string[] }> {
  const peers: Peer[] = []
  for (const name of settings.peers) {
    settings.progress(0, settings.plan.length, `starting ${name}`)
    const peer = await Peer.start(name)
    peers.push(peer)
    stops.push(() => peer.stop())
    await fillPeer(peer, settings.store, settings.plan)
    await tryPeer(peer, settings)
  }
  // The baseline runs on this machine, so it is not comparable with nodes on other machines.
  const baseline = settings.cluster === null ? null : new NoConsensusRuns(settings, stops)
  const floor = settings.cluster === null ? null : new FloorRuns(settings.store.valueBytes, settings.watchers)
  if (floor !== null) stops.push(() => floor.stop())
  const between = async (run: PlannedRun, load: LoadProcess, own: BenchRun): Promise<readonly BenchRun[]> => {
    await floor?.compare(run, own)
    await baseline?.measure(run, load)
    const measured: (BenchRun | null)[] = []
    for (const peer of peers) measured.push(await measurePeer(peer, run, settings))
    const equal = atEqualRate(run, [own, ...measured.filter(each => each !== null)])
    if (equal !== null) {
      measured.push(await measureWatch(load, { ...settings, system: 'stretto' }, equal))
      for (const peer of peers) measured.push(await measurePeer(peer, equal, settings))
    }
    return measured.filter(each => each !== null)
  }
  const runs = await runClusterBench({ ...settings, system: 'stretto', between })
  await baseline?.stop()
  await floor?.stop()
  for (const peer of peers) await peer.stop()
  const remarks = [...peers.map(({ remark }) => remark), ...leftOut(settings.plan, runs)]
  const ceiling = compareWithNoConsensus(runs, baseline?.runs ?? [])
  return { runs, ratios: ratiosOf(runs), ceiling, floor: floor?.figures ?? {}, remarks }
}

function leftOut(plan: readonly PlannedRun[], runs: readonly BenchRun[]): string[] {
  const count = plan.length - runs.filter(({ system }) => system === 'stretto').length
  // A comparison of watchers adds runs to the plan.
  return count <= 0
    ? []
    : [`The machine is slow: the last ${count} of ${plan.length} runs were left out for want of time`]
}

/**
 * New processes are slow at first, while the nodes of the product have run before.
 * Runs below a second are rough anyway.
 */
const noConsensusWarmUpMs = 2_500
const roughMsMax = 1_000

/** Repeats runs with the no-consensus baseline, right after those of the product and from the same load process. */
class NoConsensusRuns {
  readonly runs: BenchRun[] = []
  readonly #settings: WholeSettings
  readonly #stops: CleanupTasks
  readonly #plan: readonly PlannedRun[]
  #cluster: NoConsensusCluster | null = null

  constructor(settings: WholeSettings, stops: CleanupTasks) {
    this.#settings = settings
    this.#stops = stops
    this.#plan = noConsensusPlan(settings.plan)
  }

  /** Measures the baseline if the plan compares this run. */
  async measure(run: PlannedRun, load: LoadProcess): Promise<void> {
    if (!this.#plan.includes(run)) return
    const isRough = this.#settings.durationMs < roughMsMax
    const warmUpMs = isRough ? this.#settings.warmUpMs : Math.max(this.#settings.warmUpMs, noConsensusWarmUpMs)
    const settings = { ...this.#settings, ...(await this.#target(load)), warmUpMs }
    this.runs.push(await measureCalls(load, settings, run, run.workload === 'get' ? 'get' : 'put'))
  }

  async stop(): Promise<void> {
    await this.#cluster?.stop()
  }

  async #target(load: LoadProcess): Promise<Target> {
    const isNew = this.#cluster === null
    const baseline = (this.#cluster ??= await NoConsensusCluster.start())
    const { endpoints } = baseline
    if (isNew) {
      this.#stops.push(() => baseline.stop())
      await load.ask({ kind: 'fill', endpoints, store: this.#settings.store }, 'done')
    }
    return { system: 'ceiling', endpoints, pids: () => baseline.pids }
  }
}
