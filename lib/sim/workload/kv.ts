// The built-in workload: production clients of the key-value store, with the histories that are checked at the end.
import type { Random } from '../../base/random.ts'
import type { Client } from '../../client/kv-client.ts'
import { OracleStore } from '../oracle/store.ts'
import { check } from '../oracle/violation.ts'
import { CallerGroup, connectCaller } from './caller-group.ts'

import { counters, KvCounters } from './counters.ts'
import { EtcdCallers } from './etcd-callers.ts'
import { HistoryReaders } from './history-reads.ts'
import { holdersMax, KvLeases } from './leases.ts'
import { contendersMax, KvLocks } from './locks.ts'
import { Observations, pairedKeys } from './observations.ts'
import { KvQuotas } from './quotas.ts'
import { KvRegisters, registers } from './registers.ts'
import { KvTransactions } from './transactions.ts'
import { WatchedWrites } from './watched-writes.ts'
import { KvWatchers, watchersMax } from './watchers.ts'
import { CallTracker, SimulatedCaller, type Workload, type WorkloadParts } from './workload.ts'

/** One seed in this many has large values. */
const seedsPerUse = 4
const keysMax = 10
const valueLength = 40_960
const restMsMax = 200

/** The calls that a process makes in a round, in percent. */
const shares = {
  put: 26,
  get: 20,
  'txn-pair': 3,
  'clear-pair': 1,
  cas: 10,
  delete: 6,
  increment: 10,
  count: 4,
  'get-pair': 4,
  'put-pair': 4,
  'session-get': 5,
  'put-thrice': 7
} as const

/** Additional calls in percent of the rounds, from a random stream of their own. */
const asides = { past: 7, compare: 6, compact: 1, 'put-row': 3 } as const

/** Number of puts of a `put-row`, and the longest pause between them in milliseconds. */
const rowLength = 5
const rowRestMs = 6

type RoundKind = keyof typeof shares
type AsideKind = keyof typeof asides
/**
 * `put-large`: in some seeds, another process writes a few large values. `lock`: other processes compete for a
 * lock at the same time. `put-watched`: another process watches its own writes.
 */
export type CallKind = RoundKind | AsideKind | 'put-large' | 'lock' | 'put-watched'

const roundKinds = Object.keys(shares) as readonly RoundKind[]
const asideKinds = Object.keys(asides) as readonly AsideKind[]
export const callKinds: readonly CallKind[] = [...roundKinds, ...asideKinds, 'put-large', 'put-watched', 'lock']

/** Restricts the workload. The remaining calls keep their random values. */
export interface KvWorkloadOptions {
  /** Number of registers, from 1 to 6. */
  readonly keys?: number
  readonly kinds?: readonly CallKind[]
  /** The longest pause between two rounds of a process, milliseconds. */
  readonly restMs?: number
  /** Number of watchers; 0 for runs in which a node serves wrong data on purpose. */
  readonly watchers?: number
  /** Number of lease holders; 0 for runs with machine version 1, which has no leases. */
  readonly holders?: number
  /** Number of additional clients that speak etcd's API; default 0. */
  readonly etcdCallers?: number
  /** Number of additional clients that write below quotas; default 0. */
  readonly quotaWriters?: number
}

export const registersMax = registers.length
const restMsDefault = 40
/** A cluster that has recovered serves each call within this time, and the pause between two attempts. Milliseconds. */
const servedMsMax = 10_000
const retryMs = 100

type Store = Client

/** A process with its client. */
interface Process {
  readonly caller: SimulatedCaller
  readonly store: Store
  readonly aside: Random
}

/**
 * The default `Workload`, which combines all the kinds of clients in this directory.
 * @internal
 */
export class KvWorkload implements Workload {
  readonly hosts: readonly string[]
  readonly #parts: WorkloadParts
  readonly #calls: CallTracker
  readonly #callers: readonly SimulatedCaller[]
  readonly #keys: number
  readonly #kinds: ReadonlySet<CallKind>
  readonly #restMs: number
  readonly #observations = new Observations()
  readonly #registers: KvRegisters
  readonly #counters: KvCounters
  readonly #transactions: KvTransactions
  readonly #historyReaders: HistoryReaders
  readonly #watchers: KvWatchers
  readonly #leases: KvLeases
  readonly #quotas: KvQuotas
  readonly #groups: readonly Pick<CallerGroup<never>, 'callers' | 'start' | 'stop'>[]
  #stopped = false
  #finalReads = 0

