// Which times between two generations of a continuous backup can be restored.
import { join } from 'node:path'
import { t } from 'tap'
import { claimGeneration, readBackupHead, readLineage, writeBackupHead } from '../../lib/backup/objects/lineage.ts'
import { planRestore } from '../../lib/backup/restore/restore-plan.ts'
import { DirectoryStore } from '../../lib/backup/stores/directory-store.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { until } from '../helpers/time/awaited.ts'

t.test('the time until the next generation is restored only if the owner has closed the backup', async t => {
  const directory = t.testdir({ backup: {} })
  const backupTo = `file://${directory}/backup`
  const node = await startStore({ listen: '127.0.0.1:0', ballast: '0', dataDir: join(directory, 'n1'), backupTo })
  await node.db.put('a', '1')
  await until('the backup is restorable', () => node.status().backup!.restorableUpTo !== null)
  await node.stop()

  const store = new DirectoryStore(backupTo, join(directory, 'backup'), realEnv())
  const [owner] = await readLineage(store)
  const head = (await readBackupHead(store, owner!))!
  const { index } = await planRestore(store, [owner!], {})
  const parent = { cluster: owner!.cluster, generation: owner!.number, index }
  const time = Date.now() + 60_000
  await claimGeneration(store, 2, { cluster: 'b'.repeat(32), parent, revision: 2 ** 33, time: time + 60_000 })
  const lineage = await readLineage(store)
  t.match(await planRestore(store, lineage, { time }), { index })

  // An owner that was lost may have acknowledged writes after its last upload.
  await writeBackupHead(store, owner!, { ...head, isClosed: false })
  await t.rejects(planRestore(store, lineage, { time }), { message: /cannot restore \S+: the nearest moment is / })
})
