// A simulated cluster that keeps a continuous backup in an unreliable store, and the check of what can
// be restored from it.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readLineage } from '../../../lib/backup/objects/lineage.ts'
import { usualPace } from '../../../lib/backup/pace.ts'
import { openStateObject } from '../../../lib/backup/restore/read-objects.ts'
import { listRestorableRanges } from '../../../lib/backup/restore/restorable-ranges.ts'
import { replayPlan } from '../../../lib/backup/restore/restore-cluster.ts'
import { planBranch, type RestorePlan } from '../../../lib/backup/restore/restore-plan.ts'
import type { ObjectStore } from '../../../lib/backup/stores/object-store.ts'
import { BackupUploader } from '../../../lib/backup/upload/uploader.ts'
import { realEnv } from '../../../lib/base/process/real-env.ts'
import { toPromise } from '../../../lib/base/process/to-promise.ts'
import { restoreState, stateIn } from '../../../lib/offline/state-directory.ts'
import { readPageContent } from '../../../lib/protocol/kv/read-page.ts'
import type { Index } from '../../../lib/raft/types.ts'
import { type Contents, compareContents, everything } from '../../../lib/sim/checks/replica-contents.ts'
import { SimCluster } from '../../../lib/sim/cluster.ts'
import { latinTextOf } from '../../../lib/sim/latin-text.ts'
import { keyValueMachines } from '../../../lib/sim/node/machines.ts'
import type { SimNode } from '../../../lib/sim/node/sim-node.ts'
import { check, Violation } from '../../../lib/sim/oracle/violation.ts'
import { callKinds, KvWorkload } from '../../../lib/sim/workload/kv.ts'
import type { ProcessRun } from '../../../lib/sim/world/scheduler.ts'
import type { ScanPage } from '../../../lib/state/state-machine.ts'
import { SimBucket } from './object-store.ts'

const pace = { ...usualPace, uploadMs: 300, headMs: 600, logBytesMin: 20_000, partBytes: 1 }
const pageBytes = 1_048_576

export class BackedUpSimCluster {
  readonly cluster: SimCluster
  readonly store: SimBucket
  readonly workload: KvWorkload
  readonly #uploading = new Map<SimNode, ProcessRun>()

  constructor(seed: number) {
    this.cluster = new SimCluster({
      seed,
      nodes: 3,
      machine: keyValueMachines,
      observer: { runStarted: node => this.#runStarted(node) }
    })
    for (const node of this.cluster.nodes) Object.assign(node.limits, { flushAfterMs: 200, logBytesMax: 10_000 })
    this.store = new SimBucket(this.cluster.world)
    // The whole history is needed to check each state.
    const kinds = callKinds.filter(kind => kind !== 'compact')
    this.workload = new KvWorkload({ cluster: this.cluster, clients: 1, listener: null }, { kinds })
  }

  /** Each process has an uploader for all its runs. */
  #runStarted(node: SimNode): void {
    const { processRun, env } = node
    if (processRun === null || env === null) return
    processRun.awaits = true
    if (this.#uploading.get(node) === processRun) return
    this.#uploading.set(node, processRun)
    const { world } = this.cluster
    const requests = new AbortController()
    new BackupUploader({
      env,
      store: this.store.connect(env, requests.signal),
      requests,
      access: { reading: null, probe: () => Promise.resolve() },
      options: { keepMs: 3_600_000 },
      runtime: () => (node.processRun === processRun ? node.runtime : null),
      machine: () => node.machine,
      wallTime: () => Math.floor(world.now),
      warn: () => {},
      completed: () => {},
      pace
    }).start()
  }

  /** The last record that can be restored at this moment; 0 for none. */
  async end(): Promise<Index> {
    const store = this.store.reader(realEnv())
    return (await listRestorableRanges(store, await readLineage(store))).at(-1)?.lastIndex ?? 0
  }

  /** Without further calls, the backup soon has all records. */
  async awaitUploaded(): Promise<void> {
    const { cluster } = this
    const limit = cluster.world.now + 20_000
    let lacking = ''
    while (cluster.world.now < limit) {
      await cluster.runAsync(1_000)
      const applied = cluster.leader?.node?.applied ?? Number.POSITIVE_INFINITY
      const last = await this.end()
      if (last >= applied) return
      lacking = `it ends at ${last} instead of ${applied}`
    }
    throw new Violation('ID7', `the backup does not get the last records: ${lacking}`)
  }

  /**
   * Restores the backup up to this record, which it has had once, and compares all entries with those that
   * the cluster had then.
   */
  async checkRestored(index: Index): Promise<void> {
    const store = this.store.reader(realEnv())
    try {
      const lineage = await readLineage(store)
      const plan = await planBranch(store, lineage, { cluster: lineage[0]!.cluster, generation: 1, index })
      const { applied, contents } = await restoredContents(store, plan)
      check(applied === index, 'ID7', () => `the backup restores ${applied} and not ${index}, which it had`)
      compareContents(`the backup up to ${index}`, contents, this.cluster.checks.store!)
    } catch (error) {
      throw error instanceof Violation ? new Violation('ID7', error.message) : corruptionOf(error as Error)
    }
  }
}

function corruptionOf(error: Error): Error {
  const { code } = error as { readonly code?: string }
  return code === 'CORRUPT' ? new Violation('ID7', error.message) : error
}

async function restoredContents(
  store: ObjectStore,
  plan: RestorePlan
): Promise<{ readonly applied: Index; readonly contents: Contents }> {
  const directory = mkdtempSync(join(tmpdir(), 'stretto-copy-'))
  try {
    await restoreState(stateIn(directory), (await openStateObject(store, plan)).snapshot)
    const { machine } = await replayPlan(store, plan, stateIn(directory), () => {})
    const source = machine.inner.scan(everything)
    const { bytes } = await toPromise<ScanPage>(done => source.page(64 * pageBytes, done))
    source.close()
    await toPromise(done => machine.close(done))
    const { revision, entries } = readPageContent(bytes)
    const found = entries.map(({ key, value, createRevision, modRevision, version }) => {
      return { key: latinTextOf(key), value: latinTextOf(value!), createRevision, modRevision, version }
    })
    return { applied: machine.applied.index, contents: { revision, entries: found } }
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
}
