// Mistakes that must not harm a continuous backup, and the legitimate uses that look like them.
import { readBackupHead, readLineage, writeBackupHead } from '../../../../lib/backup/objects/lineage.ts'
import { intervals } from '../../../../lib/backup/pace.ts'
import { listRestorableRanges } from '../../../../lib/backup/restore/restorable-ranges.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import type { BackedUpCluster } from './backed-up-cluster.ts'
import { BackedUpNode } from './backed-up-node.ts'
import { type BackupHistory, invariant } from './backup-history.ts'

/** Returns a node at a new address, with a copy of the disk of the current cluster's only node. */
export function cloneNode({ shared, current }: BackupHistory): BackedUpNode {
  const { parts, disk } = current.nodes[0]!
  const address = `127.1.0.1:${1_024 + Math.floor(shared.world.now / 100)}`
  const clone = new BackedUpNode(shared, { ...parts, host: `at-${address}`, cluster: new Map([[parts.id, address]]) })
  clone.disk.copyFrom(disk)
  return clone
}

export function waitMarksOf({ disk }: BackedUpNode): string[] {
  return [...disk.names].filter(name => name.startsWith('wait-'))
}

/** Whether the head names the address of this node. */
export async function hasWrittenHead({ reader }: BackupHistory, { parts }: BackedUpNode): Promise<boolean> {
  const head = await readBackupHead(reader, (await readLineage(reader)).at(-1)!)
  return head!.addresses!.includes(parts.cluster.get(parts.id)!)
}

/** Runs a cluster's only node for less than the silence that it waits for, and then kills or stops it. */
async function runBriefly(history: BackupHistory, cluster: BackedUpCluster): Promise<void> {
  const { random, shared } = history
  const node = cluster.nodes[0]!
  const hasLooked = (): boolean => node.uploader!.status.problem !== null || node.uploader!.status.restorableIndex > 0
  node.start()
  await history.until('the node has looked at the backup', hasLooked)
  await history.pass(random.below(random.chance(0.5) ? 100 : 2 * shared.pace.headMs))
  if (random.chance(0.5)) cluster.crash()
  else await history.finish(node.stop())
}

/** A copy restarts often beside its original. Between two runs, its clock may jump and the bucket may be away. */
async function restartCopy(history: BackupHistory, copy: BackedUpCluster, restarts: number): Promise<void> {
  const { random, shared } = history
  const { bucket, pace } = shared
  const node = copy.nodes[0]!
  for (let run = 0; run < restarts; run++) {
    await runBriefly(history, copy)
    // Each fault may count for one interval, so the original gets the time for a heartbeat between two of them.
    const fault = run % 2 === 0 ? random.below(3) : -1
    if (fault === 0) node.clockErrorMs += (random.chance(0.7) ? 1 : -1) * 10 ** (4 + random.below(4))
    bucket.isAway = fault === 1
    await history.pass([0, 4 * pace.headMs, random.below(pace.headMs)][fault] ?? 2 * pace.headMs)
    bucket.isAway = false
    check(!(await hasWrittenHead(history, node)), invariant, () => 'a copy that restarts has taken the backup')
    check(waitMarksOf(node).length <= 2, invariant, () => 'old marks pile up')
  }
  copy.start()
}

/** The directory of an idle node is copied and started elsewhere. Later the original is down for a long time. */
export async function copyDirectory(history: BackupHistory, restarts = history.random.below(8)): Promise<void> {
  const { current, random, shared } = history
  if (current.nodes.length > 1) return
  const { faultChance } = shared.bucket
  // An original that cannot write its head looks stopped.
  shared.bucket.faultChance = 0
  history.isWriting = false
  await history.pass(15_000)
  await history.awaitRestorable()
  const copy = history.create([cloneNode(history)])
  await restartCopy(history, copy, restarts)
  await history.until('the copy is refused', () => copy.leader?.uploader!.status.refused === true)
  copy.write(1)
  if (random.chance(0.5)) current.crash()
  else await history.finish(current.nodes[0]!.stop())
  await history.pass(2 * intervals.silenceOnceSeen * shared.pace.headMs)
  check(copy.leader!.uploader!.status.refused, invariant, () => 'a copy has taken the backup of its original')
  await history.finish(copy.nodes[0]!.stop())
  history.lose(copy)
  shared.bucket.faultChance = faultChance
  current.start()
  await history.awaitRestorable()
}

/**
 * A node that has moved runs only briefly, each time at a new address. Each run and its pause count for at least one
 * interval, so the wait ends after as many runs as the silence has intervals. The last may be killed before its head.
 */
async function restartUntilBackedUp(history: BackupHistory, silence: number): Promise<void> {
  const { current, random, shared } = history
  for (let run = 0; !(await hasWrittenHead(history, current.nodes[0]!)); run++) {
    check(run <= silence + 1, invariant, () => `${run} short runs after a move have not reached the backup`)
    current.crash()
    await history.pass(shared.pace.headMs + random.below(2_000))
    // The head of a run can still be on its way when that is killed.
    if (await hasWrittenHead(history, current.nodes[0]!)) break
    current.nodes = [cloneNode(history)]
    await runBriefly(history, current)
  }
  current.start()
}

/** A node is killed and continues at another address, while its last heads may still be on their way. */
export async function moveNode(
  history: BackupHistory,
  lateHeads = history.random.below(3),
  restartsOften = history.random.chance(0.7)
): Promise<void> {
  const { current, reader, shared } = history
  if (current.nodes.length > 1) return
  const { faultChance } = shared.bucket
  shared.bucket.faultChance = 0
  await history.pass(1_000)
  await history.awaitRestorable()
  current.crash()
  await history.pass(1_000)
  const owner = (await readLineage(reader)).at(-1)!
  const head = (await readBackupHead(reader, owner))!
  current.nodes = [cloneNode(history)]
  current.start()
  await history.until('the moved node waits', () => /not a copy/.test(current.leader?.uploader!.status.problem ?? ''))
  for (let nonce = 1; nonce <= lateHeads; nonce++) {
    await writeBackupHead(reader, owner, { ...head, nonce })
    await history.pass(shared.pace.headMs)
  }
  if (restartsOften)
    await restartUntilBackedUp(history, lateHeads === 0 ? intervals.silence : intervals.silenceOnceSeen)
  await history.awaitRestorable()
  check(waitMarksOf(current.nodes[0]!).length === 0, invariant, () => 'the mark of the wait has stayed')
  shared.bucket.faultChance = faultChance
}

/** The clock of the leader, one of three voters, is wrong by seconds or by years, and is then corrected. */
export async function setWrongClock(history: BackupHistory): Promise<void> {
  const { current, random, shared } = history
  if (current.nodes.length < 3) return
  await history.awaitRestorable()
  const node = current.leader!
  node.clockErrorMs = (random.chance(0.5) ? 1 : -1) * 10 ** (4 + random.below(8))
  await history.pass(random.below(6_000))
  const ranges = await listRestorableRanges(history.reader, await readLineage(history.reader))
  const isInFuture = ranges.some(({ to }) => to > shared.wallTime() + 1_000)
  check(!isInFuture, invariant, () => 'one wrong clock has dated the backup')
  node.clockErrorMs = 0
  await history.awaitRestorable()
}
