// A watch of one key reads the log only where this key has changed: it reports what a watch of all keys does,
// also for expired keys.
import { t } from 'tap'
import { startStore } from '../../lib/embedded/embed.ts'

t.test('the past changes of one key equal those in a watch of all keys', async t => {
  const store = await startStore({ id: 'n1', listen: '127.0.0.1:0', dataDir: t.testdir({}) })
  t.teardown(() => store.stop())
  const { db } = store
  const keys = ['a', 'b', 'c', 'd']
  const expired = db.watch({ prefix: '', filter: ['delete'] })
  await Promise.all(keys.map(key => db.put(key, 'session', { ttl: 1_000 })))
  let ended = 0
  for await (const { changes } of expired) {
    ended += changes.length
    if (ended === keys.length) break
  }
  await Promise.all(keys.map(key => db.put(key, 'again')))
  await db.delete('b')
  const { revision } = await db.read('a')

  const changesOf = async (bounds: { readonly key?: string }): Promise<string[]> => {
    const found: string[] = []
    for await (const batch of db.watch({ ...bounds, fromRevision: 2, progress: 100 })) {
      for (const { type, entry } of batch.changes) found.push(`${entry.key} ${type} ${entry.modRevision}`)
      if (batch.revision >= revision) break
    }
    return found
  }
  const all = await changesOf({})
  t.equal(all.length, 3 * keys.length + 1)
  for (const key of keys) {
    t.same(
      await changesOf({ key }),
      all.filter(change => change.startsWith(key))
    )
  }
})
