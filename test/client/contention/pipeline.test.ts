// What a function sees in a pipeline, and when its run counts. In virtual time.
import { t } from 'tap'
import type { StrettoError } from '../../../lib/base/errors/errors.ts'
import type { Client, Entry, Transaction } from '../../../lib/client/client.ts'
import { Pipeline } from '../../../lib/client/contention/pipeline.ts'
import { createCollection } from '../../../lib/collection/collection.ts'
import { Crowd, never, raise, upTo } from './crowd.ts'

const plain = (db: Client): Promise<unknown> => db.transact(tx => raise(tx, 'key'))
const valuesOf = (results: readonly PromiseSettledResult<unknown>[]): unknown[] =>
  results.map(each => (each.status === 'fulfilled' ? each.value : (each.reason as StrettoError).code))

/** A call that raises the key, and from its second run on also does `more`. It resolves with its number of runs. */
function later(more: (tx: Transaction<string>, db: Client, next: number) => unknown) {
  let runs = 0
  return (db: Client): Promise<unknown> =>
    db.transact(async tx => {
      const isFirst = ++runs === 1
      const next = await raise(tx, 'key')
      if (!isFirst) await more(tx, db, next)
      return runs
    })
}

t.test('each call has its own revision, and the entry that it returns is complete and ordinary', async t => {
  const crowd = await Crowd.start()
  const call = (db: Client) =>
    db.transact(async tx => {
      const entry = await tx.get('key')
      tx.put('key', `${entry?.value}+`, { ttl: '1h' })
      return entry?.value === '0++' ? Object.freeze(entry) : entry
    })
  const entries = valuesOf(await crowd.pipeline('key', [call, call, call])) as Entry<string>[]
  t.strictSame(
    entries.map(({ value }) => value),
    ['0', '0+', '0++']
  )
  for (const entry of entries)
    t.strictSame({ ...entry }, await crowd.sim.end(crowd.db(1).get('key', { atRevision: entry.modRevision })))
  t.type(Object.getOwnPropertyDescriptor(entries[1], 'leaseId')!.value, 'number')
})

t.test('a run that needs more than values is repeated alone, and one that lacks a key in its pipeline', async t => {
  const needs = {
    range: later(tx => tx.range({ prefix: 'other/' })),
    'outside read': later((_, db) => db.get('key')),
    'outside read beside a missing key': later((tx, db) => Promise.all([tx.get('other'), db.get('key')])),
    'unawaited read': later(tx => void tx.get('other')),
    'key that only a node can compute': later(tx => tx.get('counter'))
  }
  for (const [name, call] of Object.entries(needs)) {
    const crowd = await Crowd.start()
    const counts = later(tx => tx.increment('counter'))
    const [first, runs, last] = valuesOf(await crowd.pipeline('key', [counts, call, plain]))
    t.strictSame([first, runs, last], [2, name.includes('missing') ? 4 : 3, 2], name)
  }
  const crowd = await Crowd.start()
  const calls = upTo(3).map(() => later((tx, _, next) => tx.get(`row/${next}`)))
  t.strictSame(valuesOf(await crowd.pipeline('key', [...calls, plain])), [2, 3, 3, 4])
})

t.test('a discarded run reads on without an error, and sees the commits before it', async t => {
  const crowd = await Crowd.start()
  const seen: unknown[] = []
  const reads = later(async tx => {
    const [range, counter] = [tx.range({ prefix: 'counter' }), tx.get('counter')]
    seen.push([(await range)[0]?.value, (await counter)?.value])
  })
  await crowd.pipeline('key', [later(tx => tx.increment('counter')), reads])
  t.strictSame(seen, [
    ['1', '1'],
    ['1', '1']
  ])
})

t.test('an entry can be changed in the function, and printed before its commit has ended', async t => {
  const crowd = await Crowd.start()
  let printed: Promise<string> | undefined
  const prints = (db: Client) =>
    db.transact(async tx => {
      const entry = await tx.get('key')
      if (entry !== null) Object.assign(entry, { version: 7 })
      printed = crowd.sleep(0).then(() => JSON.stringify(entry))
      tx.put('key', 'last')
    })
  await crowd.pipeline('key', [plain, prints])
  t.match(JSON.parse(await printed!), { value: '1', modRevision: 0, version: 7 })
})

t.test('the records of a collection can have any key', async t => {
  const crowd = await Crowd.start()
  const users = createCollection(crowd.db(0), 'users/', 'json', { indexes: { likes: ['likes'] } })
  await crowd.sim.end(users.ready())
  const like = () => users.update('zoë', user => ({ likes: ((user as { likes?: number })?.likes ?? 0) + 1 }))
  const results = await crowd.sim.end(Promise.all(upTo(5).map(like)))
  t.strictSame(results.at(-1)!.value, { likes: 5 })
})

t.test('if the keys of a pipeline cannot be read, its calls do not depend on the first one', async t => {
  const crowd = await Crowd.start()
  const { restore } = t.capture(Pipeline.prototype, 'fetch', () => Promise.reject(new Error('no answer')))
  const hangs = (db: Client) => Promise.race([later(() => never)(db), crowd.sleep(1_000)])
  t.strictSame(valuesOf(await crowd.pipeline('key', [hangs, plain, plain])), [undefined, 1, 2])
  restore()
})

