// What happens to a cluster with a continuous backup: losses, restores, recoveries, and faults of its bucket.

import { readBackupHead, readLineage } from '../../../../lib/backup/objects/lineage.ts'
import { listRestorableRanges } from '../../../../lib/backup/restore/restorable-ranges.ts'
import { prepareRestore } from '../../../../lib/backup/restore/restore-cluster.ts'
import { toPromise } from '../../../../lib/base/process/to-promise.ts'
import { Random } from '../../../../lib/base/random.ts'
import { fillMember, type InitialContent } from '../../../../lib/offline/new-cluster.ts'
import { piecesOf } from '../../../../lib/offline/replay-log.ts'
import type { StateDisk } from '../../../../lib/offline/state-directory.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import type { SnapshotSource } from '../../../../lib/storage/snapshot.ts'
import type { BackedUpCluster } from './backed-up-cluster.ts'
import { type BackedUpNode, newDisk } from './backed-up-node.ts'
import { BackupHistory, type HistoryOptions, invariant } from './backup-history.ts'
import { allForgeries, changeKey, type Forgery, startAfterForgery, startWithWrongKey } from './key-episodes.ts'
import { copyDirectory, moveNode, setWrongClock } from './mistake-episodes.ts'

export type Episode = keyof typeof episodes

/** Resolves with false if the run cannot go on, because no backup is left. */
type Play = (history: BackupHistory) => Promise<unknown>

