// A copy of a data directory leaves the backup of its original alone, and a node that has moved continues it.
import { t } from 'tap'
import { readBackupHead, readLineage, writeBackupHead } from '../../lib/backup/objects/lineage.ts'
import { BackupHistory } from '../helpers/sim/backups/backup-history.ts'
import { cloneNode, copyDirectory, moveNode } from '../helpers/sim/backups/mistake-episodes.ts'

async function idleNode(): Promise<BackupHistory> {
  const history = new BackupHistory(1, { machine: 'key-value', nodes: 1, keepMs: 3_600_000, faultChance: 0 })
  await history.admit(history.create(1))
  history.isWriting = false
  await history.pass(15_000)
  return history
}

t.test('a copy stays refused when its original stops', async t => {
  const history = await idleNode()
  await copyDirectory(history)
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
  for (const lateHeads of [0, 1, 2]) await moveNode(history, lateHeads)
  t.equal((await readLineage(history.reader)).length, 1)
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
