// Runs a shop on three simulated nodes under faults, and then checks each revision of its history for orphans.
//
// Each record names the *identity* of its parent, which no later owner of the key has. So a record that a new owner
// inherits counts as an orphan too.
import assert from 'node:assert/strict'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { Random } from '../../lib/base/random.ts'
import type { Client } from '../../lib/client/kv-client.ts'
import type { Entry } from '../../lib/client/results.ts'
import { createCollection, type DeleteWithOptions, jsonOf, type Matching } from '../../lib/collection/collection.ts'
import { SimClients } from '../helpers/sim/sim-clients.ts'
import { SimulatedUndo } from '../undo/simulated-undo.ts'
import { pick, several } from './list-model.ts'

interface Row {
  readonly identity: number
  /** The identity of the customer to whom it belongs. */
  readonly owner: number
  readonly parent?: { readonly key: string; readonly identity: number }
}

const levels = ['customers/', 'orders/', 'lines/']
const faultsPerRun = 9
const customerKeys = ['a', 'b']
/** `onDelete` refuses larger steps, so that even a small tree takes several. */
const stepRecordsMax = 7

function openShop(db: Client) {
  const home = db.sub('shop/', 'json')
  const tables = levels.map(level =>
    createCollection(home, level, jsonOf<Row>(), { indexes: { parent: ['parent.key'] } })
  )
  return { db, home, tables, customers: tables[0]! }
}
type Shop = ReturnType<typeof openShop>

/** Adds what the run has reached to `features`. @throws AssertionError */
export async function checkOrphanProperty(seed: number, features: Set<string>): Promise<number> {
  const sim = await new SimClients(seed).awaitBootstrap()
  return await sim.end(new ShopRun(sim, new Random(seed, 'orphans'), features).run(), 3_600_000)
}

class ShopRun {
  readonly #sim: SimClients
  readonly #random: Random
  readonly #features: Set<string>
  /** The owner that each reported revision of a deletion was meant for. */
  readonly #deletedOwners = new Map<number, number>()
  /** The customers whose deletions have begun. */
  readonly #jobs: Entry<Row>[] = []
  readonly #undo: SimulatedUndo
  #identities = 0
  #faults = 0

  constructor(sim: SimClients, random: Random, features: Set<string>) {
    this.#sim = sim
    this.#random = random
    this.#features = features
    this.#undo = new SimulatedUndo(sim)
  }

