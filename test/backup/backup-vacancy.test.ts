// What the continuous backup tells a node without data about a cluster that it waits for.
import { t } from 'tap'
import { BackupVacancy } from '../../lib/backup/lease/backup-vacancy.ts'
import { OwnerWatch } from '../../lib/backup/lease/owner-watch.ts'
import { claimGeneration, writeBackupHead } from '../../lib/backup/objects/lineage.ts'
import { usualPace } from '../../lib/backup/pace.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { MemoryBucket, s3Fault } from '../helpers/sim/object-store.ts'

const [replaced, owner, unknown] = ['a'.repeat(32), 'b'.repeat(32), 'c'.repeat(32)]

t.test('a cluster has ended if it was replaced or has closed the backup, but not by a fault of the store', async t => {
  const bucket = new MemoryBucket()
  const store = bucket.reader(realEnv())
  const head = { nonce: 1, isClosed: false, revision: 0, promised: 0, restorable: null }
  for (const [at, cluster] of [replaced, owner].entries()) {
    const record = { cluster, parent: null, revision: 0, time: 1, isEphemeral: true } as const
    await writeBackupHead(store, await claimGeneration(store, at + 1, record), head)
  }
  const vacancy = new BackupVacancy(store, new OwnerWatch(store, { now: () => 0 }, usualPace, { isEphemeral: true }))
  const ended = async (): Promise<boolean[]> => [
    await vacancy.hasEnded(replaced),
    await vacancy.hasEnded(owner),
    await vacancy.hasEnded(unknown)
  ]
  t.strictSame(await ended(), [true, false, false])
  await writeBackupHead(store, { cluster: owner, number: 2 }, { ...head, nonce: 2, isClosed: true })
  t.strictSame(await ended(), [true, true, false])
  t.strictSame(await vacancy.read(), { state: 'closed' })
  bucket.answer = () => s3Fault(403, 'AccessDenied')
  t.strictSame(await ended(), [false, false, false])
  t.match(await vacancy.read(), { state: 'taken', reason: /cannot be read/ })
})
