// Calls arrive at a rate, whether or not earlier ones have ended, at each place of a client where calls wait.
import { t } from 'tap'
import type { StrettoError } from '../../../lib/base/errors/errors.ts'
import type { Client } from '../../../lib/client/client.ts'
import { contentionOf } from '../../../lib/client/contention/contention.ts'
import type { CallOptions } from '../../../lib/client/options.ts'
import { createCollection } from '../../../lib/collection/collection.ts'
import { createQueue } from '../../../lib/queue/queue.ts'
import { Crowd, isRefusal, raise, upTo, type Visit } from './crowd.ts'

const timeout = 1_000
/** A message takes 5 ms, so that few calls fill a timeout. */
const slowCrowd = (delayMs = 5): Promise<Crowd> => Crowd.start({ delayMsMin: delayMs, delayMsMax: delayMs })

const sell = (crowd: Crowd, db: Client, workMs: number, options: CallOptions = { timeout: 5_000 }): Promise<void> =>
  db.transact(async tx => {
    await raise(tx, 'sold')
    if (workMs > 0) await crowd.sleep(workMs)
  }, options)

const failures = (visits: readonly Visit[]): StrettoError[] => visits.flatMap(({ error }) => error ?? [])
const rateBetween = (visits: readonly Visit[], from: number, to: number): number =>
  visits.filter(({ error, endedAt }) => !error && endedAt >= from && endedAt < to).length / (to - from)

interface Place {
  readonly callers?: number
  readonly delayMs?: number
  readonly load?: number
  readonly call: (crowd: Crowd, db: Client) => Promise<unknown>
}

const places: Readonly<Record<string, Place>> = {
  'transactions that run alone': { load: 10, call: (crowd, db) => sell(crowd, db, 20, { timeout }) },
  'pipelined updates': {
    callers: 256,
    delayMs: 40,
    call: crowd => crowd.db(0).update('likes', likes => String(Number(likes) + 1), { timeout })
  },
  'a lock': { call: (_, db) => db.withLock('sale', () => {}, { wait: timeout }) },
  'a semaphore': {
    call: (_, db) =>
      db
        .semaphore('sale', 2)
        .acquire({ wait: timeout })
        .then(permit => permit.release())
  },
  'the changes of one job': {
    call: crowd =>
      createQueue(crowd.db(0), 'publish').add(0, {
        id: 'map',
        delay: '5m',
        replace: true,
        timeout,
        signal: new AbortController().signal
      })
  },
  ranges: { callers: 64, delayMs: 100, call: crowd => crowd.db(0).range({ prefix: 'a', timeout }).toArray() }
}

for (const [name, { callers = 6, delayMs, load = 3, call }] of Object.entries(places)) {
  void t.test(`${name}: above the capacity the rate stays, and the surplus is refused`, async t => {
    const crowd = await slowCrowd(delayMs)
    const capacity = await crowd.rate(callers, 4 * callers, db => call(crowd, db))
    const visits = await crowd.visitors(load * capacity, 4 * timeout, db => call(crowd, db))
    const share = rateBetween(visits, 2 * timeout, 4 * timeout) / capacity
    t.ok(share >= 0.85, `${share.toFixed(2)} of the capacity`)
    const errors = failures(visits)
    t.ok(
      errors.filter(isRefusal).length > errors.length / 2,
      `${errors.filter(isRefusal).length} of ${errors.length} are refused`
    )
    t.match(errors.find(isRefusal), { code: 'TIMED_OUT', fate: 'not-applied' })
    const after = await crowd.rate(callers, callers, db => call(crowd, db))
    t.ok(after > capacity / 2, 'calls succeed afterwards')
    t.ok(crowd.clients.every(({ db }) => contentionOf(db.internals.session).backlogs.isEmpty))
  })
}

t.test('a hot key refuses `update` before its function runs, and no other key, reader or patient call', async t => {
  const crowd = await slowCrowd()
  const db = crowd.db(0)
  const ran = new Set<number>()
  const visits = await crowd.visitors(0.2, 3 * timeout, (_, id) => {
    if (id % 4 !== 0)
      return db.update('sold', sold => (ran.add(id), crowd.sleep(5).then(() => String(Number(sold) + 1))), { timeout })
    if (id % 40 === 0) return sell(crowd, db, 5)
    return db.transact<unknown>(tx => (id % 8 === 0 ? tx.get('sold') : raise(tx, 'other')), { timeout })
  })
  t.strictSame(failures(visits.filter((_, id) => id % 4 === 0)), [])
  const lateFailures = [...visits.entries()].filter(([, { error, calledAt }]) => error && calledAt > 2 * timeout)
  t.ok(lateFailures.length > 50)
  t.strictSame(
    lateFailures.filter(([id]) => ran.has(id)),
    []
  )
})

t.test('most calls that expire in a crowd share one error, which names their key', async t => {
  const crowd = await slowCrowd(40)
  const visits = await crowd.visitors(4, timeout / 2, () => places['pipelined updates']!.call(crowd, crowd.db(0)))
  const expiries = failures(visits).filter(error => !isRefusal(error))
  t.ok(new Set(expiries).size < expiries.length / 2, `${new Set(expiries).size} errors for ${expiries.length} calls`)
  t.match(expiries[expiries.length >> 1], { code: 'TIMED_OUT', fate: 'not-applied', message: /compete for .likes/ })
})

t.test('the schedule holds only the first calls of a key, however many wait', async t => {
  const crowd = await Crowd.start()
  const db = crowd.db(0)
  await crowd.hold(db, ['sold'], crowd.sleep(600))
  const orders = upTo(150).map(at =>
    db.transact(tx => Promise.all([raise(tx, `order/${at}`), raise(tx, 'sold'), crowd.sleep(10)]))
  )
  await crowd.sim.rest(100)
  t.equal(contentionOf(db.internals.session).footprint.writes.keys.size, 1 + 32)
  await crowd.sim.end(Promise.all(orders))
})

