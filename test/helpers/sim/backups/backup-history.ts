// Clusters that follow each other on one unreliable bucket, and the checks of what their backup promises (ID8).

import { withEncryption } from '../../../../lib/backup/objects/encrypted-store.ts'
import { readLineage } from '../../../../lib/backup/objects/lineage.ts'
import { listRestorableRanges } from '../../../../lib/backup/restore/restorable-ranges.ts'
import { prepareRestore, type RestoredMoment } from '../../../../lib/backup/restore/restore-cluster.ts'
import type { RestoreLimit } from '../../../../lib/backup/restore/restore-plan.ts'
import type { ObjectStore } from '../../../../lib/backup/stores/object-store.ts'
import type { Env } from '../../../../lib/base/env.ts'
import { UsageError } from '../../../../lib/base/errors/usage-error.ts'
import type { Random } from '../../../../lib/base/random.ts'
import { MemoryNetwork } from '../../../../lib/network/memory-net.ts'
import type { CommandOwner } from '../../../../lib/protocol/record.ts'
import { check, Violation } from '../../../../lib/sim/oracle/violation.ts'
import { ProcessRun, Scheduler } from '../../../../lib/sim/world/scheduler.ts'
import { advanceMsMax } from '../../../../lib/state/cluster-time.ts'
import { SimBucket } from '../object-store.ts'
import { BackedUpCluster } from './backed-up-cluster.ts'
import { type BackedUpNode, type BackupWorld, type ManualStart, newDisk, stateDiskOf } from './backed-up-node.ts'

export const invariant = 'ID8'

const pace = {
  uploadMs: 400,
  headMs: 800,
  checkMs: 2_000,
  retentionMs: 3_000,
  logBytesMin: 2_500,
  stateMsMax: 3_600_000,
  partBytes: 1,
  stopMs: 4_000
}
const epoch = 1_800_000_000_000
const stepMs = 100
const patienceMs = 40_000

export interface HistoryOptions {
  readonly machine: CommandOwner
  readonly nodes: number
  readonly keepMs: number
  readonly faultChance: number
  /** The first cluster has a backup key. */
  readonly isEncrypted?: boolean
}

export class BackupHistory {
  readonly shared: BackupWorld
  readonly options: HistoryOptions
  readonly random: Random
  /** The bucket without its faults and without encryption. */
  readonly rawReader: ObjectStore
  readonly lines: string[] = []
  /** Those that have served, oldest first. */
  readonly clusters: BackedUpCluster[] = []
  /** What the next automatic restore must have. */
  readonly required = new Set<string>()
  /** Earlier moments belong to two histories of one cluster. */
  momentsFrom = 0
  /** The number of moments that were restored and compared. */
  momentsChecked = 0
  isWriting = false
  readonly #observed = new Set<BackedUpCluster>()
  readonly #operator = new ProcessRun('operator')
  #created = 0