  constructor(parts: WorkloadParts, shape: KvWorkloadOptions = {}) {
    const {
      keys = registersMax,
      kinds = callKinds,
      restMs = restMsDefault,
      watchers = watchersMax,
      holders = holdersMax,
      etcdCallers = 0,
      quotaWriters = 0
    } = shape
    this.#parts = parts
    this.#keys = keys
    this.#kinds = new Set(kinds)
    this.#restMs = restMs
    const { cluster } = parts
    const calls = new CallTracker(parts)
    this.#calls = calls
    this.#callers = Array.from({ length: parts.clients }, (_, at) => new SimulatedCaller(cluster, at + 1))
    const store = new OracleStore()
    cluster.checks.store = store
    const observations = this.#observations
    this.#registers = new KvRegisters(calls, observations, cluster.leaseReads)
    this.#counters = new KvCounters(calls, observations)
    this.#transactions = new KvTransactions(cluster, calls, observations, store)
    this.#historyReaders = new HistoryReaders(cluster, calls, observations, store)
    this.#watchers = new KvWatchers(parts, calls, store, () => observations.revision, watchers)
    this.#leases = new KvLeases(parts, calls, store.leases, holders)
    this.#quotas = new KvQuotas(parts, calls, store.quotas, quotaWriters)
    this.#groups = [
      this.#leases.group,
      new KvLocks(parts, calls, this.#kinds.has('lock') ? contendersMax : 0).group,
      new KvLargeValues(parts, calls, observations, this.#kinds.has('put-large')).group,
      new WatchedWrites(parts, calls, watchers > 0 && this.#kinds.has('put-watched')).group,
      new EtcdCallers(parts, calls, this.#registers, etcdCallers).group,
      this.#quotas.group
    ]
    const besides = [this.#watchers, ...this.#groups].flatMap(({ callers }) => callers)
    this.hosts = [...this.#callers, ...besides].map(({ host }) => host)
  }

  get operations(): number {
    return this.#calls.operations
  }

  get pending(): number {
    return this.#calls.pending
  }

  start(): void {
    for (const caller of this.#callers) this.#calls.run(() => this.#runClient(caller))
    this.#watchers.start()
    for (const group of this.#groups) group.start()
  }

  stop(): void {
    this.#stopped = true
    this.#watchers.hurry()
    for (const group of this.#groups) group.stop()
  }

  async readFinalState(): Promise<void> {
    const caller = new SimulatedCaller(this.#parts.cluster, 900 + this.#finalReads++)
    const { process } = caller
    const store = connectCaller(caller)
    await this.#awaitService(caller, 'a write', () => this.#registers.put(store, process, registers[0]))
    for (const key of [...registers, ...pairedKeys]) {
      const read = async (): Promise<boolean> => (await this.#registers.get(store, process, key)) !== undefined
      await this.#awaitService(caller, `a read of ${key}`, read)
    }
    for (const key of counters) await this.#counters.count(store, process, key)
    for (const revision of this.#kinds.has('past') ? this.#historyReaders.finalRevisions : []) {
      const read = (): Promise<boolean> => this.#historyReaders.readAll(store, caller, revision)
      await this.#awaitService(caller, `a read of all keys at revision ${revision}`, read)
    }
    await this.#watchers.awaitCaughtUp(caller, this.#observations.revision)
    await this.#leases.awaitExpiry(caller)
    await this.#quotas.checkUse(store, caller.process)
    await store.close()
  }

  check(): void {
    this.#registers.check()
    this.#counters.check()
  }

  /** Repeats a call until it succeeds. `call` returns false if it failed. @throws Violation */
  async #awaitService(caller: SimulatedCaller, what: string, call: () => Promise<boolean>): Promise<void> {
    const begun = this.#calls.now
    while (!(await call())) {
      const ms = this.#calls.now - begun
      check(ms < servedMsMax, 'IL1', () => `the recovered cluster has not served ${what} in ${Math.round(ms)} ms`)
      await caller.sleep(retryMs)
    }
  }

  async #runClient(caller: SimulatedCaller): Promise<void> {
    const { random } = caller
    const aside = this.#parts.cluster.world.random(`client aside ${caller.process}`)
    const process: Process = { caller, store: connectCaller(caller), aside }
    while (!this.#stopped) {
      const kind = drawn(shares, roundKinds, random)!
      const register = registers[random.below(registers.length) % this.#keys]!
      const second = random.below(2)
      if (this.#kinds.has(kind)) await this.#round(process, kind, register, second)
      const other = drawn(asides, asideKinds, aside)
      if (other !== null && this.#kinds.has(other)) await this.#aside(process, other)
      await caller.sleep(1 + random.below(this.#restMs))
    }
    await process.store.close()
  }

  async #round(process: Process, kind: RoundKind, register: string, second: number): Promise<void> {
    const { store, caller } = process
    const { process: id } = caller
    if (kind === 'put') await this.#registers.put(store, id, register)
    else if (kind === 'get') await this.#registers.get(store, id, register)
    else if (kind === 'cas') await this.#registers.compareAndSet(store, id, register)
    else if (kind === 'delete') await this.#registers.delete(store, id, register)
    else if (kind === 'increment') await this.#counters.increment(store, id, counters[second]!)
    else if (kind === 'count') await this.#counters.count(store, id, counters[second]!)
    else if (kind === 'get-pair') await this.#registers.getPair(store, id)
    else if (kind === 'put-pair') await this.#registers.put(store, id, pairedKeys[second]!)
    else if (kind === 'session-get') await this.#historyReaders.readSession(store, caller, register)
    else if (kind === 'txn-pair') await this.#registers.exchangePair(store, id)
    else if (kind === 'clear-pair') await this.#registers.clearPair(store, id)
    // Not awaited one by one: concurrent writes of a client take effect in call order.
    else await Promise.all([1, 2, 3].map(() => this.#registers.put(store, id, register)))
  }

  /** Starts each put before the last one has ended, so that several records of one session are in flight. */
  async #putRow({ caller, store, aside }: Process): Promise<void> {
    const puts: Promise<boolean>[] = []
    for (let left = rowLength; left > 0; left--) {
      const register = registers[aside.below(registers.length) % this.#keys]!
      const put = this.#registers.put(store, caller.process, register)
      // The rejection is thrown below: avoids an unhandled rejection until then.
      put.catch(() => {})
      puts.push(put)
      await caller.sleep(1 + aside.below(rowRestMs))
    }
    await Promise.all(puts)
  }

  async #aside(process: Process, kind: AsideKind): Promise<void> {
    const { caller, store, aside } = process
    if (kind === 'past') await this.#historyReaders.read(store, caller, aside)
    else if (kind === 'compare') await this.#transactions.change(store, caller.process, aside)
    else if (kind === 'put-row') await this.#putRow(process)
    else await this.#historyReaders.compact(store, caller, aside)
  }
}

/** A random kind by its share in percent; null for the rest. */
function drawn<Kind extends string>(
  each: Readonly<Record<Kind, number>>,
  kinds: readonly Kind[],
  random: Random
): Kind | null {
  let left = random.below(100)
  for (const kind of kinds) if ((left -= each[kind]) < 0) return kind
  return null
}

/** Writes large values: in some seeds the state is so large that a snapshot needs several chunks. */
class KvLargeValues {
  readonly group: CallerGroup<Client>
  readonly #calls: CallTracker
  readonly #observations: Observations
  #written = 0

  constructor(parts: WorkloadParts, calls: CallTracker, observations: Observations, enabled: boolean) {
    const isUsed = enabled && parts.cluster.world.random('large values').below(seedsPerUse) === 0
    this.#calls = calls
    this.#observations = observations
    const round = (caller: SimulatedCaller, db: Client): Promise<void> => this.#put(caller, db)
    const count = isUsed ? 1 : 0
    this.group = new CallerGroup(parts, calls, { first: 850, count, restMsMax, connect: connectCaller, round })
  }

  /** Writes each key once, early in the run, so that most snapshots contain them. */
  async #put({ process }: SimulatedCaller, db: Client): Promise<void> {
    const key = `large ${this.#written++}`
    if (this.#written === keysMax) this.group.stop()
    const value = this.#observations.newValue(process).padEnd(valueLength, '.')
    await this.#calls.make(process, `put ${key}`, () => db.put(key, value))
  }
}
