// Locks, semaphores and elections of several clients, in virtual time with real state machines.
import t from 'tap'
import type { Held } from '../../../lib/client/client.ts'
import type { Client } from '../../../lib/client/kv-client.ts'
import type { LockContext } from '../../../lib/client/lock/acquisition.ts'
import { type CandidateStore, Election } from '../../../lib/client/lock/election.ts'
import { type QueuePosition, type QueueStore, WaitQueue } from '../../../lib/client/lock/wait-queue.ts'
import { op } from '../../../lib/client/txn/operations.ts'
import { type SimClient, SimClients } from '../../helpers/sim/sim-clients.ts'

// The client prints each loss for which a test has taken no signal.
t.capture(console, 'error')

/** What was acquired, in order; nothing is released by itself. */
function asking(ask: () => Promise<Held>, name: string, order: string[], held = new Map<string, Held>()) {
  ask().then(
    one => {
      order.push(name)
      held.set(name, one)
    },
    (error: unknown) => order.push(`${name}: ${String((error as { readonly code?: string }).code)}`)
  )
  return held
}

const terms = { value: new Uint8Array(0), ttl: 60_000, ifEmpty: false }

function queueStoreOf(db: Client): QueueStore {
  return db.sub('queue/', 'bytes')
}

void t.test('a lock, its release and a refusal cost one log entry each', async t => {
  const sim = await new SimClients(21).awaitBootstrap()
  const [one, two] = (await sim.clients(2)) as [SimClient, SimClient]
  const entries = (): number => Math.max(...sim.cluster.nodes.map(({ node }) => node!.raft.status.last.index))
  const before = entries()
  const held = await sim.end(one.db.lock('job'))
  t.match(await sim.rejection(two.db.lock('job', { wait: 0 })), {
    code: 'CONDITION_FAILED'
  })
  await sim.end(held.release())
  t.equal(entries() - before, 3)
})

void t.test('a lock is granted in the order of the requests, with rising tokens', async t => {
  const sim = await new SimClients(1).awaitBootstrap()
  const clients = await sim.clients(5)
  const order: string[] = []
  const held = new Map<string, Held>()
  for (const { db, name } of clients) {
    asking(() => db.lock('jobs/42', { ttl: 5000 }), name, order, held)
    await sim.rest(50)
  }
  for (const [at, { name }] of clients.entries()) {
    await sim.rest(200)
    t.equal(order.length, at + 1)
    t.equal(order.at(-1), name)
    await sim.end(held.get(name)!.release())
    t.match(held.get(name)!.signal.reason, { code: 'LOCK_LOST' })
    t.throws(() => held.get(name)!.check(), { code: 'LOCK_LOST' })
  }
  const tokens = [...held.values()].map(({ fencingToken }) => fencingToken)
  t.same(
    tokens,
    tokens.toSorted((a, b) => a - b)
  )
  t.equal(new Set(tokens).size, 5)
  t.equal(await sim.end(clients[0]!.db.count()), 0, 'nothing is left behind')
})

void t.test('a release wakes only the next waiting client', async t => {
  const sim = await new SimClients(2).awaitBootstrap()
  const clients = await sim.clients(8)
  const order: string[] = []
  const held = new Map<string, Held>()
  for (const { db, name } of clients) {
    asking(() => db.lock('l'), name, order, held)
    await sim.rest(50)
  }
  await sim.rest(500)
  const reads = (): number => sim.cluster.nodes.reduce((sum, { node }) => sum + node!.counters.reads, 0)
  const before = reads()
  await sim.end(held.get('c2')!.release())
  await sim.rest(500)
  t.same(order, ['c2', 'c3'])
  t.ok(reads() - before <= 2, `${reads() - before} reads for one release`)
})

void t.test('a waiting client costs the same however many wait, and their order is that of joining', async t => {
  const sim = await new SimClients(9).awaitBootstrap()
  const [one, two] = (await sim.clients(2)) as [SimClient, SimClient]
  const queue = new WaitQueue(queueStoreOf(one.db))
  // The clocks of the clients differ, so that they do not join in the order of their names.
  const joining = Array.from({ length: 40 }, (_, at) => `!${String((at * 7) % 41).padStart(2, '0')}`)
  const order: string[] = []
  const never = new AbortController().signal
  for (const name of joining) {
    const position = await sim.end(queue.enter({ ...terms, name }, {}))
    void queue.untilFirst(position!, never).then(() => {
      order.push(name)
      return one.db.leases.revoke(position!.leaseId)
    })
  }
  await sim.rest(10_000)
  t.same(order, joining)

  for (let from = 0; from < 12_000; from += 3000) {
    const puts = Array.from({ length: 3000 }, (_, at) =>
      op.put(`\0lock\0busy\0${String(from + at).padStart(14, '0')}`, '')
    )
    await sim.end(
      two.db
        .txn()
        .then(...puts)
        .commit()
    )
  }
  const waiting = two.db.lock('busy', { ttl: 60_000, wait: '1s' })
  t.match(await sim.rejection(waiting), { code: 'TIMED_OUT' }, 'more than 10,000 can wait')
})

