// `recover` on a corrupt state with an index: the rest of the log has its old outcomes, and the index is built again.
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { toPromise } from '../../lib/base/process/to-promise.ts'
import type { Client } from '../../lib/client/client.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { inspectDirectory } from '../../lib/offline/inspect.ts'
import { compareSurvivors, recoverCluster } from '../../lib/offline/recover.ts'
import { loadIndexes, rebuildIndexes } from '../../lib/offline/salvage-indexes.ts'
import { createStateFiles } from '../../lib/storage/files/state-files.ts'
import { RowBatch } from '../../lib/storage/lsm/batch.ts'
import { indexesKey, writePacked } from '../../lib/storage/rows/row-format.ts'
import { copyOf, directoryOf, optionsFor } from '../helpers/cluster/data-directories.ts'
import { checkedIndexes, declareIndex, emailsIn, putAccounts } from '../helpers/cluster/indexed-accounts.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { filesWith } from '../helpers/files-with.ts'
import { until } from '../helpers/time/awaited.ts'

const count = 600
const emails = Object.fromEntries(Array.from({ length: count }, (_, at) => [`k${1000 + at}`, `mail${1000 + at}`]))
const home = directoryOf(t)
const options = await optionsFor(join(home, 'n1'))

async function withNode({ dataDir, advertise }: typeof options, work: (db: Client) => Promise<void>): Promise<void> {
  const store = await startStore({ id: 'n1', listen: advertise, dataDir, ballast: '0', thread: false, timeout: '1m' })
  try {
    await work(store.db)
  } finally {
    await store.stop()
  }
}

let usedBytes = 0

await t.test('an erasure leaves no indexed value of a deleted or changed record', async t => {
  await withNode(options, async db => {
    await db.quotas.set('a/', { maxKeys: 10_000 })
    await putAccounts(db, 'a/', { built: 'PERSONAL1' })
    await declareIndex(db, 'a/')
    await putAccounts(db, 'a/', { k1000: 'PERSONAL2' })
    await runCommand(['snapshot', 'save', join(home, 'flushed'), '--endpoints', options.advertise])
    t.not(filesWith(join(options.dataDir, 'state-1'), 'PERSONAL').length, 0)
    await db.delete('a/built')
    const revision = await putAccounts(db, 'a/', emails)
    t.match(await runCommand(['compact', String(revision), '--physical', '--endpoints', options.advertise]), {
      code: 0
    })
    t.same(filesWith(options.dataDir, 'PERSONAL'), [])
  })
  t.match((await inspectDirectory(options.dataDir)).state?.rows, { entries: count, indexKeys: 2 * count })
})

// The erasure has compacted the log. The state is set back after these writes, so that only the log has them.
const state = join(options.dataDir, 'state-1')
cpSync(state, join(home, 'state'), { recursive: true })
await withNode(options, async db => {
  await t.rejects(putAccounts(db, 'a/', { refused: 'mail1400' }), { code: 'BAD_REQUEST', reason: 'not-unique' })
  await putAccounts(db, 'a/', { k1200: 'moved', heir: 'mail1200', k1401: 'changed' })
  usedBytes = (await db.quotas.list())[0]!.bytes
})
rmSync(state, { recursive: true })
cpSync(join(home, 'state'), state, { recursive: true })
const expected = { ...emails, k1200: 'moved', heir: 'mail1200', k1401: 'changed' }

/** Recovers from a copy in which a bit of each match is flipped, and returns what is reported as lost. */
async function recoverWithout(t: Test, rows: RegExp, check: (db: Client) => Promise<void>): Promise<readonly string[]> {
  const corrupt = copyOf(t, options.dataDir)
  for (const name of readdirSync(state).filter(each => each.endsWith('.table'))) {
    const bytes = readFileSync(join(state, name))
    for (const { index } of bytes.toString('latin1').matchAll(rows)) bytes[index]! ^= 1
    writeFileSync(join(corrupt, 'state-1', name), bytes)
  }
  const comparison = await compareSurvivors([corrupt])
  const target = await optionsFor(join(directoryOf(t), 'new'))
  await recoverCluster({ comparison, directory: target.dataDir, id: 'n1', address: target.advertise })
  await withNode(target, check)
  return comparison.best.lost
}

await t.test('lost keys of an index lose no record, and let no refused duplicate in', async t => {
  const lost = await recoverWithout(t, /mail1400(?!")/g, async db => {
    t.same(await emailsIn(db, 'a/'), expected)
    t.same(await checkedIndexes(db), [{ id: 2, entries: count + 1, findings: [] }])
    await until('the quota is counted', async () => !(await db.quotas.list())[0]!.counting)
    t.match(await db.quotas.list(), [{ bytes: usedBytes, keys: count + 1 }])
  })
  t.same(lost, ['keys of indexes are corrupt, but no record is: the new cluster builds all indexes again'])
})

await t.test('lost records leave no entries, and do not refuse the writes that took their addresses', async t => {
  const lost = await recoverWithout(t, /mail1200"/g, async db => {
    const found = await emailsIn(db, 'a/')
    const { length } = Object.keys(found)
    t.ok(length < count)
    t.match(found, { k1200: 'moved', heir: 'mail1200', refused: undefined })
    t.same(await checkedIndexes(db), [{ id: 2, entries: length, findings: [] }])
  })
  t.match(lost, [/^a corrupt block with entries from 'a\/k1/, /builds all indexes again$/])
})

await t.test('a drop that corruption has stopped begins again, and its index does not return', async t => {
  const store = createStateFiles(copyOf(t, state))
  const write = (fill: (batch: RowBatch) => void) => {
    const batch = new RowBatch()
    fill(batch)
    return toPromise(done => store.write(batch, true, done))
  }
  await toPromise(done => store.open(done))
  const indexes = loadIndexes(store)
  indexes.drop(indexes.all[0]!)
  indexes.markInvalid(indexes.all[0]!)
  await write(batch => batch.put(indexesKey, writePacked(indexesKey, indexes.pack())))
  await write(batch => rebuildIndexes(store, 2 ** 32, batch))
  t.same(
    loadIndexes(store).all.map(each => each.state),
    ['dropping']
  )
  await toPromise(done => store.close(done))
})
