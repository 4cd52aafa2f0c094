// A copy of a data directory leaves the backup of its original alone, and a node that has moved continues it.
import { t } from 'tap'
import { setMark, waitMark } from '../../lib/backup/lease/directory-marks.ts'
import { readBackupHead, readLineage, writeBackupHead } from '../../lib/backup/objects/lineage.ts'
import { backupText } from '../../lib/node/status.ts'
import { freshSeeds } from '../helpers/seeds.ts'
import { BackupHistory } from '../helpers/sim/backups/backup-history.ts'
import {
  cloneNode,
  copyDirectory,
  hasWrittenHead,
  moveNode,
  waitMarksOf
} from '../helpers/sim/backups/mistake-episodes.ts'

async function idleNode(seed = 1): Promise<BackupHistory> {
  const history = new BackupHistory(seed, { machine: 'key-value', nodes: 1, keepMs: 3_600_000, faultChance: 0 })
  await history.admit(history.create(1))
  history.isWriting = false
  await history.pass(15_000)
  return history
}

t.test('a copy stays refused when its original stops', async t => {
  const history = await idleNode()
  await copyDirectory(history, 0)
  t.match(history.lines.join('\n'), /from other addresses while this node ran, so its cluster is a copy/)
})

t.test('a copy that has only just started does not use a restart of its original', async t => {
  const history = await idleNode()
  const copy = cloneNode(history)
  copy.start()
  await history.until('the copy waits', () => copy.uploader!.status.problem !== null)
  await history.finish(history.current.nodes[0]!.stop())
  const objects = new Map(history.shared.bucket.objects)
  await history.pass(5 * history.shared.pace.headMs)
  await history.finish(copy.stop())
  t.strictSame(new Map(history.shared.bucket.objects), objects)
})

t.test('a node that has moved continues its generation, also after delayed heads', async t => {
  const history = await idleNode()
  for (const lateHeads of [0, 1, 2]) await moveNode(history, lateHeads, false)
  t.equal((await readLineage(history.reader)).length, 1)
})

for (const seed of freshSeeds(8)) {
  t.test(`frequent restarts let a moved node continue the backup, and no copy, with seed ${seed}`, async t => {
    const history = await idleNode(seed)
    await t.resolves(copyDirectory(history, 12))
    history.isWriting = true
    for (const lateHeads of [0, 1]) await t.resolves(moveNode(history, lateHeads, true))
  })
}

t.test('a copy whose earlier run has seen another heartbeat outlasts a short outage of its original', async t => {
  const history = await idleNode()
  const { headMs } = history.shared.pace
  const copy = cloneNode(history)
  for (let run = 0; run < 5; run++) {
    copy.start()
    await history.until('the copy waits', () => waitMarksOf(copy).length > 0 && copy.uploader!.awaitsOwner)
    await history.pass(run === 0 ? 0 : headMs)
    copy.crash()
    await history.pass(headMs + 100)
    history.current.crash()
  }
  t.equal(await hasWrittenHead(history, copy), false)
})

t.test('a clock that is set back between two runs does not extend the wait', async t => {
  const history = await idleNode()
  history.current.crash()
  const moved = cloneNode(history)
  for (let run = 0; run < 2; run++) {
    moved.start()
    await history.until('the node waits', () => moved.uploader!.awaitsOwner)
    await history.pass(2 * history.shared.pace.headMs)
    moved.crash()
    moved.clockErrorMs = -3_600_000
  }
  t.equal(await hasWrittenHead(history, moved), true)
})

t.test('the status of a moved node says what it waits for', async t => {
  const history = await idleNode()
  history.current.crash()
  const moved = cloneNode(history)
  moved.start()
  t.equal(backupText(moved.uploader!.status), 'no upload is confirmed yet')
  await history.until('the node waits', () => moved.uploader!.awaitsOwner)
  t.match(backupText(moved.uploader!.status), /^\S+ was written from other addresses; .* waits until the heartbeat/)
})

t.test('a moved node that cannot store its mark continues the backup', async t => {
  const history = await idleNode()
  history.current.crash()
  const moved = cloneNode(history)
  moved.start()
  await history.until('the node runs', () => moved.runtime !== null)
  moved.runtime!.directory.create = (name, done) => done(name.startsWith('wait-') ? new Error('no space') : null)
  await history.until('the node uploads', () => moved.uploader!.status.restorableUpTo !== null)
  t.notMatch(moved.warnings.join('\n'), /no space/)
})

t.test('a follower removes its mark when the head names its address and its secret', async t => {
  const history = new BackupHistory(1, { machine: 'key-value', nodes: 3, keepMs: 3_600_000, faultChance: 0 })
  await history.admit(history.create(3))
  await history.awaitRestorable()
  const { current, reader, shared } = history
  const follower = current.nodes.find(node => node !== current.leader)!
  const owner = (await readLineage(reader)).at(-1)!
  const head = (await readBackupHead(reader, owner))!
  for (const node of current.nodes) if (node !== follower) node.crash()
  await history.pass(1_000)
  const marksAfter = async (change: object): Promise<number> => {
    await writeBackupHead(reader, owner, { ...head, ...change })
    await history.pass(shared.pace.headMs)
    await history.finish(setMark(follower.runtime!.directory, waitMark(current.id, { checksum: 1, leftMs: 2 }, 3)))
    await history.pass(2 * shared.pace.headMs)
    return waitMarksOf(follower).length
  }
  t.equal(await marksAfter({ addresses: ['former:7001'] }), 1)
  t.equal(await marksAfter({ secrets: ['former'] }), 1)
  t.equal(await marksAfter({}), 0)
})

t.test('a node with another secret waits for silence, unless the backup is closed', async t => {
  const history = await idleNode()
  const node = history.current.nodes[0]!
  const waitsWith = async (secret: number): Promise<boolean> => {
    node.peerSecret = Uint8Array.of(secret)
    node.start()
    await history.awaitRestorable()
    return node.warnings.splice(0).some(line => line.includes('with another peer secret'))
  }
  node.crash()
  t.equal(await waitsWith(1), false, 'the first secret')
  node.crash()
  t.equal(await waitsWith(2), true)
  await history.finish(node.stop())
  t.equal(await waitsWith(3), false)
})

t.test(
  'a copy is refused beside a release whose head names no addresses, and an upgraded node does not wait',
  async t => {
    const history = await idleNode()
    const { reader, current, shared } = history
    current.crash()
    await history.pass(1_000)
    const owner = (await readLineage(reader)).at(-1)!
    const head = { ...(await readBackupHead(reader, owner))!, addresses: undefined }
    const copy = cloneNode(history)
    copy.start()
    for (let nonce = 1; nonce <= 8; nonce++) {
      await writeBackupHead(reader, owner, { ...head, nonce })
      await history.pass(shared.pace.headMs)
    }
    t.match(copy.uploader!.status, { refused: true, problem: /so its cluster is a copy/ })
    await history.finish(copy.stop())
    current.start()
    await history.awaitRestorable()
    t.notMatch(current.nodes[0]!.warnings.join('\n'), /not a copy/)
  }
)
