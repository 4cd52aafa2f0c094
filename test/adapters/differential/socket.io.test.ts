// Runs random scenarios on one Socket.IO server with its in-memory adapter, and on three servers with our adapter. The
// clients and the application must see the same. `FC_RUNS=2000` tries more scenarios.
//
// A scenario consists of bursts. One instance makes all calls of a burst in one tick, and the next burst begins when
// these calls have taken effect: calls on different instances have no defined order.
import { deepStrictEqual } from 'node:assert'
import { once } from 'node:events'
import fc from 'fast-check'
import type { Namespace } from 'socket.io'
import { t } from 'tap'
import { createAdapter } from '../../../lib/adapters/socket.io/socket.io.ts'
import type { Client } from '../../../lib/client/client.ts'
import { type Instance, startInstance, untilAcquainted, Visitor } from '../../helpers/adapters/socket-instances.ts'
import { scenarioRuns } from '../../helpers/client/adapter-scenarios.ts'
import { startClients } from '../../helpers/client/single-node-store.ts'
import { awaited } from '../../helpers/time/awaited.ts'
import { withUnreferencedTimers } from '../../helpers/time/unreferenced-timers.ts'

const instanceCount = 3
const visitorCount = 4
/** Half of the scenarios run with recovery, and half without. */
const numRuns = Math.ceil(scenarioRuns.numRuns / 2)

class Account {
  readonly passwordHash = 'secret'
  readonly owner = this
  readonly #shown: unknown
  constructor(shown: unknown) {
    this.#shown = shown
  }
  toJSON(): unknown {
    return { shown: this.#shown }
  }
}

const { payload } = fc.letrec<{ payload: unknown }>(tie => ({
  payload: fc.oneof(
    { maxDepth: 2 },
    fc.jsonValue({ maxDepth: 1, stringUnit: 'binary' }),
    fc.constantFrom(
      undefined,
      Number.NaN,
      -0,
      '\ud800',
      '17',
      new Date(0),
      new Date(Number.NaN),
      new URL('https://example.com/a')
    ),
    fc.constantFrom(
      new Map([[1, 2]]),
      new Set([1]),
      /a/,
      new Error('failed'),
      { method() {} },
      [Symbol('a')],
      Object(1)
    ),
    fc
      .uint8Array({ maxLength: 4 })
      .chain(bytes => fc.constantFrom(bytes, Buffer.from(bytes), bytes.buffer, Uint16Array.from(bytes))),
    tie('payload').map(shown => new Account(shown)),
    fc.array(tie('payload'), { maxLength: 2 }),
    fc.dictionary(fc.constantFrom('a', 'toJSON', '__proto__'), tie('payload'), { maxKeys: 2 })
  )
}))
/** JSON has no form for a big integer, so `emit` throws. */
const payloads = fc.oneof({ arbitrary: payload, weight: 20 }, { arbitrary: fc.constant({ amount: 1n }), weight: 1 })
const room = fc.constantFrom('red', 'green', 'blue')
const target = fc.record({ to: fc.array(room, { maxLength: 2 }), except: fc.array(room, { maxLength: 1 }) })
const visitor = fc.nat(visitorCount - 1)
const instance = fc.nat(instanceCount - 1)
const kind = <const Kinds extends string[]>(...kinds: Kinds) => fc.constantFrom<Kinds[number]>(...kinds)

/** Calls of the server, which affect the sockets of all instances. */
const serverCall = fc.oneof(
  { weight: 4, arbitrary: fc.record({ kind: kind('emit', 'emit', 'emitWithAck'), target, payload: payloads }) },
  { weight: 3, arbitrary: fc.record({ kind: kind('socketsJoin', 'socketsJoin', 'socketsLeave'), target, room }) },
  { weight: 1, arbitrary: fc.record({ kind: kind('emitToId'), visitor, payload: payloads }) }
)
/** Calls of the socket that is connected to the calling instance. */
const socketCall = fc.oneof(
  fc.record({ kind: kind('socket.emit', 'socket.broadcast'), payload: payloads }),
  fc.record({ kind: kind('socket.join', 'socket.leave'), room }),
  fc.record({
    kind: kind('socket.data'),
    value: fc.oneof(fc.jsonValue({ maxDepth: 1 }), fc.constant(new Map([[1n, new Date(0)]])))
  })
)
const step = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({
      kind: kind('burst'),
      visitor,
      calls: fc.array(fc.oneof(serverCall, socketCall), { maxLength: 8 })
    })
  },
  { weight: 1, arbitrary: fc.record({ kind: kind('fetchSockets'), instance, target }) },
  { weight: 1, arbitrary: fc.record({ kind: kind('disconnectSockets'), instance, room }) },
  { weight: 4, arbitrary: fc.record({ kind: kind('dropOrReconnect'), visitor, instance }) }
)
type ValueOf<Arbitrary> = Arbitrary extends fc.Arbitrary<infer Value> ? Value : never
type Step = ValueOf<typeof step>
type Call = ValueOf<typeof serverCall> | ValueOf<typeof socketCall>