  constructor(seed: number, options: HistoryOptions) {
    const world = new Scheduler(seed)
    const network = new MemoryNetwork()
    const bucket = new SimBucket(world)
    this.options = options
    this.random = world.random('history')
    network.delayMs = () => 0.5
    Object.assign(bucket, {
      faultChance: options.faultChance,
      slowMs: pace.headMs / 2,
      pageKeys: 5 + this.random.below(50)
    })
    const log = (line: string): void => void this.lines.push(`${Math.round(world.now)} ${line}`)
    const bytes = world.random('encryption')
    const fillRandom = (target: Uint8Array): void => target.set(target.map(() => bytes.below(256)))
    const wallTime = (): number => epoch + Math.floor(world.now)
    this.shared = { ...options, world, network, bucket, pace, wallTime, log, keys: [null], fillRandom }
    if (options.isEncrypted === true) this.shared.keys = [this.newKey()]
    this.rawReader = bucket.reader(world.env(this.#operator, this.random))
  }

  /** The bucket without its faults. */
  get reader(): ObjectStore {
    return withEncryption(this.rawReader, this.shared.keys, this.shared.fillRandom)
  }

  /** The bucket as it is now. The cluster goes on meanwhile, and may remove objects. */
  frozenReader(env: Env): ObjectStore {
    const { bucket, keys, fillRandom } = this.shared
    return withEncryption(bucket.frozen().reader(env), keys, fillRandom)
  }

  /** The bucket with its faults, and without encryption. */
  connectOperator(): ObjectStore {
    const { bucket, world } = this.shared
    return bucket.connect(world.env(this.#operator, this.random), new AbortController().signal)
  }

  newKey(): Uint8Array {
    const key = new Uint8Array(32)
    this.shared.fillRandom(key)
    return key
  }

  get current(): BackedUpCluster {
    return this.clusters.at(-1)!
  }

  /** Starts a cluster, which counts as the current one only after `admit`. */
  create(nodes: number | readonly BackedUpNode[], manualStart: ManualStart | null = null): BackedUpCluster {
    const cluster = new BackedUpCluster(this.shared, ++this.#created, nodes, manualStart)
    this.#observed.add(cluster)
    cluster.start()
    return cluster
  }

  /** All nodes of the cluster end at once. */
  lose(cluster = this.current): void {
    this.#noteReports()
    cluster.crash()
    this.#observed.delete(cluster)
  }

  /** Lets time pass until the condition holds. Returns false if it has not within `ms`. */
  async pass(ms: number, condition: () => boolean = () => false): Promise<boolean> {
    const { world } = this.shared
    for (const end = world.now + ms; world.now < end && !condition(); ) {
      if (this.isWriting && this.random.chance(0.6)) this.current.write(this.random.chance(0.2) ? 2 : 1)
      await world.runAsync(Math.min(end, world.now + stepMs), condition)
      this.#noteReports()
    }
    return condition()
  }

  async until(what: string, condition: () => boolean): Promise<void> {
    check(await this.pass(patienceMs, condition), invariant, () => `not within ${patienceMs} ms: ${what}`)
  }

  /** Lets time pass until the work of the operator is done. */
  async finish<T>(work: Promise<T>): Promise<T> {
    let isSettled = false
    const settle = (): void => void (isSettled = true)
    work.then(settle, settle)
    await this.until('the work of the operator ends', () => isSettled)
    return work
  }

  /** Waits until the backup is reported to have every write of the current cluster. */
  async awaitRestorable(): Promise<void> {
    const { current } = this
    const since = this.shared.wallTime()
    await this.until('the backup has all writes', () => (current.leader?.uploader!.status.restorableUpTo ?? 0) > since)
    this.#noteReports()
  }

  /**
   * Waits until the cluster serves, and checks what it has. `acceptsLoss`: the operator has chosen its data, which may
   * lack writes that were restorable.
   */
  async admit(cluster: BackedUpCluster, acceptsLoss = false): Promise<void> {
    this.isWriting = false
    await this.until('the new cluster serves', () => cluster.isReady)
    const [content, ...others] = await this.finish(Promise.all(cluster.nodes.map(node => node.content())))
    const same = others.every(other => other.size === content!.size && [...other].every(name => content!.has(name)))
    check(same, invariant, () => 'the members of the new cluster have different data')
    const lost = [...this.required].filter(name => !content!.has(name))
    check(
      acceptsLoss || lost.length === 0,
      invariant,
      () => `the new cluster lacks the restorable writes ${lost.join(' ')}`
    )
    for (const name of lost) this.required.delete(name)
    const since = this.clusters.slice(
      Math.max(
        0,
        this.clusters.findLastIndex(({ reported }) => reported !== null)
      )
    )
    const abandoned = [...content!].filter(name => !since.some(each => each.inherited.has(name) || each.sent.has(name)))
    check(
      acceptsLoss || abandoned.length === 0,
      invariant,
      () => `the new cluster has the abandoned writes ${abandoned.join(' ')}`
    )
    cluster.id = cluster.nodes[0]!.runtime!.metadataStore.metadata.clusterId!
    cluster.inherited = content!
    this.clusters.push(cluster)
    await this.#checkRevisions(cluster)
    this.isWriting = true
  }

  /** Restores one of the recent moments, by its time or its revision, and compares it with what the client was told. */
  async checkMoment(): Promise<void> {
    const { wallTime, keepMs, machine } = this.shared
    const from = Math.max(epoch, this.momentsFrom, wallTime() - keepMs)
    const writes = this.clusters.flatMap(({ restorable }) => restorable).filter(({ sentAt }) => sentAt > from)
    const write = writes[this.random.below(writes.length)]
    if (write === undefined) return
    if (machine === 'key-value' && this.momentsFrom === 0 && this.random.chance(0.3)) {
      const moment = await this.#restoreMoment({ revision: write.revision })
      const isExact = moment === null || (moment.revision === write.revision && write.names.length === 1)
      return check(isExact, invariant, () => `revision ${write.revision} restores revision ${moment!.revision}`)
    }
    // Times around the beginning of a full backup are the hardest.
    const starts = (await listRestorableRanges(this.reader, await readLineage(this.reader)))
      .map(range => range.from)
      .filter(time => time > from)
    const near = this.random.chance(0.3) ? starts[this.random.below(starts.length)] : undefined
    const time = near ?? write.sentAt + this.random.below(600) - 100
    const moment = time < from ? null : await this.#restoreMoment({ time })
    if (moment === null) return
    const cluster = this.clusters.findLast(({ id }) => id === moment.clusterId)!
    const late = cluster.acknowledged.find(({ index, sentAt }) => index <= moment.index && sentAt > time)
    check(late === undefined, invariant, () => `the moment ${time} has a write that was sent at ${late!.sentAt}`)
    const lacking = cluster.restorable.find(
      ({ index, acknowledgedAt }) => index > moment.index && acknowledgedAt + advanceMsMax < time
    )
    check(
      lacking === undefined,
      invariant,
      () => `the moment ${time} lacks a write that was acknowledged at ${lacking!.acknowledgedAt}`
    )
  }

  /** Null if the restore refuses the moment. */
  async #restoreMoment(limit: RestoreLimit): Promise<RestoredMoment | null> {
    const { world } = this.shared
    const env = world.env(this.#operator, this.random)
    const disk = stateDiskOf(newDisk(this.shared, `operator ${world.now}`).mount(env), env)
    const warn = (line: string): void => check(false, invariant, () => `right dates cause a warning: ${line}`)
    try {
      const { moment } = await this.finish(prepareRestore(this.frozenReader(env), { ...limit, warn }, disk, () => {}))
      this.momentsChecked++
      return moment
    } catch (error) {
      if (error instanceof UsageError) return null
      throw error instanceof Violation
        ? error
        : new Violation(invariant, `a restore fails: ${(error as Error).message}`)
    }
  }

  /**
   * A cluster that continues from an old snapshot of its disk repeats its own revisions. One that is restored by hand
   * may repeat those of another such cluster, if that has left no trace in the backup.
   */
  async #checkRevisions(cluster: BackedUpCluster): Promise<void> {
    if (this.shared.machine === 'application') return
    cluster.write(1)
    await this.pass(1_000, () => cluster.acknowledged.length > 0)
    const first = cluster.acknowledged[0]?.revision ?? Number.POSITIVE_INFINITY
    const earlier = this.clusters
      .filter(each => each.id !== cluster.id && !(cluster.isManual && each.isManual && each.reported === null))
      .flatMap(({ acknowledged }) => acknowledged)
    const highest = Math.max(0, ...earlier.map(({ revision }) => revision))
    check(
      first > highest,
      invariant,
      () => `the new cluster issues revision ${first}, and an earlier one has issued ${highest}`
    )
  }

  #noteReports(): void {
    for (const cluster of this.#observed) {
      const { failure } = cluster.nodes.find(node => node.failure !== null) ?? {}
      const isExpected = failure == null || cluster.expectedFailure?.test(failure.message) === true
      check(isExpected, invariant, () => `a node has ended: ${failure!.message}`)
      cluster.noteReports()
      if (cluster.reported === null) continue
      for (const name of cluster.inherited) this.required.add(name)
      for (const { names } of cluster.restorable) for (const name of names) this.required.add(name)
    }
  }
}
