// A node refuses a `jsonMachine` whose state has a Map or a Set, and warns once of other values that JSON changes.
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Test, t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { type JsonMachine, jsonClient, jsonMachine, startNode } from '../../lib/embedded/embed.ts'
import { until } from '../helpers/time/awaited.ts'

class Rooms {
  rooms: Record<string, Date> = {}
  readonly query = (): null => null
  apply(room: string): number {
    return Number((this.rooms[room] ??= new Date(1)))
  }
  save(): this {
    return this
  }
  load(state: object): void {
    Object.assign(this, state)
  }
}

function starter(t: Test) {
  const write = t.capture(process.stderr, 'write', () => true)
  const dataDir = t.testdir({})
  const start = async (machine: JsonMachine) => {
    const node = await startNode({ listen: '127.0.0.1:0', dataDir, ballast: '0', machine: jsonMachine(machine) })
    t.teardown(() => node.stop())
    return node
  }
  return { start, warnings: () => write.calls.map(({ args }) => String(args[0])).filter(line => line.includes('JSON')) }
}

const withState = (state: unknown): JsonMachine => ({ apply() {}, query() {}, save: () => state, load() {} })

void t.test('a save names the type, the field and the remedy, but no deeper key', async t => {
  const { start, warnings } = starter(t)
  const rooms = jsonClient<Rooms>(await start(new Rooms()))
  t.strictSame(warnings(), [], 'a machine may save itself')
  await rooms.propose('secret', { timeout: '1m' })
  const warning = await until('the warning', () => warnings()[0] ?? false)
  t.match(warning, /the field 'rooms' .*\(Date\).* in `save`, and back in `load`/)
  t.notMatch(warning, 'secret')
  t.equal(await rooms.propose('other', { timeout: '1m' }), 1)
})

void t.test('the initial state is checked at the start, and further saves add no warning', async t => {
  const { start, warnings } = starter(t)
  await start(withState(new Date(0)))
  t.match(warnings()[0], /the machine's state is .*\(Date\)/)
  await start(withState(Number.NaN))
  t.equal(warnings().length, 1)
})

void t.test('the machine of a hot reload is checked too', async t => {
  const { start, warnings } = starter(t)
  await start(withState({ endsAt: undefined }))
  await start(withState({ endsAt: new Date(0) }))
  t.match(warnings()[0], /'endsAt' .*\(Date\)/)
})

void t.test('a Map or a Set is refused wherever JSON would write it', async t => {
  const { start } = starter(t)
  class Cache extends Map {
    readonly sizeMax = 10
  }
  const refused: [unknown, RegExp][] = [
    [new Map(), /the machine's state is .*\(Map\)/],
    [{ at: new Date(0), rooms: [{ users: new Set() }] }, /'rooms' .*\(Set\).* in `save`, and back in `load`/],
    [{ cache: new Cache() }, /'cache' .*\(Map\)/],
    [{ room: { toJSON: () => ({ users: new Set() }) } }, /'room' .*\(Set\)/],
    [{ long: [new Set(), ...Array.from({ length: 200_000 }, () => 0)] }, /'long' .*\(Set\)/]
  ]
  for (const [state, message] of refused) await t.rejects(start(withState(state)), { message })
  await t.resolves(start(withState({ room: { users: new Set(), toJSON: () => [] } })))
})

void t.test('a Set that appears later ends the nodes, and corrected code recovers every command', async t => {
  class Chat {
    rooms: Record<string, Set<string> | string[]> = {}
    apply([room, user]: [string, string]): void {
      this.rooms[room] = new Set([...(this.rooms[room] ?? []), user])
    }
    query(room: string): string[] {
      return [...(this.rooms[room] ?? [])]
    }
    save(): object {
      return this.rooms
    }
    load(rooms: Chat['rooms']): void {
      this.rooms = rooms
    }
  }
  class CorrectedChat extends Chat {
    override save(): object {
      return Object.fromEntries(Object.keys(this.rooms).map(room => [room, this.query(room)]))
    }
  }
  const directory = t.testdir({})
  const cluster = Object.fromEntries((await freePorts(3)).map((port, at) => [`n${at}`, `127.0.0.1:${port}`]))
  const log = { info() {}, warn() {}, error() {} }
  t.capture(console, 'error')
  const startAll = (Machine: typeof Chat) =>
    Promise.all(
      Object.keys(cluster).map(async id => {
        const machine = jsonMachine(new Machine())
        const node = await startNode({ id, cluster, dataDir: join(directory, id), ballast: '0', log, machine })
        t.teardown(() => node.stop())
        return node
      })
    )
  const faulty = await startAll(Chat)
  const ends: Error[] = []
  for (const node of faulty) node.on('ended', error => void ends.push(error))
  const acknowledged: string[] = []
  for (let user = 0; ends.length === 0; user++) {
    await jsonClient<Chat>(faulty[0]!)
      .propose(['lobby', `user ${user}`], { timeout: '5s' })
      .then(
        () => acknowledged.push(`user ${user}`),
        () => {}
      )
    await sleep(20)
  }
  t.match(ends[0]!.message, /'lobby' .*\(Set\)/)
  // A node that has not ended yet must not save the state when it stops.
  await Promise.allSettled(faulty.map(node => node.stop()))
  t.ok(acknowledged.length > 0)
  for (const node of await startAll(CorrectedChat)) {
    const users = await jsonClient<Chat>(node).query('lobby', { timeout: '1m' })
    t.strictSame(
      acknowledged.filter(user => !users.includes(user)),
      []
    )
  }
})