const byText = (a: unknown, b: unknown): number => JSON.stringify(a).localeCompare(JSON.stringify(b))

/** One run of a scenario. */
class Run {
  readonly #instances: readonly Instance[]
  readonly #hasRecovery: boolean
  readonly #visitors: Visitor[] = []
  /** The id that each visitor had last. */
  readonly #ids: string[] = []
  /** What the application has observed. */
  readonly #results: unknown[] = []

  constructor(instances: readonly Instance[], hasRecovery: boolean) {
    this.#instances = instances
    this.#hasRecovery = hasRecovery
  }

  async observe(steps: readonly Step[]): Promise<unknown> {
    try {
      for (let at = 0; at < visitorCount; at++) {
        const visitor = await Visitor.connect(this.#instance(at))
        visitor.client.on('question', (value: unknown, answer: (reply: unknown) => void) => answer({ at, value }))
        this.#visitors.push(visitor)
        this.#ids.push(visitor.client.id!)
      }
      await this.#settle(this.#instance(0))
      for (const step of steps) await this.#step(step)
      for (const [at, { client }] of this.#visitors.entries()) if (!client.connected) await this.#reconnect(at, at + 1)
      return { results: this.#results, events: this.#visitors.map(visitor => this.#eventsOf(visitor)) }
    } finally {
      for (const { client } of this.#visitors) client.close()
      for (const { io } of this.#instances) io.local.disconnectSockets(true)
    }
  }

  #instance(at: number): Instance {
    return this.#instances[at % this.#instances.length]!
  }

  /** The last argument is the callback or the offset, which is opaque. */
  #eventsOf({ events }: Visitor): unknown[] {
    const hasExtra = (name: unknown): boolean => this.#hasRecovery || name === 'question'
    return events.map(event => (hasExtra(event[0]) ? [...event.slice(0, -1), typeof event.at(-1)] : event))
  }

  async #step(step: Step): Promise<void> {
    if (step.kind === 'burst') {
      const visitor = this.#visitors[step.visitor]!
      const results = step.calls.map(call => this.#attempt(visitor, call))
      this.#results.push(await Promise.all(results))
      await this.#settle(visitor.instance)
    } else if (step.kind === 'fetchSockets') {
      const sockets = await this.#instance(step.instance)
        .io.to(step.target.to)
        .except(step.target.except)
        .fetchSockets()
      const found = sockets.map(({ id, rooms, data, handshake }) => ({
        visitor: this.#ids.indexOf(id),
        rooms: [...rooms].filter(room => room !== id),
        data: structuredClone(data) as unknown,
        transport: handshake.query['transport']
      }))
      this.#results.push(found.toSorted((a, b) => a.visitor - b.visitor))
    } else if (step.kind === 'disconnectSockets') {
      const leaving = this.#visitors.filter(({ client, socket }) => client.connected && socket.rooms.has(step.room))
      this.#instance(step.instance).io.in(step.room).disconnectSockets()
      this.#results.push(await Promise.all(leaving.map(async visitor => (await visitor.next('disconnect'))[0])))
      // The in-memory adapter would give these clients a session again that they have already recovered.
      for (const { client } of leaving) Object.assign(client, { _pid: undefined })
      await this.#settle(this.#instance(step.instance))
    } else {
      const visitor = this.#visitors[step.visitor]!
      if (visitor.client.connected) {
        await visitor.drop()
        await this.#settle(visitor.instance)
      } else await this.#reconnect(step.visitor, step.instance)
    }
  }

  async #reconnect(at: number, instance: number): Promise<void> {
    const visitor = this.#visitors[at]!
    const isRecovered = await visitor.reconnect(this.#instance(instance))
    const { id, rooms, data } = visitor.socket
    this.#results.push({
      isRecovered,
      hasSameId: id === this.#ids[at],
      rooms: rooms.size,
      data: structuredClone(data) as unknown
    })
    this.#ids[at] = id
    await this.#settle(visitor.instance)
  }

  /** The result of a call, or the message of what it throws. */
  #attempt(visitor: Visitor, call: Call): unknown {
    try {
      return this.#call(visitor, call)
    } catch (error) {
      return (error as Error).message
    }
  }

