// A client keeps running while the disks of all nodes return to an earlier snapshot.
import { t } from 'tap'
import { Client } from '../../lib/client/kv-client.ts'
import { createCollection } from '../../lib/collection/collection.ts'
import { MemoryNet } from '../../lib/network/memory-net.ts'
import { keyValueMachines } from '../../lib/sim/node/machines.ts'
import { ProcessRun } from '../../lib/sim/world/scheduler.ts'
import { freshSeeds } from '../helpers/seeds.ts'
import { ClonedDirectories } from '../helpers/sim/cloned-directories.ts'
import { macrotask } from '../helpers/time/arbitrary-event-order.ts'

class Site extends ClonedDirectories {
  readonly nodes
  readonly process = new ProcessRun('db')
  readonly db: Client
  readonly other: Client

  constructor(seed: number) {
    const ids = seed % 2 === 0 ? ['n1', 'n2', 'n3'] : ['n1']
    super(seed, ids, keyValueMachines)
    this.nodes = ids.map(id => this.machine(id))
    this.db = this.#connect(this.process)
    this.other = this.#connect(new ProcessRun('other'))
  }

  #connect(process: ProcessRun): Client {
    const env = this.world.env(process, this.world.random(process.name))
    const endpoints = this.nodes.map(({ parts }) => parts.address)
    return new Client({ env, net: new MemoryNet(this.network, env, process.name) }, endpoints, { timeout: '20s' })
  }

  /** Returns the function that restarts all nodes from this snapshot. */
  snapshot(): () => void {
    const copies = this.nodes.map(node => this.clone(node, `snapshot of ${node.id}`))
    return () => {
      for (const node of this.nodes) node.crash('killed')
      for (const [at, node] of this.nodes.entries()) node.disk.copyFrom(copies[at]!.disk)
      for (const node of this.nodes) node.start()
    }
  }

  sleep(ms: number): Promise<void> {
    return new Promise(resolve => this.world.after(ms, null, resolve))
  }

  /** Virtual time passes whenever `body` waits. */
  async run(body: (site: Site) => Promise<void>): Promise<void> {
    let hasEnded = false
    const ended = body(this).finally(() => (hasEnded = true))
    ended.catch(() => {})
    await macrotask()
    await this.until('the test has ended', () => hasEnded, 300_000)
    await ended
  }
}

for (const seed of [1, 2, ...freshSeeds(2)]) {
  t.test(`mirrors, watches and live queries follow each rollback (seed ${seed})`, t =>
    new Site(seed).run(async site => {
      const { db, other } = site
      const random = site.world.random('writes')
      const write = (key = `r/${random.below(8)}`) => other.put(key, JSON.stringify({ n: random.below(1e9) }))
      const mirror = await db.mirror({ prefix: 'r/' })
      const reported = new Map<string, unknown>()
      mirror.on('change', changes => {
        for (const { type, entry } of changes) {
          if (type === 'put') reported.set(entry.key, entry)
          else reported.delete(entry.key)
        }
      })
      const live = createCollection(db, 'r/', 'json', { indexes: { n: ['n'] } }).by.n.live({ limit: 100 })
      await live.next()
      for (let round = 0; round < 2; round++) {
        await write()
        await site.sleep(100)
        const rollBack = site.snapshot()
        const lost = await write('r/same')
        for (let count = 0; count < 20; count++) await write()
        await live.next()
        const strict = db.watch({ key: 'quiet', lost: 'throw' })
        const failure = strict.next().catch((error: unknown) => error)
        const resumed = db.watch({ key: 'quiet', fromRevision: lost.revision + 21, progress: '1s' })
        await site.sleep(100)
        site.process.stalledUntil = site.world.now + 6_000
        rollBack()
        t.equal((await write('r/same')).revision, lost.revision, 'the same revision now has another value')
        await site.sleep(10_000)
        await write()
        await site.sleep(2_000)

        const stored = await other.range({ prefix: 'r/' }).toArray()
        t.strictSame([...mirror], stored)
        t.strictSame(reported, new Map(stored.map(entry => [entry.key, entry])))
        const shown = (await live.next()).value!.entries.map(({ value }) => JSON.stringify(value))
        t.strictSame(shown.toSorted(), stored.map(({ value }) => value).toSorted())
        t.match(await failure, { code: 'COMPACTED', message: /earlier state/ })
        for (const mark of ['reset', 'synced', 'progress']) t.has((await resumed.next()).value, { [mark]: true })
        await resumed.return?.()
      }
    })
  )

  t.test(`a client that has only written continues with session reads and writes (seed ${seed})`, t =>
    new Site(seed).run(async site => {
      const { db } = site
      await db.put('k', 'kept')
      await site.sleep(100)
      const rollBack = site.snapshot()
      for (let count = 0; count < 100; count++) await db.put('k', 'lost')
      rollBack()
      t.equal((await db.get('k', { consistency: 'session', timeout: '5s' }))!.value, 'kept')
      await db.put('k', 'new')
      t.equal((await db.get('k'))!.value, 'new')
    })
  )

  t.test(`restarts, and reads that writes overtake, are no rollback (seed ${seed})`, t =>
    new Site(seed).run(async site => {
      const { db } = site
      const watch = db.watch({ key: 'count', lost: 'throw' })
      for (let count = 1; count <= 30; count++) {
        const calls = Promise.all([db.count({ prefix: '' }), db.increment('count'), db.get('count')])
        await site.sleep(count % 4)
        for (const node of count % 5 === 0 ? site.nodes : []) {
          node.crash('power')
          node.start()
        }
        await calls
        t.equal((await watch.next()).value!.changes[0]!.entry.value, String(count))
      }
    })
  )
}

