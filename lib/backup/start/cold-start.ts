// Begins a new cluster that has a continuous backup: empty, or with what the backup has (`--restore-from-backup`).
//
// Each cluster that has owned the backup has a numbered generation in it (`docs/internals/backup.md`). The founders of
// the new cluster have already agreed on its id and members. The first founder to get here claims the next generation
// by creating its record. That record names the point of the backup to restore, so all founders begin with the same
// data, even after an interruption. One founder restores, and the others receive its snapshot (`restorer-choice.ts`).
//
// An error is never taken for an empty backup. After a failed request, the node logs the reason and retries.
import { AssertionError } from '../../base/assert.ts'
import type { Env } from '../../base/env.ts'
import { isDiskFull } from '../../base/errors/error-causes.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import { errorText, UsageError, usageError } from '../../base/errors/usage-error.ts'
import { markOf } from '../../base/machine-mark.ts'
import { sleep } from '../../base/process/sleep.ts'
import type { BootstrappedCluster } from '../../network/bootstrap.ts'
import type { NodeRuntime } from '../../node/run/node-runtime.ts'
import type { NodeRuntimeParts } from '../../node/run/node-runtime-parts.ts'
import { routine, type Warn } from '../../node/warning.ts'
import { emptyMember } from '../../offline/new-cluster.ts'
import type { StateDisk } from '../../offline/state-directory.ts'
import { readMembership, writeMembership } from '../../protocol/membership.ts'
import type { ChainedLogId, NodeId, Term } from '../../raft/types.ts'
import type { Level } from '../../storage/log/leveldb.ts'
import { BackupTakenError } from '../lease/backup-vacancy.ts'
import type { Claimant } from '../lease/claim-refusal.ts'
import { OwnerWatch } from '../lease/owner-watch.ts'
import { closeUnused, revisionStep, takeBackup } from '../lease/take-backup.ts'
import {
  claimGeneration,
  type Generation,
  type Lineage,
  readGeneration,
  readLineage,
  readLineageEnd
} from '../objects/lineage.ts'
import { fingerprintsOf } from '../objects/secret-fingerprints.ts'
import { type BackupPace, generationsPerFullBackup, pauseAfterFaults, shortWaits } from '../pace.ts'
import { formatMoment, listGeneration } from '../restore/restorable-ranges.ts'
import { restoreMember } from '../restore/restore-cluster.ts'
import { highestRevision, planBranch, planNewest, type RestorePlan, stagesOf } from '../restore/restore-plan.ts'
import { forwardingStore } from '../stores/forwarding-store.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import { isReplacedByBackup } from './old-directory.ts'
import { awaitRestorer, isStranded, silentIntervals, withRestoreMarks } from './restorer-choice.ts'

/** The additional parts for an ephemeral node, which is the sole founder of its cluster. */
interface LoneStart {
  /** This watch has already seen that the previous owner has stopped. A new watch would have to wait for that again. */
  readonly watch: OwnerWatch
  /**
   * A store whose requests continue for some time after `halt`. A node that is stopped during its claim can then close
   * the generation, so that the next instance need not wait for a takeover.
   */
  readonly claimStore: ObjectStore
}

export interface ColdStartParts {
  readonly env: Env
  /** Its requests end when `halt` aborts. */
  readonly store: ObjectStore
  readonly options: Claimant & { readonly id: NodeId; readonly restoreFromBackup: boolean }
  /** Absent unless the node begins alone. */
  readonly alone?: LoneStart | undefined
  readonly pace: BackupPace
  /** Milliseconds since 1970. */
  readonly wallTime: () => number
  readonly warn: Warn
  /** Called with the reason why the node does not serve yet. */
  readonly waits: (reason: string) => void
  /** Null while the node restarts, and before the cluster is created. */
  readonly runtime: () => NodeRuntime | null
  /** Ends this run and begins the next one. */
  readonly restart: (runtime: NodeRuntime) => void
  /** Aborts when the node stops. */
  readonly halt: AbortSignal
}

const progressLineMs = 10_000