void t.test('a client notices that the key before its own is deleted while it reads the queue', async t => {
  const sim = await new SimClients(11).awaitBootstrap()
  const [{ db }] = (await sim.clients(1)) as [SimClient]
  const store = queueStoreOf(db)
  const others: QueuePosition[] = []
  const revokeLast = (): Promise<unknown> => db.leases.revoke(others.pop()!.leaseId)
  let pages = 0
  const queue = new WaitQueue({
    txn: () => store.txn(),
    watch: options => store.watch(options),
    range: options => {
      const range = store.range(options)
      const next = range.next.bind(range)
      // The second page follows the deletion of the key that was found on the first one.
      const deleted = ++pages === 2 ? revokeLast() : null
      range.next = async () => {
        await deleted
        return next()
      }
      return range
    }
  })
  // The client has the lowest name and joins last, so that all keys before its own are on an earlier page.
  const joining = Array.from({ length: 257 }, (_, at) => queue.enter({ ...terms, name: `!${100 + at}` }, {}))
  for (const other of await sim.end(Promise.all(joining))) others.push(other!)
  const position = await sim.end(queue.enter({ ...terms, name: '!0' }, {}))
  const first = queue.untilFirst(position!, new AbortController().signal)
  await sim.rest(100)
  await sim.end(revokeLast())
  await sim.rest(1000)
  t.ok(pages >= 2)
  await sim.end(Promise.all(others.map(({ leaseId }) => db.leases.revoke(leaseId))))
  await sim.end(first)
})

void t.test('a waiter finds the holder behind a whole page of names that have joined later', async t => {
  const sim = await new SimClients(12, 1).awaitBootstrap()
  const { db } = sim.client()
  const queue = new WaitQueue(queueStoreOf(db))
  const names = ['!0', '!8', '!9', ...Array.from({ length: 300 }, (_, at) => `!${100 + at}`)]
  const [holder, leaver, waiter] = await sim.end(Promise.all(names.map(name => queue.enter({ ...terms, name }, {}))))
  let isFirst = false
  void queue.untilFirst(waiter!, new AbortController().signal).then(() => (isFirst = true))
  for (const position of [leaver, holder]) {
    await sim.end(db.leases.revoke(position!.leaseId))
    await sim.rest(500)
    t.equal(isFirst, position === holder)
  }
})

void t.test('a lock passes on in two round trips, also among waiters that have joined together', async t => {
  const sim = await new SimClients(13, 1, undefined, { delayMsMin: 75, delayMsMax: 75 }).awaitBootstrap()
  const { db } = sim.client()
  const heldAt: number[] = []
  await sim.end(Promise.all(Array.from({ length: 30 }, () => db.withLock('l', () => heldAt.push(sim.now)))))
  t.equal(Math.round((heldAt[29]! - heldAt[0]!) / 29 / 150), 2)
})

void t.test('crashed clients leave the queue when their leases end', async t => {
  const sim = await new SimClients(3).awaitBootstrap()
  const clients = await sim.clients(4)
  const [first, second, third, fourth] = clients as [SimClient, SimClient, SimClient, SimClient]
  const order: string[] = []
  const held = new Map<string, Held>()
  for (const { db, name } of clients) {
    asking(() => db.lock('l', { ttl: 2000 }), name, order, held)
    await sim.rest(50)
  }
  sim.die(second)
  await sim.rest(5000)
  t.same(order, ['c2'], 'the third waits for the first now')
  sim.die(first)
  const died = sim.now
  await sim.rest(4000)
  t.same(order, ['c2', 'c4'])
  t.ok(sim.now - died >= 2000)
  await sim.end(held.get(third.name)!.release())
  await sim.rest(200)
  t.equal(order.at(-1), fourth.name)
})

