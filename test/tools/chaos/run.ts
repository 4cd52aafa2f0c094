// Kills and pauses real processes and fills their disks under load, and checks that the history of all
// calls is linearizable.
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Test, t } from 'tap'
import { Random } from '../../../lib/base/random.ts'
import { type Client, connect } from '../../../lib/client/client.ts'
import type { Store } from '../../../lib/client/store.ts'
import { counters, KvCounters } from '../../../lib/sim/workload/counters.ts'
import { Observations, pairedKeys } from '../../../lib/sim/workload/observations.ts'
import { KvRegisters, registers } from '../../../lib/sim/workload/registers.ts'
import type { Calls } from '../../../lib/sim/workload/workload.ts'
import { RealCluster, statusOnce } from '../../helpers/cluster/real-cluster.ts'
import { SmallDisk } from '../../helpers/cluster/small-disk.ts'
import { until } from '../../helpers/time/awaited.ts'
import { parseCommandLine } from '../command-line.ts'

const usage = `npm run chaos -- [options]
  --minutes N   how long (2)
  --seed N      selects the faults and calls; their timing is that of the machine (1)
  --nodes N     number of processes (3)`

const { values } = parseCommandLine('npm run chaos', {
  options: {
    minutes: { type: 'string', default: '2' },
    seed: { type: 'string', default: '1' },
    nodes: { type: 'string', default: '3' },
    help: { type: 'boolean', default: false }
  }
})

const callersCount = 10
/** Short, so that faults leave outcomes unknown. */
const timeout = '2s'
const faultsOfRound = 6
const keys = [...registers, ...pairedKeys, ...counters]

/** Counts the calls, and measures their time. */
class RealCalls implements Calls {
  count = 0

  get now(): number {
    return performance.now()
  }

  make<T>(_process: number, _text: string, call: () => Promise<T>): Promise<T> {
    this.count++
    return call()
  }
}

/** The nodes with what is wrong with them at present. */
class Faults {
  readonly #cluster: RealCluster
  readonly #disks: ReadonlyMap<string, SmallDisk>
  readonly #random: Random
  readonly #killed = new Set<string>()
  readonly #paused = new Set<string>()

  constructor(cluster: RealCluster, disks: ReadonlyMap<string, SmallDisk>, random: Random) {
    this.#cluster = cluster
    this.#disks = disks
    this.#random = random
  }