/** Gives a new cluster its first log and state, as its continuous backup requires. */
export class ColdStart {
  /**
   * True if many instances in a row have ended before they completed a full backup. This instance then becomes ready
   * only after its own, which keeps later restores short. That applies to one start in `generationsPerFullBackup`,
   * because a platform that kills instances which start slowly would otherwise never get a ready one.
   */
  isFullBackupOverdue = false
  /** The index of the full backup that this node has restored; null for none, or if the next one is overdue. */
  restoredStateIndex: number | null = null
  readonly #parts: ColdStartParts
  /** Set while this node restarts to restore the backup itself, because no leader of this cluster has sent the data. */
  #beginsAgain: BootstrappedCluster | null = null

  constructor(parts: ColdStartParts) {
    this.#parts = parts
  }

  /**
   * Returns the hooks that the next run calls while it opens the data directory `disk`. `hasServed` is true if this
   * process has had a run before, in which case the directory cannot be a leftover of an earlier process.
   */
  runParts(disk: StateDisk, hasServed: boolean): Pick<NodeRuntimeParts, 'beginLog' | 'beginsAgain' | 'isObsolete'> {
    const parts = this.#parts
    const doubt = 'the data directory is unchanged, and the node cannot tell whether the backup replaces it'
    const isObsolete = (cluster: string, term: Term): Promise<boolean> =>
      retried(parts, () => isReplacedByBackup(parts, disk.directory, cluster, term), doubt)
    return {
      beginLog: (cluster, level) => this.#beginLog(cluster, disk, level),
      beginsAgain: this.#beginsAgain,
      ...(parts.alone !== undefined && !hasServed && { isObsolete })
    }
  }

  /**
   * Starts a task that makes this node restore the backup if the restoring founder is lost before it sends the data.
   */
  start(): void {
    this.#watchForLeader().catch((error: Error) => {
      if (!this.#parts.halt.aborted) this.#parts.runtime()?.node.fail(error)
    })
  }

  async #beginLog(cluster: BootstrappedCluster, disk: StateDisk, level: Level): Promise<ChainedLogId | null> {
    const parts = this.#parts
    const { store, env, pace, options, alone, halt, warn } = parts
    if (alone === undefined) {
      const watch = new OwnerWatch(store, env, pace, { claimant: options })
      return this.#fill(await retried(parts, () => findOwnGeneration(parts, watch, cluster)), cluster, disk, level)
    }
    const claimed = await retried(parts, () => claimAlone(parts, alone, cluster))
    try {
      halt.throwIfAborted()
      return await this.#fill(claimed, cluster, disk, level)
    } catch (error) {
      await closeUnused(alone.claimStore, claimed, options).catch((cause: unknown) =>
        warn(`the backup was not closed, so the next instance waits for a takeover: ${errorText(cause)}`)
      )
      throw error
    }
  }

  /**
   * Writes the first state and log of this member. Returns the end of that log, or null if the cluster begins empty.
   */
  async #fill(
    { parent, revision }: Generation,
    cluster: BootstrappedCluster,
    disk: StateDisk,
    level: Level
  ): Promise<ChainedLogId | null> {
    const parts = this.#parts
    const { store, options, warn } = parts
    if (parent === null) {
      if (options.restoreFromBackup) warn(`${store.url} has no backup, so the new cluster begins empty`, routine)
      return null
    }
    const choice = { ...parts, store: withRetriedReads(parts) }
    const rank = cluster.membership.members.findIndex(({ id }) => id === options.id)
    const restorer = this.#beginsAgain === null ? await awaitRestorer(choice, cluster.clusterId, rank) : null
    // If the restorer is this node, it was interrupted before it had stored the cluster id, and must restore again.
    if (restorer !== null && restorer !== options.id) {
      warn(`${restorer} has restored the backup, and this node receives the data from the leader`, routine)
      return emptyMember(disk, level, { ...cluster, ...markOf(options) })
    }
    const tail = await withRestoreMarks(choice, { cluster: cluster.clusterId, node: options.id }, reached =>
      retried(parts, async () => {
        const plan = await planBranch(store, [], parent)
        this.isFullBackupOverdue = stagesOf(plan).length % generationsPerFullBackup === 0
        this.restoredStateIndex = this.isFullBackupOverdue ? null : plan.state.index
        return restore(parts, plan, { cluster, disk, level, revision, reached })
      })
    )
    this.#beginsAgain = null
    return tail
  }

  async #watchForLeader(): Promise<void> {
    const { env, store, pace, halt, runtime, restart, alone } = this.#parts
    // An ephemeral cluster adds a generation at each start from zero. There may be thousands, so read only the newest.
    const read = alone === undefined ? readLineage : readLineageEnd
    for (let intervals = 0; ; ) {
      await sleep(env, pace.headMs, halt)
      const run = runtime()
      intervals = run !== null && isStranded(run) ? intervals + 1 : 0
      if (run === null || intervals <= silentIntervals) continue
      intervals = 0
      // An error needs no report here, because the uploader already reports a store that does not answer.
      const lineage = await read(store).catch(() => [])
      const cluster = runtime() === run && isStranded(run) ? clusterToRestore(lineage, run) : null
      if (cluster === null) continue
      this.#beginsAgain = cluster
      restart(run)
    }
  }
}