void t.test('the errors of a lock name only causes that the client has seen', async t => {
  const sim = await new SimClients(4).awaitBootstrap()
  const [one, two] = (await sim.clients(2)) as [SimClient, SimClient]
  const revoked = await sim.end(one.db.lock('l'))
  t.match(await sim.rejection(one.db.lock('l', { wait: 0 })), { message: 'is held by this client' })
  await sim.end(two.db.leases.revoke((await sim.end(two.db.holders('lock', 'l')))[0]!.leaseId))
  await sim.rest(5000)
  t.match(revoked.signal.reason, { code: 'LOCK_LOST', message: 'the lease was revoked or has expired' })

  const closed = await sim.end(one.db.lock('l'))
  const waiting = two.db.lock('l', { wait: '1s' })
  await sim.rest(500)
  sim.cluster.links.cut(
    [two.name],
    sim.cluster.nodes.map(({ id }) => id)
  )
  await sim.end(one.db.close())
  t.match(closed.signal.reason, { code: 'LOCK_LOST', message: 'the client is closed' })
  t.match(await sim.rejection(waiting), { message: /^the lock 'l' was not acquired within 1000 ms$/ })
})

void t.test('a wait ends by timeout, by signal or at once, and leaves the queue intact', async t => {
  const sim = await new SimClients(4).awaitBootstrap()
  const [one, two, three] = (await sim.clients(3)) as [SimClient, SimClient, SimClient]
  const lock = await sim.end(one.db.lock('l'))
  t.match(await sim.rejection(two.db.lock('l', { wait: 0 })), {
    code: 'CONDITION_FAILED',
    fate: 'not-applied',
    message: "the lock 'l' is held by another client"
  })
  const before = sim.now
  t.match(await sim.rejection(two.db.lock('l', { wait: '300ms' })), {
    code: 'TIMED_OUT',
    fate: 'not-applied',
    message: "the lock 'l' is still held by another client after 300 ms"
  })
  for (let wait = 1; wait < 10; wait += 2) {
    const expected = { code: 'TIMED_OUT', fate: 'not-applied' }
    t.match(await sim.rejection(two.db.lock('l', { wait })), expected, `also while it joins: ${wait} ms`)
  }
  t.ok(sim.now - before >= 300 && sim.now - before < 400)
  const controller = new AbortController()
  const given = two.db.lock('l', { signal: controller.signal })
  await sim.rest(200)
  const waiting = three.db.lock('l')
  await sim.rest(200)
  controller.abort(new Error('no longer'))
  t.match(await sim.rejection(given), { message: 'no longer' })
  await sim.rest(200)
  await sim.end(lock.release())
  await sim.end(waiting)
  for (const name of ['', 'a\0b']) t.match(await sim.rejection(one.db.lock(name)), { code: 'BAD_REQUEST' })
  t.match(await sim.rejection(one.db.lock('l', { ttl: 10 })), { code: 'BAD_REQUEST' })
})

void t.test('a holder that cannot renew is notified before its lease ends; later writes are rejected', async t => {
  const sim = await new SimClients(5).awaitBootstrap()
  const [one, two] = (await sim.clients(2)) as [SimClient, SimClient]
  const namespace = one.db.namespace('team/')
  const lock = await sim.end(namespace.lock('l', { ttl: 3000 }))
  let lostAt = 0
  lock.signal.addEventListener('abort', () => {
    lostAt = sim.now
  })
  t.match(await sim.end(namespace.put('x', '1', { fencing: lock })), { revision: lock.fencingToken + 1 })
  for (const { id } of sim.cluster.nodes) sim.cluster.memoryNetwork.cut(one.name, id)
  const cutAt = sim.now
  const next = await sim.end(two.db.namespace('team/').lock('l'))
  t.match(lock.signal.reason, { code: 'LOCK_LOST' })
  t.ok(lostAt > 0 && lostAt < sim.now && lostAt < cutAt + 3000, `lost at ${lostAt}, held again at ${sim.now}`)
  t.ok(next.fencingToken > lock.fencingToken)
  for (const { id } of sim.cluster.nodes) sim.cluster.memoryNetwork.heal(one.name, id)
  t.match(await sim.rejection(namespace.put('x', '2', { fencing: lock })), { code: 'FENCED', fate: 'not-applied' })
  t.match(await sim.rejection(namespace.delete('x', { fencing: lock })), { code: 'FENCED', fate: 'not-applied' })
  await sim.end(two.db.namespace('other/').delete('x', { fencing: next }))
  t.match(await sim.end(namespace.get('x')), { value: '1' })
})