t.test('a live query continues after a rollback to a time before its index', t =>
  new Site(1).run(async site => {
    await site.other.put('r/kept', '{"n":1}')
    const rollBack = site.snapshot()
    for (let n = 0; n < 20; n++) await site.other.put(`r/${n}`, JSON.stringify({ n }))
    const live = createCollection(site.db, 'r/', 'json', { indexes: { n: ['n'] } }).by.n.live({ limit: 100 })
    t.equal((await live.next()).value!.entries.length, 21)
    rollBack()
    t.strictSame(
      (await live.next()).value!.entries.map(({ key }) => key),
      ['kept']
    )
  })
)

t.test('a live query reads a record again whose revision now stands for another value', t =>
  new Site(1).run(async site => {
    const index = createCollection(site.db, 'r/', 'json', { indexes: { n: ['n'] } }).by.n
    const live = index.live({ limit: 100 })
    await live.next()
    const rollBack = site.snapshot()
    await site.other.put('r/a', '{"n":1,"text":"lost"}')
    await live.next()
    for (let count = 0; count < 20; count++) await site.other.increment('unrelated')
    await site.db.get('unrelated')
    site.process.stalledUntil = site.world.now + 6_000
    rollBack()
    await site.other.put('r/a', '{"n":1,"text":"new"}')
    t.strictSame((await live.next()).value!.entries[0]!.value, { n: 1, text: 'new' })
  })
)

for (const [release, kind, successor] of [
  ['pending', 'lock', 'lock'],
  ['late', 'lock', 'lock'],
  ['repeated', 'lock', 'lock'],
  ['repeated', 'lease', 'lock'],
  ['repeated', 'lease', 'lease']
]) {
  t.test(`the ${release} release of a ${kind} spares a ${successor} that has got the same lease id`, t =>
    new Site(1).run(async site => {
      const { db, other } = site
      const leaseId = async () => (await other.leases.list().next()).value?.id
      for (const client of [db, other]) await client.txn().commit()
      await site.sleep(100)
      const rollBack = site.snapshot()
      // Both histories begin with a restart, so that their log entries have the same indexes.
      rollBack()
      await site.sleep(5000)
      const handle = await (kind === 'lock' ? db.lock('l', { ttl: '1h' }) : db.lease({ ttl: '1h' }))
      const id = await leaseId()
      site.network.cut('db', 'n1')
      const write = release === 'pending' && db.put('in the same tick', '')
      if (release !== 'late') await handle[Symbol.asyncDispose]()
      if (release === 'repeated') await site.sleep(25_000)
      rollBack()
      await site.sleep(5000)
      await (successor === 'lock' ? other.lock('l', { ttl: '1h' }) : other.lease({ ttl: '2h' }))
      t.equal(await leaseId(), id)
      site.network.heal('db', 'n1')
      await write
      if (release === 'late') await db.get('k').then(() => handle[Symbol.asyncDispose]())
      await site.sleep(45_000)
      t.equal(await leaseId(), id)
    })
  )
}