  #call({ instance, socket, client }: Visitor, call: Call): unknown {
    const select = ({ to, except }: ValueOf<typeof target>) => instance.io.to(to).except(except)
    /** Passes the payload in an object that changes right after the call. */
    const send = (emit: (argument: object) => unknown, payload: unknown): unknown => {
      // The in-memory adapter keeps a payload that it cannot encode, and fails on it again when it replays it.
      const isKept = this.#hasRecovery && call.kind !== 'emitWithAck'
      const argument = { payload: isKept && Object(payload).amount === 1n ? null : payload }
      const result = emit(argument)
      // It also replays the object as it is then, whereas ours replays what was sent.
      if (!isKept) argument.payload = 'changed'
      return result
    }
    switch (call.kind) {
      case 'emit':
        return send(argument => select(call.target).emit('news', argument), call.payload)
      case 'emitToId':
        return send(argument => instance.io.to(this.#ids[call.visitor]!).emit('news', argument), call.payload)
      case 'emitWithAck': {
        // Socket.IO leaves its timer running if `emit` throws.
        if (Object(call.payload).amount === 1n) return null
        const ask = (argument: object) =>
          withUnreferencedTimers(() => select(call.target).timeout(120_000).emitWithAck('question', argument))
        return (send(ask, call.payload) as Promise<unknown[]>).then(answers => answers.toSorted(byText))
      }
      case 'socketsJoin':
      case 'socketsLeave':
        return select(call.target)[call.kind](call.room)
      case 'socket.emit':
        return client.connected && send(argument => socket.emit('news', argument), call.payload)
      case 'socket.broadcast':
        return client.connected && send(argument => socket.broadcast.emit('news', argument), call.payload)
      case 'socket.join':
        return client.connected && socket.join(call.room)
      case 'socket.leave':
        return client.connected && socket.leave(call.room)
      default:
        return client.connected && void (socket.data = { value: call.value })
    }
  }

  /** Resolves when all earlier calls of this instance have taken effect on every instance and client. */
  async #settle({ io }: Instance): Promise<void> {
    const others = this.#instances.filter(other => other.io !== io)
    const passed = others.map(other => once(other.io.sockets as Namespace & NodeJS.EventEmitter, 'settled'))
    const arrived = this.#visitors.filter(({ client }) => client.connected).map(visitor => visitor.next('settled'))
    io.emit('settled')
    if (others.length > 0) io.serverSideEmit('settled')
    await awaited('the end of a step', Promise.all([...passed, ...arrived]))
  }
}

async function startBoth(clients: readonly Client[], hasRecovery: boolean) {
  const options = () => (hasRecovery ? { connectionStateRecovery: {} } : {})
  const ours = await Promise.all(clients.map(async db => startInstance(await createAdapter(db), options())))
  await untilAcquainted(ours)
  return { reference: [await startInstance(undefined, options())], ours }
}

for (const hasRecovery of [false, true]) {
  t.test(`three instances behave as one in-memory server, ${hasRecovery ? 'with' : 'without'} recovery`, async t => {
    const { reference, ours } = await startBoth(await startClients(t, instanceCount), hasRecovery)
    try {
      const property = fc.asyncProperty(fc.array(step, { maxLength: 14, size: 'max' }), async steps => {
        const expected = await new Run(reference, hasRecovery).observe(steps)
        deepStrictEqual(await new Run(ours, hasRecovery).observe(steps), expected)
      })
      await t.resolves(fc.assert(property, { numRuns, includeErrorInReport: true }))
    } finally {
      for (const { io } of [...reference, ...ours]) await io.close()
    }
  })
}
