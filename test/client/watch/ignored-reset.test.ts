// A watch neither skips deletions silently, nor reports other keys than its caller has meant.
import { t } from 'tap'
import type { Batch, WatchOptions } from '../../../lib/client/client.ts'
import { collectionTest, errorOf } from '../../helpers/sim/sim-collections.ts'

collectionTest(t, 'only a loop that uses the changes and ignores `reset` ends after a compaction', async (t, world) => {
  const { db } = world
  const { revision } = await db.put('admins/eve', '')
  await db.delete('admins/eve')
  await db.put('admins/ada', '')
  await world.compact()
  const resume = (options: WatchOptions = {}) => db.watch({ prefix: 'admins/', fromRevision: revision + 1, ...options })
  const follow = async (read: (batch: Batch<string>) => unknown, options?: WatchOptions): Promise<void> => {
    for await (const batch of resume(options)) {
      read(batch)
      if (batch.synced) break
    }
  }
  const failure = { code: 'COMPACTED', message: "handle that batch, or pass `lost: 'reset'`" }
  t.match(await errorOf(follow(({ changes }) => changes)), failure)
  await t.resolves(follow(({ changes }) => changes, { lost: 'reset' }))
  await t.resolves(follow(({ changes, reset }) => reset ?? changes))
  await t.resolves(
    follow(() => {}),
    'a loop that only reloads'
  )
  await t.resolves(follow(structuredClone), 'a loop that passes the batch to a thread')

  const ahead = resume()
  const [first] = [await ahead.next(), await ahead.next()]
  t.strictSame(first.value!.changes, [])
  t.match(await errorOf(ahead.next()), failure, 'a stream that reads ahead of its consumer')
})

collectionTest(t, 'an undefined key is refused, unless a range takes its place', async (t, { db }) => {
  for (const options of [{ key: undefined }, { key: undefined, prefix: undefined }])
    t.match(await errorOf(db.watch(options).next()), { code: 'BAD_REQUEST', message: '`key` is undefined' })
  for (const options of [{}, { prefix: undefined }, { key: undefined, prefix: 'a/' }, { key: undefined, from: 'a' }])
    await t.resolves(db.watch(options).ready())
})