t.test('a run that hangs after it has fetched a missing key holds up no other call', async t => {
  const crowd = await Crowd.start()
  const start = crowd.sim.now
  const fetchesAndHangs = later(tx => tx.get('missing').then(() => never))
  const hangs = (db: Client) => Promise.race([fetchesAndHangs(db), crowd.sleep(5_000)])
  const timed = (db: Client) => plain(db).then(() => crowd.sim.now - start)
  const [, ms] = valuesOf(await crowd.pipeline<unknown>('key', [hangs, timed]))
  t.ok(Number(ms) < 100, `${String(ms)} ms`)
})

t.test('a first run that has waited, or is large, is not tried in a pipeline', async t => {
  for (const kind of ['waits', 'large', 'many keys']) {
    const crowd = await Crowd.start()
    let [runs, pipelined] = [0, 0]
    const call = (db: Client) =>
      db.transact(async tx => {
        runs++
        if (kind === 'waits') await crowd.sleep(0)
        const [entry] = await tx.getMany(['key', ...upTo(kind === 'many keys' ? 64 : 0).map(String)])
        if (entry && Object.getOwnPropertyDescriptor(entry, 'version')!.value === undefined) pipelined++
        tx.put('key', kind === 'large' ? 'x'.repeat(40_000) : '')
      })
    await crowd.pipeline('key', [call, call, call])
    t.strictSame([runs <= 6, pipelined], [true, 0], kind)
  }
})

t.test('an error or a result that rests on a failed commit does not reach the caller', async t => {
  const refused = later(tx => tx.put('other', '', { lease: 987_654 }))
  const dependents = {
    throws: later((_, __, next) => (next === 2 ? Promise.reject(new Error('sold out')) : null)),
    'is refused': later((tx, _, next) => next === 2 && upTo(10_001).map(at => tx.delete(String(at))))
  }
  for (const [name, call] of Object.entries(dependents)) {
    const crowd = await Crowd.start()
    t.strictSame(valuesOf(await crowd.pipeline('key', [refused, call])), ['LEASE_NOT_FOUND', 3], name)
  }
})

t.test('a commit compares the lease and the absence of what it has seen', async t => {
  for (const change of ['lease', 'deletion']) {
    const crowd = await Crowd.start()
    const lease = await crowd.sim.end(crowd.db(0).lease({ ttl: '1h' }))
    const refused = (db: Client) =>
      db.transact(async tx => {
        await tx.get('key')
        if (change === 'lease') tx.put('key', '0', { lease })
        else tx.delete('key')
        tx.put('other', '', { lease: 987_654 })
      })
    await crowd.pipeline<unknown>('key', [refused, db => db.update('key', value => `${value}+`)])
    t.match(await crowd.sim.end(crowd.db(0).get('key')), { value: '0+', leaseId: 0 }, change)
    await crowd.sim.end(lease.revoke())
  }
})

t.test('a write after the end of a pipelined function fails its transaction', async t => {
  const crowd = await Crowd.start()
  const careless = later(tx => {
    let steps = Promise.resolve()
    for (const _ of upTo(30)) steps = steps.then(() => {})
    void steps.then(() => tx.put('late', ''))
  })
  t.strictSame(valuesOf(await crowd.pipeline('key', [plain, careless, plain])), [1, 'BAD_REQUEST', 2])
})

t.test('`resolve` calls a pipelined update whose comparison has failed not applied', async t => {
  const crowd = await Crowd.start()
  const controller = new AbortController()
  const change = (value: string | null): string => {
    if (value === '1') void crowd.sleep(0.05).then(() => controller.abort(new Error('given up')))
    return 'updated'
  }
  const refused = later(tx => tx.put('other', '', { lease: 987_654 }))
  const update = (db: Client) => db.update('key', change, { signal: controller.signal })
  const [, result] = await crowd.pipeline<unknown>('key', [refused, update])
  const { fate, operationId } = (result as PromiseRejectedResult).reason as StrettoError
  t.strictSame([fate, await crowd.sim.end(crowd.db(0).resolve(operationId!))], ['unknown', 'not-applied'])
})

t.test('slow functions end a pipeline early, so that they do not block the event loop', async t => {
  const crowd = await Crowd.start()
  const { session } = crowd.db(0).internals
  const { env } = session.context
  const [now, ticks] = [env.now.bind(env), new Set<number>()]
  let workedMs = 0
  env.now = () => now() + workedMs
  const works = (): number => (ticks.add(session.tick), (workedMs += 30))
  t.strictSame(
    valuesOf(
      await crowd.pipeline(
        'key',
        upTo(6).map(() => later(works))
      )
    ),
    [2, 2, 2, 2, 2, 2]
  )
  t.equal(ticks.size, 3)
})

t.test('a run that has seen an uncommitted deletion does not count if that deletion fails', async t => {
  const crowd = await Crowd.start()
  let runs = 0
  const results = await crowd.pipeline<unknown>('seat', [
    db =>
      db.transact(async tx => {
        const [, paid] = await tx.getMany(['seat', 'paid'])
        if (++runs === 2) void db.put('paid', 'yes')
        if (paid !== null) return 'kept'
        tx.delete('seat')
        return 'released'
      }),
    db =>
      db.transact(async tx => {
        if ((await tx.get('seat')) !== null) return 'taken'
        tx.put('seat', 'second buyer')
        return 'booked'
      })
  ])
  t.strictSame(
    results.map(each => each.status === 'fulfilled' && each.value),
    ['kept', 'taken']
  )
})