/**
 * Returns the cluster if this node may replace its data by a restore, and otherwise null. It must be a founder of a
 * restored cluster, and its log must not reach beyond the restored point, because later records would be lost.
 */
function clusterToRestore(lineage: Lineage, { node, metadataStore }: NodeRuntime): BootstrappedCluster | null {
  const { self, last } = node.raft.status
  const own = lineage.find(({ cluster }) => cluster === metadataStore.metadata.clusterId)
  if (own?.founders === undefined || own.parent === null || last.index > own.parent.index) return null
  const membership = readMembership(Buffer.from(own.founders, 'base64'))
  return membership.voters.includes(self) ? { clusterId: own.cluster, membership } : null
}

/** Retries `attempt` with growing pauses, except after an error that only the operator or the supervisor can handle. */
export async function retried<T>(
  parts: ColdStartParts,
  attempt: () => Promise<T>,
  consequence = 'the new cluster waits for its backup'
): Promise<T> {
  const { env, pace, halt } = parts
  for (let faults = 1; ; faults++) {
    halt.throwIfAborted()
    try {
      return await attempt()
    } catch (error) {
      halt.throwIfAborted()
      const isOwnDiskFull = error instanceof StrettoError && isDiskFull(error)
      if ([UsageError, AssertionError, BackupTakenError].some(kind => error instanceof kind) || isOwnDiskFull)
        throw error
      report(parts, `${consequence}: ${errorText(error)}`)
    }
    await sleep(env, pauseAfterFaults(pace, faults), halt)
  }
}

function report({ warn, waits }: ColdStartParts, text: string): void {
  warn(text, routine)
  waits(text)
}

/**
 * Claims the next generation for an ephemeral node. The node never reuses a claim that it made before an interruption,
 * because it may not have verified that the previous owner stayed inactive (`take-backup.ts`).
 */
async function claimAlone(
  { options, wallTime, warn }: ColdStartParts,
  { watch, claimStore: store }: LoneStart,
  { clusterId: cluster, membership }: BootstrappedCluster
): Promise<Generation> {
  if (!options.restoreFromBackup) {
    const lineage = await readLineage(store)
    if (lineage.some(each => each.cluster !== cluster)) throw await foreignBackupError(store, lineage, lineage.at(-1)!)
  }
  const founders = Buffer.from(writeMembership(membership)).toString('base64')
  const record = { cluster, founders, time: wallTime(), ...markOf(options) }
  const generation = await takeBackup({ store, watch, secrets: options, ...record })
  if (generation !== null) return generation
  warn(`another cluster has claimed ${store.url} first, so this node looks for that cluster`, routine)
  throw new BackupTakenError()
}

