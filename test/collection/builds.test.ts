// Writes and `ready` while a unique index is built, and the refusals of indexes that a program does not declare.
import t from 'tap'
import { indexCommand } from '../../lib/collection/admin/index-admin.ts'
import { createCollection } from '../../lib/collection/collection.ts'
import { BuildForecast, measuringMs, stalledMs } from '../../lib/collection/scope/build-forecast.ts'
import { type Client, cmp, op, type WriteOptions } from '../../lib/index.ts'
import type { KvMachine } from '../../lib/state/kv/kv-machine.ts'
import { declaration, definitionOf } from '../helpers/machine/index-requests.ts'
import { collectionTest, errorOf, type SimCollections } from '../helpers/sim/sim-collections.ts'

const accountsOf = (db: Client) =>
  createCollection(db, 'r/', 'json', {
    unique: { email: { fields: [{ field: 'email', ignoreCase: true }], only: { closed: null } } }
  })
const building = { code: 'UNAVAILABLE', reason: 'index-building', fate: 'not-applied', retryable: true }

const stepMs = 50

/** Each step adds one record, and the record `0` is the last. A further writer wakes the node for the steps. */
async function withSlowBuild(world: SimCollections, length: number, body: () => Promise<void>): Promise<void> {
  const { other } = world
  await Promise.all(Array.from({ length }, (_, n) => other.put(`r/${n}`, `{"email":"a${n}"}`)))
  const definition = definitionOf('r/', ['~email'], { unique: true, only: { closed: [null] } })
  await other.internals.session.sendWrite(indexCommand(declaration(definition, 'r/', 1)))
  const { indexes } = world.sim.cluster.nodes[0]!.machine as unknown as KvMachine
  const begunAt = world.sim.now
  const dueBuild = () =>
    indexes.all.find(({ state, visitedKeys }) => state === 'building' && visitedKeys * stepMs < world.sim.now - begunAt)
  Object.defineProperty(indexes, 'nextBuild', { get: () => dueBuild() ?? null })
  const ended = new AbortController()
  const write = async (): Promise<void> => {
    while (!ended.signal.aborted) await Promise.all([other.put('busy', ''), world.sleep(stepMs)])
  }
  await Promise.all([write(), body().finally(() => ended.abort())])
}

collectionTest(t, 'during a build, only writes that provably keep their unique values pass', (t, world) =>
  withSlowBuild(world, 250, async () => {
    const { db, sim } = world
    const accounts = accountsOf(db)
    const begunAt = sim.now
    const edit = (old: unknown) => ({ ...(old as object), edited: true })
    await Promise.all([
      ...Array.from({ length: 4 }, () => accounts.update('0', edit)),
      db.transact(async tx => {
        tx.in(accounts).put('1', { ...edit((await tx.in(accounts).get('1'))?.value), email: 'A1' })
        tx.put('elsewhere', '{"email":"a0"}')
      }),
      accounts.put('closed', { email: 'a0', closed: true }),
      accounts.put('anonymous', {}),
      accounts.touch('2', { ttl: '1h' }),
      accounts.increment('counter'),
      accounts.delete('3')
    ])
    await t.rejects(accounts.put('0', { email: 'new' }, { ifRevision: 1 }), { code: 'CONDITION_FAILED' })
    t.ok(sim.now - begunAt < measuringMs / 2, 'they do not wait')
    const duplicate = { email: 'A0' }
    const { modRevision } = (await accounts.get('0'))!
    const waitedAt = sim.now
    t.match(await errorOf(accounts.put('new', duplicate)), building)
    const refused = [
      accounts.put('new', duplicate, { ifAbsent: true }),
      accounts.put('0', duplicate),
      accounts.put('0', duplicate, { ifRevision: 1e9 }),
      accounts.put('absent', duplicate, { ifRevision: 1 }),
      accounts.update('1', () => duplicate),
      accounts.update('closed', () => duplicate),
      accounts.sub('', 'utf8').append('new', JSON.stringify(duplicate)),
      accounts.txn().if(cmp('0').modRevision.eq(modRevision)).else(op.put('0', duplicate)).commit(),
      accounts.txn().if(cmp('0').modRevision.gt(1)).then(op.put('0', duplicate)).commit(),
      accounts.txn().if(cmp('0').version.eq(1)).then(op.put('0', duplicate)).commit(),
      accounts
        .txn()
        .if(cmp('1').value.eq({ email: 'a1' }))
        .then(op.put('1', duplicate))
        .commit()
    ]
    for (const error of await Promise.all(refused.map(errorOf))) t.match(error, building)
    t.ok(sim.now - waitedAt < 1_100, 'only the first one waits')
    await t.resolves(accounts.txn().if(cmp('0').value.eq(duplicate)).then(op.put('0', duplicate)).commit())
    await t.resolves(world.other.put('r/other', '{"email":"other"}'))
    await t.rejects(accounts.ready({ timeout: 50 }), { code: 'TIMED_OUT', message: /'email' is still being built/ })
    await t.rejects(accounts.ready({ signal: AbortSignal.abort(new Error('enough')) }), /enough/)
    await accounts.ready()
    t.match(await errorOf(accounts.put('new', duplicate)), { reason: 'not-unique' })

    await world.rebuild(1, true)
    const started = accountsOf(sim.client().db)
    t.match(await errorOf(started.put('new', duplicate)), { reason: 'not-unique' }, 'a guard checks a rebuild')
    await t.resolves(started.put('new', { email: 'new' }))
    const closed = errorOf(accounts.ready())
    await db.close()
    t.match(await closed, { message: /closed/ })
  })
)