void t.test('a signal that is asked for only after the lock was lost or released has aborted', async t => {
  const sim = await new SimClients(15).awaitBootstrap()
  const [one] = (await sim.clients(1)) as [SimClient]
  const released = await sim.end(one.db.lock('released'))
  await sim.end(released.release())
  t.match(released.signal.reason, { code: 'LOCK_LOST', message: /it was released/ })
  const lost = await sim.end(one.db.lock('lost', { ttl: 2000 }))
  const lease = await sim.end(one.db.lease({ ttl: 2000 }))
  for (const { id } of sim.cluster.nodes) sim.cluster.memoryNetwork.cut(one.name, id)
  await sim.rest(5000)
  t.match(lost.signal.reason, { code: 'LOCK_LOST', message: /could not be renewed/ })
  t.match(lease.lost.reason, { code: 'LEASE_NOT_FOUND' })
  t.equal(lost.signal, lost.signal)
  try {
    lost.check()
    t.fail('it is lost')
  } catch (error) {
    t.equal(error, lost.signal.reason)
  }
  for (const { id } of sim.cluster.nodes) sim.cluster.memoryNetwork.heal(one.name, id)
  await sim.end(lost.release())
  t.match(lost.signal.reason, { message: /could not be renewed/ }, 'a release does not change the reason')
})

void t.test('a process that stalls for longer than its lease notices that it has lost the lock', async t => {
  const sim = await new SimClients(6).awaitBootstrap()
  const [one, two] = (await sim.clients(2)) as [SimClient, SimClient]
  const lock = await sim.end(one.db.lock('l', { ttl: 2000 }))
  sim.halt(one, 10_000)
  const next = await sim.end(two.db.lock('l'))
  t.notOk(lock.signal.aborted, 'it cannot know')
  await sim.rest(10_000)
  t.match(lock.signal.reason, { code: 'LOCK_LOST' })
  t.notOk(next.signal.aborted)
  const refused = await sim.end(one.db.put('guarded', 'late', { fencing: lock }).catch((error: unknown) => error))
  t.match(refused, { code: 'FENCED', fate: 'not-applied' }, 'the store looks at the token')
})

void t.test('a lock survives a change of the leader', async t => {
  const sim = await new SimClients(7).awaitBootstrap()
  const [one, two] = (await sim.clients(2)) as [SimClient, SimClient]
  const lock = await sim.end(one.db.lock('l', { ttl: 5000 }))
  const waiting = two.db.lock('l')
  await sim.rest(100)
  const { leader } = sim.cluster
  leader!.crash('power')
  await sim.rest(10_000)
  leader!.start()
  await sim.rest(2000)
  t.notOk(lock.signal.aborted)
  await sim.end(one.db.put('x', '1', { fencing: lock }))
  await sim.end(lock.release())
  t.ok((await sim.end(waiting)).fencingToken > lock.fencingToken)
})

void t.test('a semaphore grants its permits in the order of the requests', async t => {
  const sim = await new SimClients(8).awaitBootstrap()
  const clients = await sim.clients(6)
  const order: string[] = []
  const held = new Map<string, Held>()
  for (const { db, name } of clients) {
    asking(() => db.semaphore('api', 3).acquire({ ttl: 2000 }), name, order, held)
    await sim.rest(50)
  }
  await sim.rest(500)
  t.same(order, ['c2', 'c3', 'c4'])
  const seventh = sim.client()
  t.match(await sim.rejection(seventh.db.semaphore('api', 3).acquire({ wait: 0 })), { code: 'CONDITION_FAILED' })
  t.match(await sim.rejection(seventh.db.semaphore('api', 3).acquire({ wait: 100 })), { code: 'TIMED_OUT' })
  await sim.end(held.get('c3')!.release())
  await sim.rest(300)
  t.same(order.slice(3), ['c5'])
  sim.die(clients[0]!)
  await sim.rest(5000)
  t.same(order.slice(3), ['c5', 'c6'])
  await sim.end(Promise.all(['c4', 'c5'].map(name => held.get(name)!.release())))
  await sim.rest(300)
  t.same(order.slice(3), ['c5', 'c6', 'c7'])
  const free = await sim.end(seventh.db.semaphore('api', 3).acquire({ wait: 0 }))
  t.ok(free.fencingToken > held.get('c7')!.fencingToken)
  t.throws(() => seventh.db.semaphore('api', 0), { code: 'BAD_REQUEST' })
})