/** Claims a generation for the cluster, unless one of its members has done so. */
async function findOwnGeneration(
  parts: ColdStartParts,
  watch: OwnerWatch,
  { clusterId: cluster, membership }: BootstrappedCluster
): Promise<Generation> {
  const { store, options, wallTime } = parts
  const secrets = fingerprintsOf(options, cluster)
  const mark = markOf(options)
  for (;;) {
    const lineage = await readLineage(store)
    const own = lineage.find(generation => generation.cluster === cluster)
    if (own?.record === 'missing') throw new Error(`${store.url} has lost the record of what this cluster began with`)
    if (own !== undefined) return own
    const owner = lineage.at(-1)
    if (owner === undefined) {
      await claimGeneration(store, 1, { cluster, parent: null, revision: 0, time: wallTime(), ...mark }, secrets)
      continue
    }
    if (!options.restoreFromBackup) throw await foreignBackupError(store, lineage, owner)
    if (!(await awaitOwnerStopped(parts, watch, owner))) continue
    const { generation, index } = await planNewest(store, lineage, owner)
    if (generation.number !== owner.number)
      parts.warn(
        `cluster ${owner.cluster} was lost before its first full backup, so only what it began with can be restored`
      )
    const parent = { cluster: generation.cluster, generation: generation.number, index }
    const revision = (await highestRevision(store, lineage)) + revisionStep
    // Planning takes time, in which the owner may have returned.
    if (!(await watch.isUnchanged(owner))) continue
    const founders = Buffer.from(writeMembership(membership)).toString('base64')
    const record = { cluster, parent, revision, time: wallTime(), founders, machineVersion: watch.neededVersion }
    await claimGeneration(store, owner.number + 1, { ...record, ...mark }, secrets)
  }
}

async function foreignBackupError(store: ObjectStore, lineage: Lineage, owner: Generation): Promise<UsageError> {
  const end = (await listGeneration(store, lineage, owner)).ranges.at(-1)
  const time = end === undefined ? '' : ` of ${formatMoment(end.to)}`
  const found = `${store.url} contains a backup${time} of cluster ${owner.cluster}`
  return usageError`${found}: add --restore-from-backup to begin with it, or choose another --backup-to`
}

/** Resolves with true when the owner has stopped, or with false if a newer generation appears first. */
async function awaitOwnerStopped(parts: ColdStartParts, watch: OwnerWatch, owner: Generation): Promise<boolean> {
  const { store, env, pace, halt } = parts
  for (;;) {
    const state = await watch.observe(owner)
    if (state === 'stopped') return true
    const whose = `cluster ${owner.cluster}`
    if (state === 'foreign') report(parts, watch.refusal!)
    else if (state === 'running')
      report(parts, `${whose} still writes into ${store.url}: stop it, or choose another location for this one`)
    else report(parts, `the new cluster makes sure that ${whose} no longer writes into ${store.url}`)
    await sleep(env, shortWaits(pace).ownerPollMs, halt)
    if ((await readGeneration(store, owner.number + 1)) !== null) return false
  }
}

interface NewMember {
  readonly cluster: BootstrappedCluster
  readonly disk: StateDisk
  readonly level: Level
  readonly revision: number
  /** Called with the percentage that has been read. */
  readonly reached: (percent: number) => void
}

async function restore(parts: ColdStartParts, plan: RestorePlan, member: NewMember): Promise<ChainedLogId> {
  const { store, env, warn, waits } = parts
  const text = `the new cluster is restored from the backup of cluster ${plan.generation.cluster} in ${store.url}`
  report(parts, text)
  let loggedAt = env.now()
  const progress = (share: number): void => {
    const percent = Math.floor(share * 100)
    const line = `${text}: ${percent} % read`
    member.reached(percent)
    waits(line)
    if (env.now() - loggedAt < progressLineMs) return
    loggedAt = env.now()
    warn(line, routine)
  }
  // An ephemeral cluster may have no instance for most of the day. The restore adds that time to the clock of the
  // cluster, so that keys with a ttl still expire when they are due.
  const wallTime = parts.alone && parts.wallTime
  const { tail, moment } = await restoreMember(withRetriedReads(parts), plan, { ...member, progress, wallTime })
  const revision = moment.revision === 0 ? '' : `, revision ${moment.revision}`
  warn(`restored the data of ${formatMoment(moment.time)}${revision}`, routine)
  return tail
}

/** Retries each failed `get`, so that a short outage of the store does not restart a long restore. */
function withRetriedReads(parts: ColdStartParts): ObjectStore {
  const { store } = parts
  return { ...forwardingStore(store.url, call => call(store)), get: name => retried(parts, () => store.get(name)) }
}