collectionTest(t, 'a short build fails no write', (t, world) =>
  withSlowBuild(world, 10, async () => {
    const errors = await Promise.all(['A0', 'new'].map(email => errorOf(accountsOf(world.db).put(email, { email }))))
    t.strictSame(
      errors.map(error => error?.reason),
      ['not-unique', undefined]
    )
  })
)

for (const length of [5, 9])
  collectionTest(t, `a query and \`ready\` end soon after a build of ${length} steps`, (t, world) =>
    withSlowBuild(world, length, async () => {
      const { db, sim } = world
      const { indexes } = sim.cluster.nodes[0]!.machine as unknown as KvMachine
      const begunAt = sim.now
      const timeOf = (wait: Promise<unknown>) => wait.then(() => sim.now - begunAt)
      const waits = [accountsOf(db).ready(), accountsOf(db).by.email.count()].map(timeOf)
      while (indexes.all[0]!.state === 'building') await world.sleep(1)
      const buildMs = sim.now - begunAt
      for (const ms of await Promise.all(waits)) t.ok(ms < 1.2 * buildMs, `${ms} ms for a build of ${buildMs} ms`)
    })
  )

const patient = { timeout: '1m' } as const

collectionTest(t, 'a write waits for a build that ends within its own time, and stores no duplicate', (t, world) =>
  withSlowBuild(world, 60, async () => {
    const { db, sim } = world
    const put = (email: string, options: WriteOptions) => errorOf(accountsOf(db).put(email, { email }, options))
    const begunAt = sim.now
    const earlier = db.put('earlier', '', { timeout: 100 })
    const waiting = Promise.all([put('new', patient), put('A0', patient), errorOf(db.put('later', '', patient))])
    const hurried = await Promise.all([put('b', { timeout: '2s' }), put('c', { ...patient, notAfter: '2s' })])
    t.match(hurried, [building, building])
    t.ok(sim.now - begunAt < 1_100, 'those without enough time fail early, and do not end the wait of the others')
    const refusedAt = sim.now
    t.match(await put('d', { timeout: '1s' }), building)
    t.ok(sim.now - refusedAt < 10, 'from then on, they fail immediately')
    t.strictSame(
      (await waiting).map(error => error?.reason),
      [undefined, 'not-unique', undefined]
    )
    t.ok(sim.now - begunAt > 2_500, `the build has taken ${sim.now - begunAt} ms`)
    t.ok((await db.get('later'))!.modRevision > (await db.get('r/new'))!.modRevision, 'the order is kept')
    await earlier
  })
)

collectionTest(t, 'a write whose own wait has taken most of its time still lets an earlier one wait', (t, world) =>
  withSlowBuild(world, 40, async () => {
    const { db, other } = world
    await Promise.all(Array.from({ length: 48 }, (_, n) => other.put(`t/${n}`, '{}')))
    const definition = definitionOf('t/', ['code'], { unique: true })
    await other.internals.session.sendWrite(indexCommand(declaration(definition, 't/', 1)))
    const writes = [
      createCollection(db, 't/', 'json', { unique: { code: ['code'] } }).put('a', { code: 1 }, patient),
      accountsOf(db).put('b', { email: 'b' }, { timeout: '4s' })
    ]
    t.strictSame(await Promise.all(writes.map(errorOf)), [null, null])
  })
)

collectionTest(t, 'a write does not wait for a build whose keys cannot be counted', (t, world) =>
  withSlowBuild(world, 60, async () => {
    const { db } = world.sim.client({
      observe: call => ('kind' in call && call.kind === 'count' ? Promise.reject(new Error('refused')) : call.promise)
    })
    t.match(await errorOf(accountsOf(db).put('new', { email: 'new' }, patient)), building)
  })
)

