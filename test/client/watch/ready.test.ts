// `ready` never waits for the consumer, and `revision` never names a state that has arrived only in part.
import { t } from 'tap'
import type { Watch } from '../../../lib/client/watch/watch.ts'
import { rollbackRevision } from '../../../lib/client/watch/watch-options.ts'
import { SimClients } from '../../helpers/sim/sim-clients.ts'
import { upTo } from '../contention/crowd.ts'

async function start() {
  const sim = await new SimClients(1, 1).awaitBootstrap()
  const { db } = sim.client()
  /** Returns the last revision. */
  const write = async (kilobytes: number): Promise<number> => {
    const puts = upTo(kilobytes / 10).map(at => db.put(`key ${at}`, 'x'.repeat(10_000)))
    return (await sim.end(Promise.all(puts))).at(-1)!.revision
  }
  return { sim, db, write }
}

async function readUntilSynced(watch: Watch<string>): Promise<void> {
  for await (const { synced } of watch) if (synced) return
}

for (const kilobytes of [10, 250, 1_000]) {
  t.test(`with ${kilobytes} kB of current entries`, async t => {
    const { sim, db, write } = await start()
    const revision = await write(kilobytes)
    const watch = db.watch({ initial: true })
    const seen = await sim.end(watch.ready().then(ready => [ready, watch.revision]))
    t.strictSame(seen, [revision, kilobytes < 256 ? revision : null])
    await sim.end(readUntilSynced(watch))
    t.equal(watch.revision, revision)
  })
}

t.test('beside a loop that keeps up, it waits for all entries', async t => {
  const { sim, db, write } = await start()
  const revision = await write(3_000)
  const watch = db.watch({ initial: true })
  const [seen] = await sim.end(Promise.all([watch.ready().then(() => watch.revision), readUntilSynced(watch)]))
  t.equal(seen, revision)
})

t.test('in the loop, at the reset after a compaction', async t => {
  const { sim, db, write } = await start()
  const revision = await write(1_000)
  await sim.end(db.cluster.compact(revision))
  const watch = db.watch({ fromRevision: 2 })
  t.equal((await sim.end(watch.next())).value?.reset, true)
  t.strictSame([await sim.end(watch.ready()), watch.revision], [revision, 1])
})

t.test('after a rollback, while unread changes leave no room for the first page', async t => {
  const { sim, db, write } = await start()
  const watch = db.watch()
  await write(1_000)
  await sim.rest(100)
  db.internals.session.context.rolledBack()
  t.equal(await sim.end(watch.ready()), rollbackRevision)
})

t.test('after the loop has taken too little to earn new credit', async t => {
  const { sim, db } = await start()
  const puts = [50_000, 230_000, 230_000].map((bytes, at) => db.put(`key ${at}`, 'x'.repeat(bytes)))
  const { revision } = (await sim.end(Promise.all(puts))).at(-1)!
  const watch = db.watch({ initial: true })
  t.equal((await sim.end(watch.next())).value?.changes.length, 1)
  t.strictSame([await sim.end(watch.ready()), watch.revision], [revision, null])
})

t.test('after a failure, it rejects with the error of the loop', async t => {
  const { sim, db } = await start()
  const watch = db.watch({ key: 'a', prefix: 'b' })
  const error = await sim.rejection(watch.ready())
  t.match(error, { code: 'BAD_REQUEST' })
  t.equal(await sim.rejection(watch.next()), error)
})