  /** Does one thing to one node or to all. Returns what it was. */
  async next(): Promise<string> {
    const { ids, leading } = this.#cluster
    const drawn = ids[this.#random.below(ids.length)]!
    const id = this.#random.chance(0.5) ? (leading?.id ?? drawn) : drawn
    switch (this.#random.below(8)) {
      case 0:
        this.#kill(id, 'SIGTERM')
        return `stop ${id}`
      case 1:
      case 2:
        this.#kill(id, 'SIGKILL')
        return `kill ${id}`
      case 3:
        for (const each of ids) this.#kill(each, 'SIGKILL')
        return 'kill all'
      case 4:
      case 5:
        if (this.#killed.has(id)) {
          await this.#restart(id)
          return `start ${id}`
        }
        this.#cluster.node(id).signal('SIGSTOP')
        this.#paused.add(id)
        return `pause ${id}`
      case 6:
        this.#disks.get(id)?.fill(0)
        return `fill the disk of ${id}`
      default:
        await this.heal()
        return 'heal'
    }
  }

  /** Ends all faults. Throws if a node has ended by itself. */
  async heal(): Promise<void> {
    for (const disk of this.#disks.values()) disk.relieve()
    for (const id of this.#paused) this.#cluster.node(id).signal('SIGCONT')
    this.#paused.clear()
    for (const id of this.#cluster.ids) {
      const node = this.#cluster.node(id)
      if (this.#killed.has(id)) await this.#restart(id)
      else if (node.hasEnded) throw new Error(`${id} has ended: ${node.err}${JSON.stringify(node.lines.slice(-5))}`)
    }
  }

  async #restart(id: string): Promise<void> {
    await this.#cluster.node(id).ended
    this.#cluster.start(id)
    this.#killed.delete(id)
  }

  #kill(id: string, signal: 'SIGKILL' | 'SIGTERM'): void {
    if (this.#killed.has(id)) return
    const node = this.#cluster.node(id)
    node.signal(signal)
    // A paused process ends when it goes on.
    if (this.#paused.delete(id)) node.signal('SIGCONT')
    this.#killed.add(id)
  }
}

/** Callers that work on keys of their own until stopped, and the history of their calls. */
class Round {
  readonly calls = new RealCalls()
  readonly #name: string
  readonly #random: Random
  readonly #registers: KvRegisters
  readonly #counters: KvCounters
  #stopped = false

  constructor(name: string, random: Random) {
    const observations = new Observations()
    this.#name = name
    this.#random = random
    this.#registers = new KvRegisters(this.calls, observations, true)
    this.#counters = new KvCounters(this.calls, observations)
  }

  storeOf(db: Client): Store {
    return db.namespace(`${this.#name}/`)
  }

  async run(clients: readonly Client[], faults: () => Promise<void>): Promise<void> {
    const callers = clients.map((db, process) => this.#call(this.storeOf(db), process))
    await Promise.all([faults().finally(() => (this.#stopped = true)), ...callers])
  }

  /** Reads all keys through each client until it is answered, and checks the whole history. @throws Violation */
  async check(clients: readonly Client[]): Promise<void> {
    for (const [at, db] of clients.entries()) {
      const store = this.storeOf(db)
      for (const key of [...registers, ...pairedKeys]) {
        await until(`a read of ${key}`, async () => (await this.#registers.get(store, at, key)) !== undefined)
      }
      for (const key of counters) await this.#counters.count(store, at, key)
    }
    this.#registers.check()
    this.#counters.check()
  }

  async #call(store: Store, process: number): Promise<void> {
    while (!this.#stopped) {
      const key = registers[this.#random.below(registers.length)]!
      const dice = this.#random.below(20)
      if (dice < 6) await this.#registers.put(store, process, key)
      else if (dice < 12) await this.#registers.get(store, process, key)
      else if (dice < 14) await this.#registers.compareAndSet(store, process, key)
      else if (dice < 15) await this.#registers.delete(store, process, key)
      else if (dice < 16) await this.#registers.exchangePair(store, process)
      else if (dice < 17) await this.#registers.getPair(store, process)
      else if (dice < 19) await this.#counters.increment(store, process, counters[dice % 2]!)
      else await this.#counters.count(store, process, counters[process % 2]!)
      await sleep(this.#random.below(10)) // callers rest, so that a round has few enough calls to check
    }
  }
}

/** What a namespace holds, as text. */
async function contentOf(store: Store): Promise<string> {
  const entries = await store.getMany(keys, { timeout: '30s' })
  return JSON.stringify(entries.map(entry => entry?.value ?? null))
}

async function run(t: Test): Promise<void> {
  const random = new Random(Number(values.seed), 'chaos')
  const ids = Array.from({ length: Number(values.nodes) }, (_, at) => `n${at + 1}`)
  const disks = new Map<string, SmallDisk>()
  for (const id of ids) {
    const disk = SmallDisk.mount(t, '256m')
    if (disk !== null) disks.set(id, disk)
  }
  if (disks.size === 0) t.comment('no disk gets full: this user may not mount a file system')
  const dataDirs = Object.fromEntries(Array.from(disks, ([id, { path }]) => [id, join(path, id)]))
  const cluster = await RealCluster.start(t, { size: ids.length, dataDirs, args: ['--lease-reads'] })
  const faults = new Faults(cluster, disks, random)
  const clients = Array.from({ length: callersCount }, () => connect(cluster.endpoints, { timeout }))
  t.teardown(() => Promise.all(clients.map(db => db.close())))

  const contents = new Map<string, string>()
  const end = performance.now() + 60_000 * Number(values.minutes)
  let calls = 0
  for (let number = 1; performance.now() < end; number++) {
    const round = new Round(`round ${number}`, random)
    const done: string[] = []
    await round.run(clients, async () => {
      for (let left = faultsOfRound; left > 0; left--) {
        await sleep(random.below(3_000)) // faults come at any moment
        done.push(await faults.next())
      }
      await faults.heal()
      await Promise.all(ids.map(id => cluster.node(id).ready()))
      await Promise.all(ids.map(id => statusOnce(cluster.address(id), ({ ready }) => ready)))
    })
    await round.check(ids.map(id => cluster.clientOf(id)))
    contents.set(`round ${number}/`, await contentOf(round.storeOf(clients[0]!)))
    calls += round.calls.count
    t.pass(`round ${number}: ${done.join(', ')}; ${round.calls.count} calls are linearizable`)
  }
  for (const [prefix, content] of contents) {
    const kept = await contentOf(clients[0]!.namespace(prefix))
    if (kept !== content) t.equal(kept, content, `${prefix} is as its round left it`)
  }
  t.pass(`${calls} calls; all rounds are as they ended`)
}

if (values.help) process.stdout.write(`${usage}\n`)
else {
  t.setTimeout(0)
  t.test('real processes with faults', { timeout: 0 }, run)
}
