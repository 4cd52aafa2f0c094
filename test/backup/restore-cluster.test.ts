// The state that has executed the log of a backup becomes that of the new member, without pauses and without history.
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { prepareRestore, restoreCluster } from '../../lib/backup/restore/restore-cluster.ts'
import type { Env } from '../../lib/base/env.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { stateDiskIn } from '../../lib/offline/state-directory.ts'
import { filesWith } from '../helpers/files-with.ts'
import { backedUp } from '../helpers/sim/backups/uploading-cluster.ts'

const dayMs = 86_400_000

t.test('a restore of a full backup and its log', async t => {
  const { cluster, bucket, clock, db, end } = await backedUp(1, false)
  await end(Promise.all([db.put('replaced', 'PERSONAL'), db.put('PERSONAL in the full backup', '')]))
  clock.offset += dayMs + 1
  await cluster.runAsync(10_000)
  await end(Promise.all([db.put('replaced', 'CURRENT'), db.put('PERSONAL in the log', '')]))
  await end(Promise.all([db.delete('PERSONAL in the full backup'), db.delete('PERSONAL in the log')]))
  await cluster.runAsync(10_000)
  const store = bucket.frozen().reader(realEnv())

  t.test('leaves no replaced value and no deleted key in the files', async t => {
    const directory = join(t.testdir(), 'restored')
    await restoreCluster({ store, limit: {}, id: 'n1', directory, cluster: new Map([['n1', '127.0.0.1:7001']]) })
    t.strictSame(filesWith(directory, 'PERSONAL'), [])
    t.equal(filesWith(directory, 'CURRENT').length, 1)
    t.notOk(readdirSync(directory).includes('restoring'))
  })

  t.test('does not pause between the turns of a flush', async t => {
    const disk = stateDiskIn(t.testdir())
    const real = realEnv()
    const pauses: number[] = []
    let now = 0
    // Each look at this clock ends a turn.
    const env: Env = { ...real, now: () => (now += 5), after: (ms, wake) => (pauses.push(ms), real.after(ms, wake)) }
    await prepareRestore(store, {}, { ...disk, state: name => ({ ...disk.state(name), env }) }, () => {})
    t.strictSame(pauses, [])
  })
})
