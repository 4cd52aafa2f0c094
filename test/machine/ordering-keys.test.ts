// The effects of an ordering key start one at a time and in their order, and none is left behind, in every machine.
import assert from 'node:assert/strict'
import { t } from 'tap'
import { jsonBytes } from '../../lib/base/json-bytes.ts'
import { Random } from '../../lib/base/random.ts'
import { jsonMachine, tasksOf } from '../../lib/deterministic/json-machine.ts'
import { taskMethodsOf } from '../../lib/deterministic/tasks/task-executor.ts'
import type { MachineOverview, StateName } from '../../lib/machine/administration.ts'
import { callKind, packCall } from '../../lib/machine/calls.ts'
import { defineMachine, type Effect, type EffectAttempt, effect } from '../../lib/machine/machine.ts'
import { MachineHost } from '../../lib/machine/run/host.ts'
import { MachineRelease } from '../../lib/machine/run/release.ts'
import { unpack } from '../../lib/protocol/msgpack.ts'
import { commandContext } from '../../lib/state/application/command-context.ts'
import type { StoredMachine } from '../../lib/state/application/memory-machine.ts'
import type { SealedChangesets } from '../../lib/state/executor.ts'
import { firstDate, ManualLeader } from '../helpers/machine/manual-leader.ts'
import { Payments } from '../helpers/machine/payments.ts'

interface Request {
  readonly id: string
  readonly customer: string
  readonly number: number
}
type Handler = (request: Request, attempt: EffectAttempt) => unknown

/** The test decides when the leader works, and when its work is applied. */
interface Subject {
  readonly clock: ManualLeader
  readonly keys: () => string[]
  readonly request: (request: Request) => void
  readonly cancel: (id: string) => void
  readonly work: () => void
  readonly commit: () => void
  readonly failOver: () => void
}

const state = { hook: effect<Request>() }
const send = (context: { state: { hook: Effect<Request> } }, request: Request): string =>
  context.state.hook(request, { id: request.id, orderingKey: request.customer })
const cancellation = (id: string) => ({ kind: 'effect', name: 'hook', keys: [id] })

const kinds: Record<string, (hook: object) => Subject> = {
  defineMachine(hook) {
    const leader = new ManualLeader(defineMachine({ state, commands: { send } }), { hook })
    leader.commits = false
    return {
      clock: leader,
      keys: () => leader.keys,
      request: request => void leader.call('send', request),
      cancel: id => void leader.call('cancel', cancellation(id), callKind.administration),
      work: () => leader.advance(0),
      commit: () => void leader.commit(),
      failOver: () => leader.failOver()
    }
  },
  // Here, the commands of clients come between a decision of the leader and its record.
  jsonMachine(hook) {
    const clock = new ManualLeader(defineMachine({ state: {}, commands: {} }))
    const rules = {
      apply: (request: Request, context: never) => send(context, request),
      query() {},
      save() {},
      load() {}
    }
    const machine: StoredMachine = jsonMachine(rules as never, { state })
    const tasks = tasksOf(machine)!
    tasks.host = new MachineHost(new MachineRelease(tasks.definition, { hook }), { env: clock.env, warn() {} })
    const begin = () => taskMethodsOf(machine, tasks.host!).createExecutor!(() => {})
    let [executor, index] = [begin(), 0]
    let logged: [Uint8Array, SealedChangesets] | null = null
    const apply = (command: Uint8Array, sessionBytes: number): void => {
      const fields = { index: ++index, serial: 0, time: clock.now, session: new Uint8Array(sessionBytes), version: 1 }
      const basis = { offsetMs: firstDate, seed: 'a'.repeat(32) }
      machine.apply(command, commandContext({ ...fields, publish() {} }, { basis }))
    }
    return {
      clock,
      keys: () => Array.from(tasks.rows.scan({ from: '', to: '\xff' }), ({ key }) => key),
      request: request => apply(jsonBytes(request), 18),
      cancel: id => apply(packCall({ kind: callKind.administration, name: 'cancel', input: cancellation(id) }), 18),
      work() {
        clock.advance(0)
        const record = executor.work(clock.terms)
        if (record !== null) logged = [record, executor.seal()]
      },
      commit() {
        if (logged === null) return
        for (const command of unpack(logged[0]) as Uint8Array[]) apply(command, 0)
        logged[1].onApplied()
        logged = null
      },
      failOver() {
        executor.stop()
        logged = null
        executor = begin()
      }
    }
  }
}

