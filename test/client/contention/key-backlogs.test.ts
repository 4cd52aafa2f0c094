// Which calls share a backlog: those that compete for one key or range, and take about the same time.
import { t } from 'tap'
import type { BacklogPlace } from '../../../lib/base/backlog.ts'
import type { Env } from '../../../lib/base/env.ts'
import { KeyBacklog, KeyBacklogs } from '../../../lib/client/contention/key-backlogs.ts'
import { Footprint, footprintOfKeys } from '../../../lib/protocol/kv/footprint.ts'
import { VirtualTime } from '../../helpers/time/virtual-time.ts'
import { Crowd, upTo } from './crowd.ts'

/** Returns a function that adds a call, and gives the name and the length of its backlog. */
function newClient() {
  const [backlogs, scheduled] = [new KeyBacklogs(new VirtualTime().env('client'), () => false), new Footprint()]
  return (writes: string[], { read = '', prefix = '', runMs = 10 } = {}): string => {
    const footprint = footprintOfKeys(writes)
    if (read) footprint.reads.keys.add(read)
    if (prefix) footprint.reads.addRange(prefix, `${prefix}~`)
    const backlog = backlogs.open({ footprint, runMs, mayPipeline: false }, scheduled)
    backlog.join({ timeoutMs: Infinity, deadline: Infinity, shed: () => {} })
    scheduled.addAll(footprint)
    return `${backlog.describe()} ${backlog.length}`
  }
}

t.test('a call joins the longest backlog of its keys, unless it only reads that key or is much slower', async t => {
  const add = newClient()
  t.strictSame(
    [add(['a', 'hot']), add(['b', 'hot']), add(['hot']), add(['hot', 'a'])],
    ["'a' 1", "'hot' 1", "'hot' 2", "'hot' 3"]
  )
  t.strictSame([add(['c'], { read: 'hot' }), add(['d'], { read: 'hot' })], ["'hot' 1", "'hot' 2"])
  t.equal(add(['hot'], { runMs: 1_000 }), "'hot' 1")
})

t.test('calls share the backlog of a range only if they also write into it', async t => {
  const add = newClient()
  t.strictSame(
    ['seats/1', 'seats/2'].map(key => add([key], { prefix: 'seats/' })),
    ["'seats/' 1", "'seats/' 2"]
  )
  t.strictSame(
    ['a', 'b'].map(key => add([key], { prefix: 'settings/' })),
    ["'a' 1", "'b' 1"]
  )
})

/** Each millisecond, calls with a timeout of 1 s arrive, and every tenth millisecond serves `served` of them. */
function rush({ arriving, served, isBusy }: { arriving: number; served: number; isBusy: boolean }) {
  const clock = { now: 0 }
  const env = { now: () => clock.now } as Env
  const backlog = new KeyBacklog(env, 'hot', () => isBusy, { onEmpty() {} })
  let places: BacklogPlace[] = []
  let overloadedAt = Infinity
  for (; clock.now < 3_000; clock.now++) {
    for (let left = arriving; left > 0; left--) {
      const call = { timeoutMs: 1_000, deadline: clock.now + 1_000, shed() {} }
      if (!backlog.refuses(call)) places.push(backlog.join(call))
    }
    for (const place of places) if (place.waiter.deadline <= clock.now) backlog.leave(place, 'expired')
    places = places.filter(({ hasLeft }) => !hasLeft)
    if (clock.now % 10 === 0) for (const place of places.slice(0, served)) backlog.leave(place, 'served')
    if (backlog.isOverloaded) overloadedAt = Math.min(overloadedAt, clock.now)
  }
  return { isEarly: overloadedAt < 1_500, length: backlog.length }
}

t.test('only a busy client that is far behind takes its first expiry for an overload', async t => {
  const isEarly = (arriving: number, served: number, isBusy: boolean) => rush({ arriving, served, isBusy }).isEarly
  t.strictSame([isEarly(3, 1, true), isEarly(3, 1, false)], [true, false])
  t.notOk(isEarly(1, 1, true), 'a thousand waiting calls do not swamp it')
  t.ok(rush({ arriving: 3, served: 1, isBusy: false }).length < 100, 'the others get their overload later')
  const backlog = new KeyBacklog({ now: () => 0 } as Env, 'hot', () => true, { onEmpty() {} })
  t.strictSame([backlog.isSwamped(3_000, 999, 1_000), backlog.isSwamped(3_000, 1_000, 1_000)], [true, false])
  t.notOk(backlog.isSwamped(3_000, 0, 2_000), 'calls that arrive so slowly do not cause the slowness')
})

t.test('if no call is served, that is an outage, unless so many arrive that they may be the cause', async t => {
  t.strictSame(rush({ arriving: 3, served: 0, isBusy: true }), { isEarly: true, length: 257 })
  t.strictSame(rush({ arriving: 3, served: 0, isBusy: false }), { isEarly: false, length: 3_000 })
  t.strictSame(rush({ arriving: 1, served: 0, isBusy: true }), { isEarly: false, length: 1_000 })
})

t.test('in an outage, neither patient calls nor a burst that expires count as a flood', async t => {
  for (const timeoutMs of [1_000, 5_000]) {
    const clock = { now: 0 }
    const backlog = new KeyBacklog({ now: () => clock.now } as Env, 'hot', () => true, { onEmpty() {} })
    const first = backlog.join({ timeoutMs: 1_000, deadline: 1_000, shed() {} })
    for (const _ of upTo(4_000)) backlog.join({ timeoutMs, deadline: timeoutMs, shed() {} })
    clock.now = 1_000
    backlog.leave(first, 'expired')
    t.notOk(backlog.isOverloaded, `with a timeout of ${timeoutMs} ms`)
  }
})

t.test('behind full pipelines, `update` waits without a first run', async t => {
  const crowd = await Crowd.start()
  await crowd.hold(crowd.db(0), ['key'], crowd.sleep(600))
  let runs = 0
  const raise = (value: string | null): string => String(Number(value) + 1)
  const calls = upTo(260).map(() => crowd.db(1).update('key', raise))
  await crowd.sim.rest(100)
  calls.push(crowd.db(1).update('key', value => (runs++, raise(value))))
  calls.push(crowd.db(1).update('key', value => crowd.sleep(10).then(() => raise(value))))
  const results = await crowd.sim.end(Promise.all(calls))
  t.strictSame([runs, results.at(-1)!.value], [1, '362'])
})
