// Competing transactions that find their record through a unique index. In virtual time.
import { t } from 'tap'
import type { Client, Transaction } from '../../../lib/client/client.ts'
import { Pipeline, PipelinedRun, type UniqueLookup } from '../../../lib/client/contention/pipeline.ts'
import { listIndexes, requestRebuild } from '../../../lib/collection/admin/index-admin.ts'
import { createCollection, jsonOf } from '../../../lib/collection/collection.ts'
import { sendLookup } from '../../../lib/collection/query/compared-reads.ts'
import { createQueue } from '../../../lib/queue/queue.ts'
import { Crowd, raise, upTo } from './crowd.ts'

const open = (db: Client, site = 'one') =>
  createCollection(db, `articles/${site}/`, jsonOf<{ slug: string; code: string; likes: number }>(), {
    pattern: 'articles/*/',
    unique: { slug: ['slug'], code: ['code'] }
  })

async function withArticles(): Promise<Crowd> {
  const crowd = await Crowd.start()
  for (const at of upTo(3)) await crowd.sim.end(open(crowd.db(at)).ready())
  await crowd.sim.end(open(crowd.db(0)).put('ä', { slug: 'a', code: 'b', likes: 0 }))
  await crowd.sim.end(open(crowd.db(0)).put('2', { slug: 'b', code: 'a', likes: 0 }))
  return crowd
}

/** Resolves with the new number of likes, or with null if there is no such article. */
async function like(tx: Transaction<string>, db: Client, slug = 'a'): Promise<number | null> {
  const entry = await tx.in(open(db).by.slug).get({ slug })
  if (entry !== null) tx.in(open(db)).put(entry.key, { ...entry.value, likes: entry.value.likes + 1 })
  return entry && entry.value.likes + 1
}

type Body = (tx: Transaction<string>, db: Client) => unknown

/** The first run is that of `like`, so that all calls lose at the same time, and none predicts what follows. */
function later(body: Body): Body {
  let runs = 0
  return (tx, db) => (++runs === 1 ? like(tx, db) : body(tx, db))
}

/** Runs the bodies in one pipeline. Returns for each what its runs have returned. */
async function resultsOfRuns(crowd: Crowd, bodies: readonly Body[]): Promise<unknown[][]> {
  const results = bodies.map((): unknown[] => [])
  const calls = bodies.map(
    (body, at) => (db: Client) =>
      db.transact(async tx => {
        await raise(tx, 'key')
        results[at]!.push(await body(tx, db))
      })
  )
  for (const each of await crowd.pipeline('key', calls)) if (each.status === 'rejected') throw each.reason
  return results
}

t.test('many callers that look up one record commit many times as often as one, in two runs each', async t => {
  const crowd = await withArticles()
  let runs = 0
  const call = (db: Client) => db.transact(tx => (runs++, like(tx, db)))
  const alone = await crowd.rate(1, 20, call)
  const together = await crowd.rate(60, 300, call)
  t.ok(together > 5 * alone, `${together / alone} times the rate of one caller`)
  t.ok(runs <= 20 + 2 * 300, `${runs} runs`)
  t.equal((await crowd.sim.end(open(crowd.db(1)).get('ä')))?.value.likes, 320)
})

t.test('no run gets a record that has lost the values, or misses one that has got them', async t => {
  const changes: Record<string, Body> = {
    rename: (tx, db) => tx.in(open(db)).put('ä', { slug: 'c', code: 'b', likes: 7 }),
    deletion: (tx, db) => tx.in(open(db)).delete('ä')
  }
  for (const [name, change] of Object.entries(changes)) {
    const bodies = [later(change), like, later((tx, db) => like(tx, db, 'c'))]
    const [, ofOld, ofNew] = await resultsOfRuns(await withArticles(), bodies)
    t.strictSame(ofOld, [1, null, null], name)
    t.strictSame(ofNew, name === 'rename' ? [1, 8, 8] : [1, null, null], name)
  }
})

t.test('no run gets a record that has kept only another element of a unique array', async t => {
  const crowd = await withArticles()
  const users = createCollection(crowd.db(0), 'users/', 'json', { unique: { mail: ['mails[]'] } })
  await crowd.sim.end(users.ready().then(() => users.put('ada', { mails: ['a', 'b'] })))
  const [, found] = await resultsOfRuns(crowd, [
    later(tx => tx.in(users).put('ada', { mails: ['a'] })),
    later(tx => tx.in(users.by.mail).get({ mails: 'b' }))
  ])
  t.strictSame(found, [1, null, null])
})

