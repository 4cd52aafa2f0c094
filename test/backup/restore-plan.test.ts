// Which times at the edges of a generation of a continuous backup can be restored.
import { readdirSync, rmSync } from 'node:fs'
import { basename, join } from 'node:path'
import { type Test, t } from 'tap'
import { claimGeneration, readBackupHead, readLineage, writeBackupHead } from '../../lib/backup/objects/lineage.ts'
import { planRestore } from '../../lib/backup/restore/restore-plan.ts'
import { DirectoryStore } from '../../lib/backup/stores/directory-store.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { until } from '../helpers/time/awaited.ts'

/** Returns the closed backup of one cluster, and its directory. */
async function closedBackup(t: Test) {
  const directory = t.testdir({ backup: {} })
  const location = join(directory, 'backup')
  const backupTo = `file://${location}`
  const node = await startStore({ listen: '127.0.0.1:0', ballast: '0', dataDir: join(directory, 'n1'), backupTo })
  await node.db.put('a', '1')
  await until('the backup is restorable', () => node.status().backup!.restorableUpTo !== null)
  await node.stop()
  return { store: new DirectoryStore(backupTo, location, realEnv()), location }
}

t.test('the time until the next generation is restored only if the owner has closed the backup', async t => {
  const { store } = await closedBackup(t)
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

t.test('a time is refused with its cause if only the head of a generation is left', async t => {
  const { store, location } = await closedBackup(t)
  for (const name of readdirSync(location, { recursive: true, encoding: 'utf8' }))
    if (['state', 'log'].includes(basename(name))) rmSync(join(location, name), { recursive: true })
  // A generation whose record is lost has no date.
  const lineage = (await readLineage(store)).map(generation => ({ ...generation, time: 0 }))
  await t.rejects(planRestore(store, lineage, { time: Date.now() }), { message: /it has no complete full backup$/ })
})