collectionTest(t, 'a client that closes completes its waiting write', (t, world) =>
  withSlowBuild(world, 30, async () => {
    await Promise.all([accountsOf(world.db).put('new', { email: 'new' }), world.db.close()])
    t.ok(await world.other.get('r/new'))
  })
)

collectionTest(t, 'a waiting write gives up before it makes a later one fail', (t, world) =>
  withSlowBuild(world, 120, async () => {
    const { sim } = world
    const laterWrites: Record<string, (db: Client) => Promise<unknown>> = {
      'a short timeout': db => db.put('later', '', { timeout: 100 }),
      'a long timeout': db => db.put('later', '', { timeout: '4s' }),
      notAfter: db => db.put('later', '', { ...patient, notAfter: 20 }),
      'a record that needs no index': db => accountsOf(db).put('anonymous', {}, { timeout: 300 })
    }
    const trials = Object.entries(laterWrites).flatMap(([name, write]) =>
      [100, 108, 116, 1_500].map(async delayMs => {
        const { db } = sim.client()
        const held = ['a', 'b'].map(email => errorOf(accountsOf(db).put(email, { email }, patient)))
        await world.sleep(delayMs)
        const calledAt = sim.now
        t.equal(await errorOf(write(db)), null, `${name}, after ${delayMs} ms`)
        t.ok(sim.now - calledAt < 1_000, 'it does not wait in vain')
        t.match(await Promise.all(held), [building, building])
      })
    )
    await Promise.all(trials)
    t.strictSame(await world.other.getMany(['r/a', 'r/b']), [null, null])
  })
)

void t.test('the forecast follows the rate of a build, and begins anew after a stall', async t => {
  const forecast = new BuildForecast(0)
  const endsAt = (now: number, visitedKeys: number): number => forecast.update([{ id: 1, visitedKeys }], 1_000, now)
  t.equal(endsAt(0, 500), -Infinity)
  t.equal(endsAt(measuringMs, 500), Infinity)
  t.equal(endsAt(1_000, 600), 5_000)
  t.equal(endsAt(stalledMs, 600), 5 * stalledMs)
  t.equal(endsAt(1_000 + stalledMs, 600), Infinity)
  t.equal(endsAt(1_100 + stalledMs, 700), 1_400 + stalledMs)
  const builds = [700, 0, 5_000].map((visitedKeys, at) => ({ id: at + 1, visitedKeys }))
  t.equal(forecast.update(builds, 1_000, 1_100 + stalledMs), 2_400 + stalledMs, 'a new build catches up first')
})

collectionTest(t, '`ready` declares a dropped index again, and rejects for an invalid one', async (t, world) => {
  const accounts = accountsOf(world.db)
  await accounts.ready()
  await world.drop(1)
  await accounts.ready()
  const { indexes } = world.sim.cluster.nodes[0]!.machine as unknown as KvMachine
  indexes.markInvalid(indexes.withId(2)!)
  await t.rejects(accounts.ready(), { code: 'CONDITION_FAILED', message: /stretto index rebuild 2/ })
})

collectionTest(
  t,
  'a refusal says how to drop the index exactly if the program does not declare it',
  async (t, world) => {
    const { db, other, sim } = world
    const exact = createCollection(db, 'r/', 'json', { unique: { email: ['email'] } })
    await exact.put('a', { email: 'ada' })
    await accountsOf(sim.client().db).ready()
    const dropped = async (write: Promise<unknown>) => {
      const error = await errorOf(write)
      t.match(error, { reason: 'not-unique', fields: ['email'], fate: 'not-applied', operationId: /-/ })
      return /does not declare that index.*stretto index drop (\d+)/.exec(error!.message)?.[1]
    }
    const own = { email: 'ada', closed: true }
    t.equal(await dropped(exact.put('b', own)), undefined)
    t.equal(await dropped(exact.put(' index 7 (', { email: 'ADA' })), '2')
    t.equal(await dropped(db.transact(tx => tx.in(exact).put('b', { email: 'ADA' }))), '2')
    t.equal(await dropped(other.sub('r/', 'json').put('b', own)), '1')
    t.equal(await dropped(other.sub('r/', 'bytes').put('b', Buffer.from(JSON.stringify(own)))), undefined)
    await world.rebuild(1)
    await world.sleep(1_000)
    t.equal(await dropped(exact.put('b', own)), undefined, 'a rebuild has changed the id')
    accountsOf(other)
    t.equal(await dropped(other.put('r/b', '{"email":"ADA"}')), undefined, 'its collection has not been used')
  }
)

collectionTest(t, 'a value that cannot be decoded is named with its whole key', async (t, { db }) => {
  const key = 'k'.repeat(200)
  await db.put(`r/${key}`, '{')
  await t.rejects(accountsOf(db).get(key), { message: `the value of 'r/${key}' cannot be decoded` })
})