t.test('if the lookup of a pipeline fails, its run asks for itself', async t => {
  const crowd = await withArticles()
  const awaitFetch = Reflect.get(PipelinedRun.prototype, 'awaitFetch')
  t.capture(PipelinedRun.prototype, 'awaitFetch', function (this: PipelinedRun) {
    return awaitFetch.call(this, Promise.reject(new Error('no answer')))
  })
  t.strictSame(await resultsOfRuns(crowd, [like, like]), [
    [1, 1, 1],
    [1, 1, 2]
  ])
})

t.test('a function that replaces a job runs again only if the index of its lookup has been rebuilt', async t => {
  for (const rebuilds of [false, true]) {
    const crowd = await withArticles()
    const db = crowd.db(0)
    const indexes = await crowd.sim.end(listIndexes(db.internals.raw))
    let runs = 0
    const body = async (tx: Transaction<string>): Promise<void> => {
      await tx.in(open(db).by.slug).get({ slug: 'a' })
      if (++runs === 1 && rebuilds) for (const { id } of indexes) void requestRebuild(db.internals.raw, id)
      tx.in(createQueue(db, 'sitemaps')).add('', { id: 'one', replace: true })
    }
    const ms = await crowd.timed(Promise.all(upTo(30).map(() => db.transact(body))))
    // A call that went back into a pipeline after its conflict would send its outdated comparison again.
    t.ok(ms < 700, `${ms} ms`)
    t.equal(runs, rebuilds ? 60 : 30)
  }
})

t.test('a first run that has found nothing, or has written to the collection, is not tried in a pipeline', async t => {
  const twice: Body = async (tx, db) => [await like(tx, db), await like(tx, db)].join()
  t.strictSame((await resultsOfRuns(await withArticles(), [twice, twice]))[1], ['1,2', '3,4'])
  t.strictSame((await resultsOfRuns(await withArticles(), [like, (tx, db) => like(tx, db, 'c')]))[1], [null, null])
})

t.test(
  'a first run that takes the values away from the record that it has found is not tried in a pipeline',
  async t => {
    for (const deletes of [false, true]) {
      const takeAway: Body = async (tx, db) => {
        const entry = await tx.in(open(db).by.slug).get({ slug: 'a' })
        if (deletes) tx.in(open(db)).delete('ä')
        else tx.in(open(db)).put('ä', { slug: 'c', code: 'b', likes: 0 })
        return entry !== null
      }
      t.strictSame((await resultsOfRuns(await withArticles(), [takeAway, takeAway]))[1], [true, false])
    }
  }
)

t.test('a discarded run finds what the commits before it have left, and not the writes of later runs', async t => {
  const crowd = await withArticles()
  const slow = later((tx, db) => crowd.sleep(20).then(() => like(tx, db)))
  t.strictSame((await resultsOfRuns(crowd, [like, slow, like]))[1], [1, 2, 3])
})

t.test('the entry of an uncommitted write gets its true revisions', async t => {
  const crowd = await withArticles()
  const [, found] = await resultsOfRuns(crowd, [like, (tx, db) => tx.in(open(db).by.slug).get({ slug: 'a' })])
  t.strictSame(found!.slice(1), [await crowd.sim.end(open(crowd.db(1)).get('ä'))])
})

t.test('a lookup waits for its index no longer than its round or its call may take', async t => {
  const pipeline = new Pipeline((await Crowd.start()).db(0).internals.session, 200)
  const timeouts: unknown[] = []
  const ask: UniqueLookup['ask'] = async (revision, { timeout }) => {
    timeouts.push(timeout)
    return { revision, stored: [], comparisons: [] }
  }
  for (const timeout of [100, 5_000])
    await sendLookup(pipeline, { identity: '', ask, survives: () => true }, { timeout })
  t.strictSame(timeouts, [100, 200])
})

t.test('runs share a lookup only if its index, namespace and values are the same', async t => {
  const crowd = await withArticles()
  await crowd.sim.end(open(crowd.db(0), 'two').put('3', { slug: 'a', code: 'a', likes: 0 }))
  const keyOf = async (found: Promise<{ key: string } | null>) => (await found)?.key
  const results = await resultsOfRuns(crowd, [
    (tx, db) => keyOf(tx.in(open(db).by.slug).get({ slug: 'a' })),
    (tx, db) => keyOf(tx.in(open(db).by.slug).get({ slug: 'a' })),
    (tx, db) => keyOf(tx.in(open(db).by.slug).get({ slug: 'b' })),
    (tx, db) => keyOf(tx.in(open(db).by.code).get({ code: 'a' })),
    (tx, db) => keyOf(tx.in(open(db, 'two').by.slug).get({ slug: 'a' }))
  ])
  t.strictSame(
    results.map(keys => keys.join('')),
    ['ää', 'ää', '222', '222', '333']
  )
})