  /** Resolves with the number of checked revisions. */
  async run(): Promise<number> {
    const shops = several(2, () => openShop(this.#sim.client().db))
    const shop = shops[0]!
    await Promise.all(shop.tables.map(table => table.ready()))
    const { revision: first } = await shop.home.page({ limit: 1 })
    await Promise.all([
      ...shops.map(each => this.#repeat(150, () => this.#buy(each, pick(this.#random, customerKeys)))),
      ...several(2, () => this.#repeat(400, () => this.#deleteInProcess())),
      this.#repeat(600, () => this.#repeatJob(shop))
    ])
    await this.#sleep(5_000)
    for (const atomic of [false, true]) await this.#deleteAndUndo(shop, atomic)
    for (const atomic of [false, true]) await this.#deleteBesideLateOrder(shop, shops[1]!, atomic)
    for (const key of customerKeys) await this.#delete(shop, key, { atomic: false })
    assert.deepEqual(await contentsOf(shop), [['count', 0]])
    return await this.#audit(shop, first)
  }

  async #repeat(pauseMs: number, call: () => Promise<unknown>): Promise<void> {
    while (this.#faults < faultsPerRun) {
      await call().catch(tolerateFault)
      await this.#sleep(this.#random.below(pauseMs))
    }
  }

  async #buy(shop: Shop, customer: string): Promise<void> {
    const order = customer + this.#random.below(4)
    await this.#insert(shop, 0, customer)
    await this.#insert(shop, 1, order, customer)
    // These compete for the order, so they run in a pipeline.
    await Promise.all(several(4, () => this.#insert(shop, 2, `${order}-${this.#random.below(30)}`, order)))
  }

  /** Half of the writers only read the parent. The others also write it, and so conflict with each other. */
  async #insert(
    { home, tables }: Shop,
    level: number,
    key: string,
    parentKey?: string,
    writesParent = this.#random.chance(0.5)
  ): Promise<void> {
    const identity = ++this.#identities
    const inserted = home.transact(async tx => {
      let row: Row = { identity, owner: identity }
      if (parentKey !== undefined) {
        const parents = tx.in(tables[level - 1]!)
        const parent = (await parents.get(parentKey))?.value
        if (parent === undefined) return false
        if (writesParent) parents.put(parentKey, parent)
        row = { identity, owner: parent.owner, parent: { key: parentKey, identity: parent.identity } }
      }
      tx.in(tables[level]!).put(key, row, { ifAbsent: true })
      tx.increment('count')
      return tx.in({ joinTransaction: ({ source }) => Boolean(source.pipelined?.seen.size) })
    })
    try {
      if (await inserted) this.#features.add('pipelined commit')
    } catch (error) {
      if ((error as StrettoError).code !== 'CONDITION_FAILED') tolerateFault(error)
    }
  }

  /** A fault strikes shortly after the deletion has reached a random record, when its commit may be on its way. */
  async #deleteInProcess(): Promise<void> {
    const random = this.#random
    const client = this.#sim.client()
    const abort = new AbortController()
    await new Promise<void>((resolve, reject) => {
      const faults = Object.entries({
        abort: () => abort.abort(new StrettoError('UNAVAILABLE', 'interrupted')),
        crash: () => (this.#sim.die(client), resolve()),
        stall: () => this.#sim.halt(client, 1_000),
        failover: () => this.#crashLeader()
      })
      let recordsLeft = random.below(10)
      const onDelete = (): void => {
        if (recordsLeft-- !== 0) return
        const [name, strike] = faults[this.#faults++ % faults.length]!
        this.#features.add(name)
        void this.#sleep(random.below(6)).then(strike)
      }
      const options = { atomic: random.chance(0.25), signal: abort.signal, onDelete }
      this.#delete(openShop(client.db), pick(random, customerKeys), options).then(() => resolve(), reject)
    }).finally(() => this.#sim.die(client))
  }

  #crashLeader(): void {
    const { leader, running, nodes } = this.#sim.cluster
    if (leader === null || running.length < nodes.length) return
    leader.crash('power')
    void this.#sleep(1_500).then(() => leader.start())
  }

  async #delete(shop: Shop, key: string, options: DeleteWithOptions): Promise<number[]> {
    const root = await shop.customers.get(key)
    if (root === null) return []
    this.#jobs.push(root)
    return await this.#runJob(shop, root, options)
  }

  /** A job can run again at any time, also when its key has a new owner. */
  async #repeatJob(shop: Shop): Promise<void> {
    if (this.#jobs.length > 0) await this.#runJob(shop, pick(this.#random, this.#jobs), { atomic: false })
  }

  async #runJob({ home, tables, customers }: Shop, root: Entry<Row>, options: DeleteWithOptions): Promise<number[]> {
    const { key } = root
    const onDelete: DeleteWithOptions['onDelete'] = (tx, record) => {
      const writes = tx.in({ joinTransaction: attempt => attempt.writes.byKey.size })
      if (!options.atomic && writes > stepRecordsMax) throw new StrettoError('TOO_LARGE', 'the step is too large')
      tx.in(home).increment('count', -1)
      // The attempts that turn out too large all begin with the same records, so only each first one counts.
      return (options.atomic || writes === 0) && options.onDelete?.(tx, record)
    }
    const below = (level: number, parent: string): Matching[] =>
      tables
        .slice(level + 1, level + 2)
        .map(({ by }) =>
          by.parent.matching({ 'parent.key': parent }, { onDelete, dependants: child => below(level + 1, child.key) })
        )
    const { revisions } = await customers.deleteWith(key, below(0, key), {
      ...options,
      onDelete,
      createRevision: root.createRevision
    })
    for (const revision of revisions) this.#deletedOwners.set(revision, root.value.owner)
    const next = await customers.get(key)
    assert.notEqual(next?.createRevision, root.createRevision, 'a call that resolves has left its record')
    if (revisions.length > 1) this.#features.add('steps')
    if (revisions.length === 0 && next !== null) this.#features.add('reused key')
    return revisions
  }

  /** Random writers seldom hit the moment between the last query of a deletion and its commit. */
  async #deleteBesideLateOrder(shop: Shop, rival: Shop, atomic: boolean): Promise<void> {
    await this.#insert(shop, 0, 'c')
    let late: Promise<void> | undefined
    await this.#delete(shop, 'c', { atomic, onDelete: () => (late ??= this.#insert(rival, 1, 'c0', 'c', false)) })
  }

  async #deleteAndUndo(shop: Shop, atomic: boolean): Promise<void> {
    for (let orders = 0; orders < 4; orders++) await this.#buy(shop, 'a')
    const before = await contentsOf(shop)
    const revisions = await this.#delete(shop, 'a', { atomic })
    const terms = { prefix: 'shop/', after: revisions[0]! - 1, until: revisions.at(-1), revisions: new Set(revisions) }
    await this.#undo.start(terms, { beforeCommit: async () => this.#crashLeader() }).result
    assert.deepEqual(await contentsOf(shop), before)
  }

  async #audit(shop: Shop, first: number): Promise<number> {
    const { revision: last } = await shop.home.page({ limit: 1 })
    let before = new Map<string, Row>()
    for (let revision = first; revision <= last; revision++) {
      const rows = new Map(await contentsOf(shop, revision)) as Map<string, Row>
      const count = rows.get('count') ?? 0
      rows.delete('count')
      assert.equal(count, rows.size, `revision ${revision} has not applied \`onDelete\` once for each record`)
      for (const [key, { parent }] of rows) {
        const parentLevel = levels[levels.findIndex(level => key.startsWith(level)) - 1]
        const found = parent && rows.get(parentLevel + parent.key)
        assert.equal(found?.identity, parent?.identity, `${key} is an orphan at revision ${revision}`)
      }
      const owner = this.#deletedOwners.get(revision)
      const losers = new Set([...before].flatMap(([key, row]) => (rows.has(key) ? [] : row.owner)))
      if (owner !== undefined) assert.deepEqual([...losers], [owner], `revision ${revision} deletes for another owner`)
      before = rows
    }
    return last - first
  }

  #sleep(ms: number): Promise<void> {
    return new Promise(resolve => this.#sim.cluster.world.after(ms, null, resolve))
  }
}

async function contentsOf({ home }: Shop, atRevision?: number): Promise<[string, unknown][]> {
  return (await home.range({ atRevision }).toArray()).map(({ key, value }) => [key, value])
}

function tolerateFault(error: unknown): void {
  if (!(error instanceof StrettoError && error.retryable)) throw error
}