t.test('a holder that hangs fails no call behind the first ones either', async t => {
  const crowd = await Crowd.start()
  await crowd.hold(crowd.db(0), ['sold'])
  await t.resolves(crowd.sim.end(Promise.all(upTo(400).map(() => sell(crowd, crowd.db(1), 0, { timeout: 500 })))))
})

t.test('a lock refuses nobody behind one long holder, recovers after it, and keeps its order', async t => {
  const crowd = await slowCrowd()
  const holdMs = 1_200
  const tokens: number[] = []
  const lock = (db: Client, wait?: number) =>
    db.withLock('sale', ({ fencingToken }) => tokens.push(fencingToken), { wait })
  const capacity = await crowd.rate(6, 24, db => lock(db))
  void crowd.db(1).withLock('sale', () => crowd.sleep(holdMs))
  const isPatient = (id: number): boolean => id === 1_000
  const visits = await crowd.visitors(10 * capacity, 3_200, (_, id) =>
    lock(crowd.db(0), isPatient(id) ? undefined : 500)
  )
  t.strictSame(failures(visits.filter(({ endedAt }) => endedAt < holdMs)).filter(isRefusal), [])
  t.equal(visits.find((_, id) => isPatient(id))!.error, undefined)
  t.ok(rateBetween(visits, 2_200, 3_200) > 0.8 * capacity)
  t.strictSame(
    tokens,
    tokens.toSorted((a, b) => a - b)
  )
})

t.test('a burst that just fits, and 0.8 of the capacity with uneven runs, fail no call', async t => {
  const crowd = await Crowd.start()
  await crowd.rate(24, 24, db => sell(crowd, db, 200))
  t.strictSame(
    failures(await crowd.visitors(0.8 / 205, 40_000, (db, id) => sell(crowd, db, [10, 90, 200, 500][id % 4]!))),
    []
  )
})

t.test('a call whose first run was too slow for a second one commits if that is quicker', async t => {
  const crowd = await Crowd.start()
  let runs = 0
  const call = crowd.db(0).transact(async tx => {
    await raise(tx, 'sold')
    if (++runs === 1) await Promise.all([crowd.db(1).put('sold', '5'), crowd.sleep(4_000)])
  })
  await crowd.sim.end(call)
  t.equal(runs, 2)
})

t.test('a slow query that plain writes disturb seldom stalls the rest of its collection', async t => {
  const crowd = await Crowd.start()
  const orders = upTo(3).map(at =>
    createCollection(crowd.db(at), 'orders/', 'json', { indexes: { status: ['status'] } })
  )
  await crowd.sim.end(Promise.all(orders.map(each => each.ready())))
  const report = t.rejects(
    crowd.db(0).transact(
      async tx => {
        tx.put('open', String(await tx.in(orders[0]!.by.status).count({ where: { status: 'open' } })))
        await crowd.sleep(2_000)
      },
      { timeout: '12s' }
    ),
    { code: 'TIMED_OUT' }
  )
  const visits = await crowd.visitors(0.008, 12_000, (_, id) =>
    Promise.all([
      orders[1]!.put(`new-${id}`, { status: 'open' }),
      orders[2]!.update(`draft-${id}`, () => ({ status: 'draft' }))
    ])
  )
  await crowd.sim.end(report)
  t.ok(visits.filter(({ calledAt, endedAt }) => endedAt - calledAt > 200).length < visits.length / 4)
})

t.test('calls that signals end keep the rate too, and one whose signal never aborts commits', async t => {
  const crowd = await slowCrowd()
  const capacity = await crowd.rate(6, 24, () => sell(crowd, crowd.db(0), 10))
  const visits = await crowd.visitors(3 * capacity, 5 * timeout, (_, id) =>
    sell(crowd, crowd.db(0), 10, { signal: crowd.abortAfter(id % 20 === 0 ? 60_000 : timeout) })
  )
  t.ok(rateBetween(visits, 3 * timeout, 5 * timeout) > 0.85 * capacity)
  t.strictSame(failures(visits.filter((_, id) => id % 20 === 0)), [])
})

t.test('below the capacity, a pause of the node or a burst of slow calls fails no call', async t => {
  for (const pauseMs of [3_500, 4_200]) {
    const crowd = await Crowd.start()
    void crowd.sleep(500).then(() => crowd.sim.cluster.leader!.stall(pauseMs))
    t.strictSame(failures(await crowd.visitors(0.012, 7_000, db => sell(crowd, db, 50))), [], `${pauseMs} ms`)
  }
  const crowd = await Crowd.start()
  const visits = await crowd.visitors(0.02, 5_000, (db, id) =>
    id === 5 ? Promise.all(upTo(6).map(at => sell(crowd, crowd.db(at), 600))) : sell(crowd, db, 20)
  )
  t.strictSame(failures(visits), [])
})

t.test('the signal of a refused call ends that call immediately, and no other', async t => {
  const crowd = await slowCrowd()
  const signals = new Map<number, AbortSignal>()
  const visits = await crowd.visitors(0.2, 3 * timeout, (_, id) => {
    if (id > 400 && id % 3 !== 0) signals.set(id, crowd.abortAfter(5))
    return crowd.db(0).withLock('sale', () => crowd.sleep(10), { wait: timeout, signal: signals.get(id) })
  })
  const others = failures(visits.filter((_, id) => id > 400 && !signals.has(id)))
  t.strictSame(new Set(others.map(isRefusal)), new Set([true]))
  t.strictSame(
    [...signals.keys()].filter(id => visits[id]!.endedAt - visits[id]!.calledAt > 50),
    []
  )
})