const episodes = {
  /** All disks are lost. Nodes of the next cluster crash while it starts. */
  async loss(history) {
    history.lose()
    return await restoreByItself(history, { crashes: history.random.below(3) })
  },

  /** The restored cluster is lost after it has claimed the backup, before or while it restores. */
  async secondLoss(history) {
    const { bucket } = history.shared
    const owners = (): number => [...bucket.objects.keys()].filter(name => name.startsWith('owner/')).length
    history.lose()
    const [before, second] = [owners(), history.create(history.options.nodes)]
    await history.pass(10_000, () => owners() > before)
    await history.pass(history.random.below(300))
    history.lose(second)
    return await restoreByItself(history)
  },

  /** The other nodes are down while one restores. */
  async interruptedRestore(history) {
    history.lose()
    const next = history.create(3)
    const [first, ...others] = next.nodes
    await history.pass(10_000, () => others.every(({ waitReason }) => waitReason !== ''))
    for (const node of others) node.crash()
    await history.pass(10_000, () => first!.runtime !== null)
    next.start()
    return await restoreByItself(history, { next })
  },

  /** Without faults, one node reads the backup and the others receive its snapshot. */
  async restoreByOneNode(history) {
    const { bucket } = history.shared
    const { faultChance } = bucket
    await history.awaitRestorable()
    history.lose()
    bucket.faultChance = 0
    const next = history.create(3)
    const goesOn = await restoreByItself(history, { next })
    const restores = next.nodes.map(node => node.restores)
    check(
      history.current !== next || restores.join() === '1,0,0',
      invariant,
      () => `the nodes have restored ${restores.join(', ')} times`
    )
    bucket.faultChance = faultChance
    return goesOn
  },

  lossOfTheRestoringNode: history => loseRestoringNode(history, node => node.waitReason.includes('is restored from')),
  lossBeforeTheSnapshot: history =>
    loseRestoringNode(history, (_, others) => others.every(({ runtime }) => runtime !== null)),
  lossAfterTheSnapshot: history =>
    loseRestoringNode(history, (_, others) => others.some(({ runtime }) => (runtime?.log.tail.index ?? 0) > 0)),

  /** An object is lost too. The next cluster has everything nevertheless, or waits for the operator. */
  async lossOfAnObject(history) {
    const { reader, random, current, shared } = history
    await history.awaitRestorable()
    history.lose()
    await history.pass(1_000)
    // A request that arrives twice may have brought an older head back, which cannot reveal the loss
    // of the newest object.
    const head = await readBackupHead(reader, (await readLineage(reader)).at(-1)!)
    const names = [...shared.bucket.objects.keys()]
    const name = names[names.length - 1 - random.below(random.chance(0.7) ? Math.min(5, names.length) : names.length)]!
    const isLost = head!.promised >= current.reported!.index
    if (isLost) shared.bucket.objects.delete(name)
    shared.log(`${name} is lost: ${isLost}`)
    return await restoreByItself(history, { mayLack: true })
  },

  /** All disks are lost while a full backup is being uploaded. */
  async lossDuringFullBackup(history) {
    const { objects } = history.shared.bucket
    await history.awaitRestorable()
    const known = new Set(objects.keys())
    const isUploading = (): boolean => [...objects.keys()].some(name => name.endsWith('/000000') && !known.has(name))
    await history.until('a full backup begins', isUploading)
    // The request for the next part never arrives.
    history.shared.bucket.isAway = true
    history.lose()
    await history.pass(1_000)
    history.shared.bucket.isAway = false
    return await restoreByItself(history)
  },

  /** The next cluster starts while every listing breaks off, after old generations may have been removed. */
  async cutListings(history) {
    const { bucket, keepMs, pace } = history.shared
    await history.pass(keepMs > 10_000 ? 0 : keepMs + 2 * pace.retentionMs)
    history.lose()
    bucket.cutsListings = true
    const next = history.create(history.options.nodes)
    await history.pass(3_000)
    bucket.cutsListings = false
    return await restoreByItself(history, { next })
  },

  stopOfAll: history => stopInOrder(history, 'at once'),
  stopLeaderFirst: history => stopInOrder(history, 'leader first'),
  stopLeaderLast: history => stopInOrder(history, 'leader last'),

  restart: restartLeader,

  /** The cluster is idle after a full backup, so that the first record after it is that of a new term. */
  async electionAfterFullBackup(history) {
    history.isWriting = false
    await history.pass(500)
    // Without its full backups the leader makes a new one, of everything.
    await removeAndHeal(history, name => name.includes('/state/') && name.startsWith(history.current.id))
    await restartLeader(history)
    history.lose()
    return await restoreByItself(history)
  },

  /** The bucket is away until the log may no longer have the next records. */
  async outage(history) {
    const { bucket } = history.shared
    bucket.isAway = true
    await history.pass(1_000 + history.random.below(7_000))
    bucket.isAway = false
    if (history.random.chance(0.7)) await history.awaitRestorable()
  },

  /** Somebody removes all objects, or some, while the cluster runs. */
  async emptiedBucket(history) {
    const share = history.random.chance(0.5) ? 1 : 0.2
    await removeAndHeal(history, () => history.random.chance(share))
  },

  /** The same while nothing is written, so that only the regular check can notice it. */
  async emptiedBucketOfIdleCluster(history) {
    history.isWriting = false
    await history.pass(1_500)
    await removeAndHeal(history, () => true)
    history.lose()
    return await restoreByItself(history)
  },

  /** The bucket is full, and only the removal of old objects makes room. */
  async fullBucket(history) {
    const { bucket, keepMs } = history.shared
    if (keepMs > 10_000) return
    const fullBackups = (): string[] => [...bucket.objects.keys()].filter(name => name.endsWith('-end'))
    await history.awaitRestorable()
    const old = fullBackups()
    await history.until('another full backup is complete', () => fullBackups().some(name => !old.includes(name)))
    bucket.bytesMax = 0
    await history.until('old objects are removed from a full bucket', () =>
      old.every(name => !bucket.objects.has(name))
    )
    bucket.bytesMax = Number.POSITIVE_INFINITY
    await history.awaitRestorable()
  },

  /** A second cluster starts with the same options. It waits, and the first one keeps its backup. */
  async staging(history) {
    await history.awaitRestorable()
    history.isWriting = history.random.chance(0.5)
    const staging = history.create(1)
    await history.pass(6_000)
    const owner = (await readLineage(history.reader)).at(-1)!
    check(
      owner.cluster === history.current.id,
      invariant,
      () => 'a second cluster has taken the backup from a running one'
    )
    history.lose(staging)
    history.isWriting = true
  },

  /** The same with a cluster that an operator has restored for a trial. */
  async trialRestore(history) {
    await history.awaitRestorable()
    const trial = history.create(1, disk => async (cluster, level) => {
      const content = await prepareRestore(history.frozenReader(disk.state('').env), {}, disk, () => {})
      return (await fillMember(disk, level, cluster, content)).tail
    })
    await history.until('the trial is refused', () => trial.leader?.uploader!.status.refused === true)
    history.lose(trial)
  },

  copiedDirectory: copyDirectory,
  move: moveNode,
  wrongClock: setWrongClock,

  /** The majority is lost, and the operator creates a cluster from the state of a survivor. */
  async recovery(history) {
    const { current, random } = history
    await history.awaitRestorable()
    await history.pass(random.below(1_000))
    const { runtime } = current.nodes[random.below(current.nodes.length)]!
    if (runtime === null) return
    const pieces: Uint8Array[] = []
    const index = await history.finish(
      toPromise<SnapshotSource | null>(done => runtime.replicatedMachine.snapshot(done, runtime.node.applied)).then(
        async source => {
          for await (const piece of piecesOf(source!)) pieces.push(piece)
          source!.close()
          return source!.last.index
        }
      )
    )
    history.lose()
    async function* snapshot(): AsyncGenerator<Uint8Array> {
      yield* pieces
    }
    const origin = { cluster: current.id, index, replaces: [current.id] }
    await startByHand(history, () => Promise.resolve({ snapshot: snapshot(), origin }))
  },

  /** The operator goes back to an earlier moment, perhaps of an earlier cluster. */
  async restoreOfAMoment(history) {
    await history.awaitRestorable()
    history.lose()
    await history.pass(1_000)
    const ranges = await listRestorableRanges(history.reader, await readLineage(history.reader))
    await restoreByHand(history, ranges[history.random.below(ranges.length)]!.to)
  },

  /** The operator goes back to the oldest cluster, whose revisions are below those of all later ones. */
  async restoreOfTheOldestCluster(history) {
    await history.awaitRestorable()
    history.lose()
    await history.pass(1_000)
    const [oldest] = await listRestorableRanges(history.reader, await readLineage(history.reader))
    await restoreByHand(history, oldest!.to)
  },

  /** A sole node continues from an earlier snapshot of its disk. */
  async diskSnapshot(history) {
    const { current, shared, random } = history
    const [node] = current.nodes
    if (current.nodes.length > 1) return
    await history.awaitRestorable()
    const snapshot = newDisk(shared, `snapshot ${shared.world.now}`)
    snapshot.copyFrom(node!.disk)
    await history.pass(1_000 + random.below(2_000))
    await history.awaitRestorable()
    history.lose()
    node!.disk.copyFrom(snapshot)
    // Without its bucket the node gets ahead of the backup, so that only the chain values differ.
    shared.bucket.isAway = random.chance(0.5)
    const fork = history.create([node!])
    await history.admit(fork, true)
    await history.pass(5_000, () => !shared.bucket.isAway || node!.runtime!.node.applied > current.reported!.index + 10)
    shared.bucket.isAway = false
    await history.awaitRestorable()
    history.momentsFrom = shared.wallTime()
    history.lose()
    return await restoreByItself(history)
  },

  /** The backup gets its first key, or another one. All disks may be lost in the middle of a deploy. */
  changeOfKey: history =>
    changeKey(history, () => {
      history.lose()
      return restoreByItself(history)
    }),

  async wrongKey(history) {
    await startWithWrongKey(history)
    return await restoreByItself(history)
  },

  alteredObject: history => forge(history, allForgeries[history.random.below(allForgeries.length)]!),
  plainHead: history => forge(history, 'plainHead')
} satisfies Record<string, Play>