void t.test('clients that do not wait get all free permits of a semaphore, and no more', async t => {
  const sim = await new SimClients(12).awaitBootstrap()
  const clients = await sim.clients(6)
  const acquire = ({ db }: SimClient, wait?: number): Promise<Held> => db.semaphore('api', 3).acquire({ wait })
  const outcomes = await sim.end(Promise.allSettled(clients.map(client => acquire(client, 0))))
  const held = outcomes.flatMap(outcome => (outcome.status === 'fulfilled' ? [outcome.value] : []))
  t.equal(held.length, 3)
  for (const outcome of outcomes)
    if (outcome.status === 'rejected') t.match(outcome.reason, { code: 'CONDITION_FAILED' })

  const waiting = acquire(clients[0]!)
  await sim.rest(100)
  t.match(await sim.rejection(acquire(clients[1]!, 0)), { code: 'CONDITION_FAILED' }, 'none is free')
  await sim.end(Promise.all(held.map(permit => permit.release())))
  const together = [waiting, ...clients.slice(1, 3).map(client => acquire(client, 0))]
  t.equal((await sim.end(Promise.all(together))).length, 3, 'one that waited and two that do not')
  t.match(await sim.rejection(acquire(clients[3]!, 0)), { code: 'CONDITION_FAILED' })
})

void t.test('a failed attempt to get a permit without waiting does not make the next one fail', async t => {
  const sim = await new SimClients(13).awaitBootstrap()
  const [holder, failing, next] = (await sim.clients(3)) as [SimClient, SimClient, SimClient]
  const acquire = ({ db }: SimClient): Promise<Held> => db.semaphore('api', 1).acquire({ wait: 0 })
  const held = await sim.end(acquire(holder))
  // It dies before it can revoke its lease.
  const failed = acquire(failing).finally(() => sim.die(failing))
  t.match(await sim.rejection(failed), { code: 'CONDITION_FAILED' })
  await sim.end(held.release())
  await sim.end(acquire(next))
})

void t.test('while a leader stays, asking for it does not read the other candidates', async t => {
  const sim = await new SimClients(10).awaitBootstrap()
  const [one, two] = (await sim.clients(2)) as [SimClient, SimClient]
  const held = await sim.end(one.db.election('e').campaign('one'))
  void two.db.election('e').campaign('two')
  await sim.rest(200)
  const store = two.db.namespace('\0election\0e\0')
  let ranges = 0
  const candidates: CandidateStore<string> = {
    get: (key, options) => store.get(key, options),
    range: options => {
      ranges++
      return store.range(options)
    },
    watch: options => store.watch(options)
  }
  const election = new Election<string>({} as LockContext, candidates, value => Buffer.from(String(value)))
  for (let times = 0; times < 3; times++) t.match(await sim.end(election.leader()), { value: 'one' })
  t.equal(ranges, 1)
  await sim.end(held.release())
  t.match(await sim.end(election.leader()), { value: 'two' })
})

void t.test('an election has one leader at a time, which all clients observe', async t => {
  const sim = await new SimClients(9).awaitBootstrap()
  const [one, two, three] = (await sim.clients(3)) as [SimClient, SimClient, SimClient]
  const seen: (string | null)[] = []
  const controller = new AbortController()
  const watching = (async () => {
    for await (const leader of three.db.election('e').observe({ signal: controller.signal })) {
      seen.push(leader === null ? null : leader.value)
    }
  })()
  watching.catch(() => {})
  await sim.rest(500)
  const first = one.db.election('e')
  const held = await sim.end(first.campaign('one', { ttl: 2000 }))
  const campaign = two.db.election('e').campaign('two', { ttl: 2000 })
  await sim.rest(200)
  t.same(await sim.end(three.db.election('e').leader()), { value: 'one', fencingToken: held.fencingToken })
  await sim.end(first.resign())
  await sim.end(first.resign())
  const second = await sim.end(campaign)
  await sim.end(two.db.put('x', '1', { fencing: second }))
  t.match(await sim.rejection(one.db.put('x', '2', { fencing: held })), { code: 'FENCED' })
  sim.die(two)
  await sim.rest(5000)
  t.same(seen, [null, 'one', 'two', null])
  t.equal(await sim.end(three.db.election('e').leader()), null)
  controller.abort(new Error('enough'))
  t.match(await sim.rejection(watching), { message: 'enough' })
})

void t.test('`return` ends an observation that waits for the next leader', async t => {
  const sim = await new SimClients(14).awaitBootstrap()
  const { db } = sim.client()
  const leaders = db.election('e').observe()
  t.same(await sim.end(leaders.next()), { done: false, value: null })
  const next = leaders.next()
  await sim.rest(100)
  t.same(await sim.end(leaders.return()), { done: true, value: undefined })
  t.same(await sim.end(next), { done: true, value: undefined })
})