function runScript(create: (hook: object) => Subject, seed: number): number {
  const random = new Random(seed)
  /** The requests that have neither succeeded nor been cancelled. */
  const open = new Map<number, Request>()
  const running = new Set<string>()
  const latest = new Map<string, number>()
  const faults: string[] = []
  const handler: Handler = ({ customer, number }, { signal, postpone }) => ({
    // oxlint-disable-next-line unicorn/no-thenable -- a promise would not continue within `advance`
    then(resolve: () => void, reject: (error: Error) => void) {
      if (running.has(customer)) faults.push(`${number} overlaps`)
      if (number < (latest.get(customer) ?? 0)) faults.push(`${number} is late`)
      if ([...open.values()].some(each => each.customer === customer && each.number < number))
        faults.push(`${number} is early`)
      running.add(customer)
      latest.set(customer, number)
      const cancel = subject.clock.env.after(random.below(8), () => {
        const end = random.below(5)
        running.delete(customer)
        if (end === 0) return reject(new Error('503'))
        if (end === 1) postpone(3)
        else open.delete(number)
        resolve()
      })
      signal.addEventListener('abort', () => {
        cancel()
        running.delete(customer)
      })
    }
  })
  const subject = create({ handler, concurrency: 2, backoff: () => 5 })
  let count = 0
  const request = (id: string): void => {
    const next = { id, customer: `c${random.below(3)}`, number: ++count }
    open.set(count, next)
    subject.request(next)
  }
  for (let step = 0; step < 400; step++) {
    const choice = random.below(100)
    const victim = [...open.values()][random.below(3)]
    if (choice < 8) request(`id ${count}`)
    else if (choice < 11 && victim !== undefined) {
      open.delete(victim.number)
      subject.cancel(victim.id)
      if (random.below(2) === 0) request(victim.id)
    } else if (choice < 12) subject.failOver()
    else if (choice < 55) subject.work()
    else if (choice < 80) subject.commit()
    else subject.clock.now += 3
  }
  for (let step = 0; step < 2_000 && (open.size > 0 || step < 20); step++) {
    subject.work()
    subject.commit()
    subject.clock.now += 1_000
  }
  for (let step = 0; step < 20; step++) for (const act of [subject.work, subject.commit]) act()
  const left = subject.keys().filter(key => !/^[ac]/.test(key))
  assert.deepEqual({ seed, faults, open: [...open.keys()], left }, { seed, faults: [], open: [], left: [] })
  return count
}

for (const [kind, create] of Object.entries(kinds)) {
  t.test(`${kind}: keys keep their order through failures, cancellations and failovers`, async t => {
    let requests = 0
    for (let seed = 1; seed <= 20; seed++) requests += runScript(create, seed)
    t.ok(requests > 500, `${requests} requests`)
  })
}

function blockedShop(): Payments {
  const shop = new Payments()
  for (const label of ['c', 'a', 'b'])
    shop.request('mail', { label, ends: 'throw' }, { id: label, orderingKey: 'acme' })
  return shop
}

function overviewOf({ leader }: Payments): StateName {
  const { names } = leader.query('overview', undefined, callKind.administration) as MachineOverview
  return names.find(({ name }) => name === 'mail')!
}

t.test('a key is listed in its order, and held effects come after those of other keys', async t => {
  const shop = blockedShop()
  shop.request('mail', { label: 'other', ms: 5_000 }, { id: 'other', orderingKey: 'acme2' })
  shop.leader.advance(100)
  t.strictSame(
    shop
      .list('mail', { orderingKey: 'acme' })
      .items.map(({ key, failures, nextAttempt }) => [key, failures, nextAttempt === null]),
    [
      ['c', 1, false],
      ['a', 0, true],
      ['b', 0, true]
    ]
  )
  const ids: unknown[] = []
  for (let after: string | null | undefined; after !== null; ) {
    const { items, cursor } = shop.list('mail', { limit: 1, after })
    ids.push(...items.map(({ key }) => key))
    after = cursor
  }
  t.strictSame(ids, ['other', 'c', 'a', 'b'])
  t.strictSame(
    shop.list('mail', { failing: true }).items.map(({ orderingKey }) => orderingKey),
    ['acme']
  )
})

t.test('a blocked key is not overdue, but a failing effect without a key and a leader that rests are', async t => {
  const shop = blockedShop()
  t.strictSame(overviewOf(shop).earliestDue, new Date(firstDate), 'no leader has released the first one')
  shop.leader.advance(600_000)
  const { earliestDue, blockedSince } = overviewOf(shop)
  t.strictSame([+earliestDue! > firstDate + 600_000, blockedSince], [true, new Date(firstDate)])
  shop.request('mail', { label: 'plain', ends: 'throw' })
  shop.leader.advance(600_000)
  t.strictSame(overviewOf(shop).earliestDue, new Date(firstDate + 600_000))
})

t.test('keys take turns', async t => {
  const shop = new Payments()
  for (const label of ['a1', 'a2', 'a3', 'b1', 'b2', 'c1'])
    shop.request('hook', { label, ms: 10 }, { id: label, orderingKey: label[0] })
  shop.leader.advance(1_000)
  t.strictSame(
    shop.calls.map(({ label }) => label),
    ['a1', 'b1', 'c1', 'a2', 'b2', 'a3']
  )
})

t.test('`again` takes an effect out of its line', async t => {
  const shop = new Payments()
  for (const label of ['a', 'b']) shop.request('mail', { label, ms: 1_000 }, { id: label, orderingKey: 'acme' })
  shop.request('mail', { label: 'new b' }, { id: 'b', again: true })
  shop.leader.advance(10)
  t.strictSame(shop.calls.map(({ label }) => label).sort(), ['a', 'new b'])
  shop.leader.advance(2_000)
  t.strictSame([shop.calls.length, shop.remains], [2, []])
})

t.test('a key that is no short string is refused, and so is a key with `again`', async t => {
  const shop = new Payments()
  const request = (options: object) => () => shop.request('mail', { label: 'a' }, options)
  for (const orderingKey of ['', 7, null, 'x'.repeat(129), 'a\0'])
    t.throws(request({ orderingKey }), /an ordering key must be a string of 1 to 128 characters/)
  t.throws(request({ id: 'a', again: true, orderingKey: 'acme' }), /use one of them/)
  request({ orderingKey: 'ü'.repeat(128) })()
  t.equal(shop.list('mail').items[0]!.orderingKey, 'ü'.repeat(128))
})
