// Mistakes that must not harm a continuous backup, and the legitimate uses that look like them.
import { readBackupHead, readLineage, writeBackupHead } from '../../../../lib/backup/objects/lineage.ts'
import { intervals } from '../../../../lib/backup/pace.ts'
import { listRestorableRanges } from '../../../../lib/backup/restore/restorable-ranges.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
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

/** The directory of an idle node is copied and started elsewhere. Later the original is down for a long time. */
export async function copyDirectory(history: BackupHistory): Promise<void> {
  const { current, random, shared } = history
  if (current.nodes.length > 1) return
  const { faultChance } = shared.bucket
  // An original that cannot write its head looks stopped.
  shared.bucket.faultChance = 0
  history.isWriting = false
  await history.pass(15_000)
  await history.awaitRestorable()
  const copy = history.create([cloneNode(history)])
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

/** A node is killed and continues at another address, while its last heads may still be on their way. */
export async function moveNode(history: BackupHistory, lateHeads = history.random.below(3)): Promise<void> {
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
  await history.awaitRestorable()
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
