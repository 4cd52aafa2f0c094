// The erasure of the history alone, without the background compaction that usually deletes the same rows.
import { t } from 'tap'
import { realEnv } from '../../../lib/base/process/real-env.ts'
import { toPromise } from '../../../lib/base/process/to-promise.ts'
import { StateErasure } from '../../../lib/state/kv/erasure.ts'
import { RowCache } from '../../../lib/state/kv/table/row-cache.ts'
import { Version } from '../../../lib/state/kv/table/version.ts'
import { createStateFiles } from '../../../lib/storage/files/state-files.ts'
import { RowBatch } from '../../../lib/storage/lsm/batch.ts'
import type { DurableState } from '../../../lib/storage/rows/durable-state.ts'
import { effectsKey, historyKey, writePacked } from '../../../lib/storage/rows/row-format.ts'
import { filesWith } from '../../helpers/files-with.ts'

t.test('the rows of the compacted revision and of the base of the log go, and later ones stay', async t => {
  const directory = t.testdir()
  const store = createStateFiles(directory)
  await toPromise(done => store.open(done))
  const rows = [
    ...[6, 7, 8].map(revision => [historyKey('key', revision), `replaced at ${revision}`] as const),
    ...[19, 20, 21].map(index => [effectsKey(index), `effect of ${index}`] as const)
  ]
  const batch = new RowBatch()
  for (const [key, text] of rows) batch.put(key, writePacked(key, [Buffer.from(text)]))
  await toPromise(done => store.write(batch, true, done))
  const stored = (): string[] => rows.map(([, text]) => text).filter(text => filesWith(directory, text).length > 0)
  t.equal(stored().length, rows.length)

  const cache = new RowCache(100_000)
  cache.put(new Version('deleted key', 7, 20, 0))
  const erasure = new StateErasure({
    store,
    cache,
    env: realEnv(),
    state: { ended: () => null } as DurableState,
    failed: error => t.error(error),
    checkedLogBase: () => 20,
    suspendingReaders: (work, done) => work(done)
  })
  await toPromise(done => erasure.deleteHistory(20, 7, done))
  await toPromise(done => erasure.purgeTables(done))
  await toPromise(done => store.close(done))
  t.same(stored(), ['replaced at 8', 'effect of 21'])
  t.equal(cache.getMetadata('deleted key'), undefined)
})