/** The next cluster has everything, or it waits until the forgery is undone. */
async function forge(history: BackupHistory, forgery: Forgery): Promise<boolean> {
  if (history.shared.keys.includes(null)) return true
  const next = await startAfterForgery(history, forgery)
  if (next === null) return await restoreByItself(history)
  await history.admit(next)
  return true
}

/** All nodes stop in order, right after a write. Nothing is lost. */
async function stopInOrder(
  history: BackupHistory,
  order: 'at once' | 'leader first' | 'leader last'
): Promise<boolean> {
  const { current, random, shared } = history
  const { faultChance } = shared.bucket
  await history.until('the cluster owns the backup', () => current.reported !== null || !current.isManual)
  shared.bucket.faultChance = 0
  await history.pass(random.below(400))
  history.isWriting = false
  const { leader } = current
  const followers = current.nodes.filter(node => node !== leader)
  const leaders = leader === null ? [] : [leader]
  current.write(1)
  await history.pass(10)
  if (order === 'leader first') leader?.runtime!.node.transferLeadership(null)
  const groups = {
    'at once': [current.nodes],
    'leader first': [leaders, followers],
    'leader last': [followers, leaders]
  }
  for (const [at, group] of groups[order].entries()) {
    // A leader that is left alone steps down meanwhile.
    await history.pass(at * 1_500)
    await history.finish(Promise.all(group.map(node => node.stop())))
  }
  history.lose()
  for (const { names } of current.acknowledged) for (const name of names) history.required.add(name)
  shared.bucket.faultChance = faultChance
  return await restoreByItself(history)
}

/** The node that restores loses its disk when `isDue`. The other two elect a leader that has all data. */
async function loseRestoringNode(
  history: BackupHistory,
  isDue: (restoring: BackedUpNode, others: readonly BackedUpNode[]) => boolean
): Promise<boolean> {
  const { random } = history
  await history.awaitRestorable()
  history.lose()
  const next = history.create(3)
  const [first, ...others] = next.nodes
  await history.until('the restore reaches its step', () => isDue(first!, others))
  await history.pass(random.chance(0.8) ? 0 : random.below(300))
  first!.loseDisk()
  if (random.chance(0.3)) {
    const other = others[random.below(others.length)]!
    await history.pass(random.below(5_000))
    other.crash()
    other.start()
  }
  await history.until('the other nodes elect a leader', () => next.leader !== null)
  next.nodes = others
  await history.admit(next)
  history.lose()
  return await restoreByItself(history)
}

