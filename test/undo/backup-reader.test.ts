// Reads transactions from a continuous backup whose log has a gap.
import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import { t } from 'tap'
import { openBackupStore } from '../../lib/backup/open-backup-store.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { readBackupTransactions } from '../../lib/undo/writes/backup-reader.ts'
import type { PastTransaction } from '../../lib/undo/writes/past-transaction.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { until } from '../helpers/time/awaited.ts'

t.test('a gap in the log is passed only if no key has changed in it, and another cluster is refused', async t => {
  const directory = t.testdir({ backup: {} })
  const [backup, collected] = [join(directory, 'backup'), join(directory, 'collected')]
  const options = { listen: '127.0.0.1:0', ballast: '0', dataDir: join(directory, 'data'), timeout: '1m' }
  await using store = await startStore({ ...options, backupTo: `file://${backup}` })
  await until('the first full backup', () => (store.status().backup?.restorableIndex ?? 0) > 0)
  // Pruning removes the log since the last collection, which is therefore missing from the collected objects.
  const prune = async () =>
    t.match(await runCommand(['compact', '--physical', '--prune-backup', '--endpoints', store.address]), { code: 0 })
  const putAndCollect = async (value: string): Promise<void> => {
    const { revision } = await store.db.put('key', value)
    await until('a status with the write', () => store.status().revision >= revision)
    const { appliedIndex } = store.status()
    await until('the backup has the write', () => store.status().backup!.restorableIndex >= appliedIndex)
    // The temporary file of an upload may vanish during the copy.
    await cp(backup, collected, { recursive: true, filter: path => !path.endsWith('.part') })
  }
  await putAndCollect('a')
  await prune()
  await putAndCollect('b')
  await store.db.put('key', 'in the gap')
  await prune()
  await putAndCollect('c')

  const read: PastTransaction[] = []
  const selection = { from: '', to: null, after: 1, until: 5, isOpenEnded: false }
  const objects = openBackupStore(`file://${collected}`, [null])
  const readAs = (cluster: string) =>
    readBackupTransactions(
      objects,
      cluster,
      selection,
      each => read.push(each),
      () => {}
    )
  t.equal(await readAs(store.db.clusterId!), 3)
  t.match(read, [{ changes: [{ previous: null }] }, { changes: [{ previous: { value: Buffer.from('a') } }] }])
  await t.rejects(readAs('another'), /has no backup of cluster another/)
})
