// A long read holds back no other read of its client, and the node ends it when its caller has left.
import t from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { createCollection } from '../../lib/collection/collection.ts'
import { indexQueryOp, readIndexQuery } from '../../lib/protocol/kv/indexes/query.ts'
import { queryOp } from '../../lib/protocol/kv/queries.ts'
import { type MsgpackValue, unpack } from '../../lib/protocol/msgpack.ts'
import { KvMachine } from '../../lib/state/kv/kv-machine.ts'
import { collectionTest, errorOf, type SimCollections } from '../helpers/sim/sim-collections.ts'

/** No virtual time passes while a node works, so counts are held until `isHeld` is false or they are abandoned. */
interface HeldCounts {
  readonly world: SimCollections
  running: number
  isHeld: boolean
  /** Each count gets this error, and still counts as running. */
  readonly refusal?: Error
}

let held: HeldCounts | null = null
const holdCounts = (world: SimCollections): HeldCounts => (held = { world, running: 0, isHeld: true })

const isCount = (request: readonly MsgpackValue[]): boolean =>
  request[0] === queryOp.count || (request[0] === indexQueryOp && readIndexQuery(request).countOnly)
const query = Reflect.get(KvMachine.prototype, 'query')
KvMachine.prototype.query = function (...given) {
  const counts = held
  if (counts === null || !(unpack(given[0]) as MsgpackValue[][]).some(isCount)) return query.apply(this, given)
  const look = (): void => {
    if (counts.isHeld && given[4]!() === null) return void counts.world.sim.cluster.world.after(10, null, look)
    counts.running--
    query.apply(this, given)
  }
  counts.running++
  if (counts.refusal) void counts.world.sleep(1).then(() => given[1](counts.refusal!, new Uint8Array(0)))
  else look()
}
t.afterEach(() => void (held = null))
t.teardown(() => Object.assign(KvMachine.prototype, { query }))

async function countsOf({ db }: SimCollections) {
  const orders = createCollection(db, 'orders/', 'json', { indexes: { day: ['day'] } })
  await orders.put('1', { day: 1 })
  await orders.by.day.count()
  return [(options = {}) => orders.count(options), (options = {}) => orders.by.day.count(options)]
}

collectionTest(t, 'gets are answered while counts of the same client run', async (t, world) => {
  const calls = await countsOf(world)
  const counts = holdCounts(world)
  for (const count of calls) {
    counts.isHeld = true
    const counted = count()
    t.not(await world.db.get('orders/1'), null, 'in the same tick')
    await world.sleep(500)
    t.not(await world.db.get('orders/1'), null, 'when the count is late')
    t.equal(counts.running, 1)
    counts.isHeld = false
    t.equal(await counted, 1)
  }
})

collectionTest(t, 'a count ends at its timeout or abort, and leaves the others alone', async (t, world) => {
  const calls = await countsOf(world)
  const counts = holdCounts(world)
  for (const count of calls) {
    for (const timeout of [100, 1_000]) {
      t.equal((await errorOf(count({ timeout })))?.code, 'TIMED_OUT')
      await world.sleep(50)
      t.equal(counts.running, 0, `after a timeout of ${timeout} ms`)
    }
    const controller = new AbortController()
    const [aborted, other] = [errorOf(count({ signal: controller.signal })), count()]
    await world.sleep(50)
    t.equal(counts.running, 2)
    controller.abort()
    t.not(await aborted, null)
    await world.sleep(50)
    t.equal(counts.running, 1, 'after an abort')
    counts.isHeld = false
    t.equal(await other, 1)
    counts.isHeld = true
  }
})

collectionTest(t, 'a count ends when its client stalls beyond the timeout, or dies', async (t, world) => {
  const counts = holdCounts(world)
  const [stalled, dying] = [world.sim.client(), world.sim.client()]
  void errorOf(stalled.db.count({ prefix: 'a', timeout: 1_000 }))
  void errorOf(dying.db.count({ prefix: 'a', timeout: '1h' }))
  await world.sleep(500)
  t.equal(counts.running, 2)
  world.sim.halt(stalled, 5_000)
  await world.sleep(1_000)
  t.equal(counts.running, 1)
  world.sim.die(dying)
  await world.sleep(500)
  t.equal(counts.running, 0)
})

collectionTest(
  t,
  'a count that an overloaded node refuses is not sent again, and fails before its timeout',
  async (t, world) => {
    const refusal = new StrettoError('OVERLOADED', 'too many counts', { reason: 'read-shed' })
    await world.db.put('a', '')
    const counts = Object.assign(holdCounts(world), { refusal })
    const start = world.sim.now
    const error = await errorOf(world.db.count({ prefix: 'a', timeout: 5_000 }))
    t.match(error, { code: 'TIMED_OUT', fate: 'not-applied', reason: 'read-shed', message: /too many counts/ })
    t.strictSame([counts.running, world.sim.now - start < 2_600], [1, true])
  }
)