/** The leader crashes and returns, so that cluster time stands still for a while. */
async function restartLeader(history: BackupHistory): Promise<void> {
  const node = history.current.leader ?? history.current.nodes[0]!
  node.crash()
  await history.pass(history.random.below(2_000))
  node.start()
  await history.awaitRestorable()
}

interface RestoreTerms {
  /** A cluster that is starting already. */
  readonly next?: BackedUpCluster
  readonly crashes?: number
  /** An object was lost, so the cluster may wait for the operator. */
  readonly mayLack?: boolean
}

async function restoreByItself(history: BackupHistory, terms: RestoreTerms = {}): Promise<boolean> {
  const { random, reader, current } = history
  const { next = history.create(history.options.nodes), crashes = 0, mayLack = false } = terms
  for (let crash = 0; crash < crashes; crash++) {
    const node = next.nodes[random.below(next.nodes.length)]!
    const begins = random.chance(0.7) ? 'is restored from' : 'makes sure'
    await history.pass(4_000, () => node.waitReason.includes(begins))
    await history.pass(random.below(200))
    node.crash()
    await history.pass(random.below(1_000))
    node.start()
  }
  const isRefused = (): boolean => next.nodes.some(({ waitReason }) => waitReason.includes('is incomplete'))
  await history.until('the new cluster serves, or says why not', () => next.isReady || isRefused())
  if (!isRefused()) {
    await history.admit(next)
    return true
  }
  history.lose(next)
  await history.pass(1_000)
  const ranges = await listRestorableRanges(reader, await readLineage(reader))
  // Without a lost object, only a gap after everything that was reported can be the reason.
  const hasAll = current.reported === null || (ranges.at(-1)?.lastIndex ?? 0) >= current.reported.index
  check(
    mayLack || hasAll,
    invariant,
    () => `the backup has lost what was restorable: ${next.nodes[0]!.warnings.at(-1)}`
  )
  if (ranges.length > 0) await restoreByHand(history, ranges.at(-1)!.to)
  return ranges.length > 0
}

function restoreByHand(history: BackupHistory, time: number): Promise<void> {
  return startByHand(history, disk => prepareRestore(history.reader, { time }, disk, () => {}))
}

/** The new cluster continues the backup. */
async function startByHand(
  history: BackupHistory,
  prepare: (disk: StateDisk) => Promise<InitialContent>
): Promise<void> {
  const next = history.create(
    1,
    disk => async (cluster, level) => (await fillMember(disk, level, cluster, await prepare(disk))).tail
  )
  await history.admit(next, true)
  if (history.random.chance(0.8)) await history.awaitRestorable()
}

/** The leader notices the loss, and makes everything restorable again. */
async function removeAndHeal(history: BackupHistory, isRemoved: (name: string) => boolean): Promise<void> {
  const { bucket, pace } = history.shared
  await history.awaitRestorable()
  for (const name of bucket.objects.keys()) if (isRemoved(name)) bucket.objects.delete(name)
  await history.pass(2 * pace.checkMs)
  await history.awaitRestorable()
}

const allEpisodes = Object.keys(episodes) as readonly Episode[]
const keyEpisodes: readonly Episode[] = ['changeOfKey', 'wrongKey', 'alteredObject', 'alteredObject']

/** @throws Violation */
export async function playEpisodes(history: BackupHistory, names: readonly Episode[]): Promise<void> {
  const { random, shared } = history
  await history.admit(history.create(history.options.nodes))
  await history.awaitRestorable()
  for (const name of [...names, 'loss'] as const) {
    await history.pass(random.below(3_000))
    shared.log(`episode: ${name}`)
    const play: Play = episodes[name]
    if ((await play(history)) === false) return
    history.isWriting = true
    for (let count = 0; count < 3; count++) await history.checkMoment()
  }
}

/** The options and episodes of a seed. */
export function drawHistory(
  seed: number,
  isAboutKeys = false
): { readonly history: BackupHistory; readonly names: readonly Episode[] } {
  const random = new Random(seed, 'episodes')
  const options: HistoryOptions = {
    machine: random.chance(0.7) ? 'key-value' : 'application',
    nodes: random.chance(0.5) ? 1 : 3,
    keepMs: random.chance(0.5) ? 4_000 : 3_600_000,
    faultChance: random.chance(0.2) ? 0 : 0.1
  }
  const choices = [isAboutKeys ? keyEpisodes : allEpisodes, allEpisodes, isAboutKeys ? keyEpisodes : allEpisodes]
  const names = choices.map(each => each[random.below(each.length)]!)
  return {
    history: new BackupHistory(seed, { ...options, isEncrypted: random.chance(isAboutKeys ? 0.8 : 0.5) }),
    names
  }
}
