// Reads that the built-in workload compares with the expected store: those of earlier revisions, and those of a
// session. Also compactions of the history.
import { StrettoError } from '../../base/errors/errors.ts'
import type { Random } from '../../base/random.ts'
import type { Client } from '../../client/kv-client.ts'
import type { RangeOptions } from '../../client/options.ts'
import type { Entry, Reading } from '../../client/results.ts'
import { HistoryChecker, type HistoryQuery } from '../checks/history-checker.ts'
import type { SimCluster } from '../cluster.ts'
import type { OracleStore } from '../oracle/store.ts'
import { check } from '../oracle/violation.ts'
import { counters } from './counters.ts'
import { type Observations, pairedKeys } from './observations.ts'
import { registers } from './registers.ts'
import { ranged } from './transactions.ts'
import type { CallTracker, SimulatedCaller } from './workload.ts'

/** How long a node may search for the revision of a given age. */
const revisionLookupMsMax = 300
/** Ages for compaction by age, milliseconds. */
const agesMs = [500, 1_500, 4_000] as const

/** Number of intervals between the revisions that the final check reads. */
const looks = 4

const keys = [...registers, ...counters, ...pairedKeys, 'm1', 'm2', 'n1', 'no such key'] as const
const bounds = [{ from: '' }, { from: 'a', to: 'd' }, { from: 'b', to: 'c' }, { from: 'p' }, ranged] as const

interface Bounds {
  readonly from: string
  readonly to?: string
}

/** The part of the built-in workload that reads past revisions and compacts the history. */
export class HistoryReaders {
  readonly #cluster: SimCluster
  readonly #calls: CallTracker
  readonly #observations: Observations
  readonly #oracle: OracleStore
  readonly #checker: HistoryChecker

  constructor(cluster: SimCluster, calls: CallTracker, observations: Observations, store: OracleStore) {
    this.#cluster = cluster
    this.#calls = calls
    this.#observations = observations
    this.#oracle = store
    const corrupt = (): boolean => cluster.nodes.some(({ disk }) => disk.faultCounts['bit-rot'] > 0)
    this.#checker = new HistoryChecker(store, () => cluster.checks.compactedRevision, corrupt)
  }

  /** A read with session consistency: never older than what this process has seen, its own writes included. */
  async readSession(store: Client, caller: SimulatedCaller, key: string): Promise<void> {
    const { process } = caller
    const known = this.#observations.seenBy(process)
    const ask = (): Promise<Reading<string>> => store.read(key, { consistency: 'session' })
    try {
      const { entry, revision } = await this.#calls.make(process, `session get ${key}`, ask)
      check(revision >= known, 'IK1', () => {
        return `process ${process} reads revision ${revision} in a session that has seen ${known}`
      })
      this.#observations.observeAnswer(process, revision)
      const query = { revision, known, compactedRevision: 0, name: `process ${process}, reading in its session` }
      await this.#checkKeys(caller, query, [key], [entry])
    } catch (error) {
      if (!(error instanceof StrettoError)) throw error
    }
  }

  /** Reads one or several keys, a range or a count. */
  async read(store: Client, caller: SimulatedCaller, random: Random): Promise<void> {
    const { process } = caller
    const seen = this.#observations.seenBy(process)
    const linearizable = random.below(4) > 0
    const consistency = linearizable ? 'linearizable' : 'session'
    const revision = this.#revision(random)
    const { revision: known, compactedRevision: ordered } = this.#observations
    const name = `process ${process}, reading`
    const query: HistoryQuery = linearizable
      ? { revision, known, compactedRevision: ordered, name }
      : { revision, known: seen, compactedRevision: 0, name: `${name} in its session` }
    // Without a consistency, a client with an own replica reads a revision that it has seen as in its session.
    const options = { atRevision: revision, ...((linearizable || revision % 2 === 0) && ({ consistency } as const)) }
    const call = <T>(text: string, ask: () => Promise<T>): Promise<T> =>
      this.#calls.make(process, `${text} at ${revision}`, ask)
    try {
      const kind = random.below(4)
      if (kind === 0) {
        const key = keys[random.below(keys.length)]!
        const { entry } = await call(`get ${key}`, () => store.read(key, options))
        await this.#checkKeys(caller, query, [key], [entry])
      } else if (kind === 1) {
        const several = keys.filter((_, at) => at === 0 || random.below(4) === 0)
        const entries = await call(`get ${several.join(' ')}`, () => store.getMany(several, options))
        await this.#checkKeys(caller, query, several, entries)
      } else {
        const within = bounds[random.below(bounds.length)]!
        if (kind === 2) await this.#count(store, caller, query, { ...within, ...options })
        else await this.#range(store, caller, query, { ...within, ...options, ...shapeOf(random) })
      }
    } catch (error) {
      if (!(error instanceof StrettoError)) throw error
      this.#checker.checkError(query, error)
    }
  }

  /** A few revisions from the oldest that can be read to the latest. */
  get finalRevisions(): readonly number[] {
    const first = Math.max(1, this.#cluster.checks.compactedRevision)
    const length = Math.max(0, this.#observations.revision - first)
    return Array.from({ length: looks + 1 }, (_, part) => first + Math.floor((length * part) / looks))
  }

  /** Reads all keys at this revision. False if the cluster did not answer: it may refuse only what is compacted. */
  async readAll(store: Client, caller: SimulatedCaller, revision: number): Promise<boolean> {
    const { revision: known, compactedRevision } = this.#observations
    const query = { revision, known, compactedRevision, name: 'a last look' }
    try {
      await this.#range(store, caller, query, { from: '', atRevision: revision })
      return true
    } catch (error) {
      if (!(error instanceof StrettoError)) throw error
      this.#checker.checkError(query, error)
      return error.code === 'COMPACTED'
    }
  }

  /** Compacts history, up to a revision or by age. */
  async compact(store: Client, caller: SimulatedCaller, random: Random): Promise<void> {
    const { process } = caller
    const revision =
      random.below(2) === 0
        ? await this.#revisionToCompactAt(caller, random)
        : this.#observations.revision - random.below(60)
    if (revision < 2) return
    const known = this.#observations.revision
    try {
      await this.#calls.make(process, `compact ${revision}`, () => store.cluster.compact(revision))
      this.#observations.compactedRevision = Math.max(this.#observations.compactedRevision, revision)
    } catch (error) {
      if (!(error instanceof StrettoError)) throw error
      const query = { revision, known, compactedRevision: 0, name: `process ${process}, compacting` }
      if (error.code === 'FUTURE_REVISION') this.#checker.checkError(query, error)
    }
  }

  /** The revision at which a leader would compact by age; 0 for none. */
  #revisionToCompactAt(caller: SimulatedCaller, random: Random): Promise<number> {
    const leader = this.#cluster.leader
    const ageMs = agesMs[random.below(agesMs.length)]!
    if (leader?.node == null || leader.machine === null) return Promise.resolve(0)
    const options = { before: leader.node.clusterTime - ageMs, bytes: null }
    const { machine } = leader
    const found = new Promise<number>(resolve => {
      machine.revisionToCompactAt(options, (error, revision) => {
        this.#cluster.world.hasSettled = true
        resolve(error === null ? revision : 0)
      })
    })
    // A node that crashes meanwhile never answers.
    return Promise.race([found, caller.sleep(revisionLookupMsMax).then(() => 0)])
  }

  async #count(
    store: Client,
    caller: SimulatedCaller,
    query: HistoryQuery,
    options: RangeOptions & Bounds
  ): Promise<void> {
    const count = await this.#calls.make(caller.process, `count at ${query.revision}`, () => store.count(options))
    await caller.awaitRevision(this.#oracle, query.revision)
    const expected = this.#oracle.history.range(options.from, options.to ?? null, query.revision)
    this.#checker.checkCount(query, expected.length, count)
  }

  async #range(
    store: Client,
    caller: SimulatedCaller,
    query: HistoryQuery,
    options: RangeOptions & Bounds
  ): Promise<void> {
    const entries = await this.#calls.make(caller.process, `range at ${query.revision}`, async answered => {
      const entries: Entry<string | null>[] = []
      for await (const entry of store.range(options)) {
        entries.push(entry)
        answered()
      }
      return entries
    })
    await caller.awaitRevision(this.#oracle, query.revision)
    const { from, to = null, reverse, limit, keysOnly } = options
    const expected = this.#oracle.history.range(from, to, query.revision)
    const inOrder = reverse === true ? expected.toReversed() : expected
    const wanted = inOrder.slice(0, limit)
    this.#checker.checkEntries(
      query,
      keysOnly === true ? wanted.map(each => ({ ...each, value: null })) : wanted,
      entries
    )
  }

  async #checkKeys(
    caller: SimulatedCaller,
    query: HistoryQuery,
    asked: readonly string[],
    entries: readonly (Entry<string> | null)[]
  ): Promise<void> {
    await caller.awaitRevision(this.#oracle, query.revision)
    const expected = asked.map(key => this.#oracle.history.get(key, query.revision))
    this.#checker.checkEntries(query, expected, entries)
  }

  /** A random revision: often a recent one or one near the compacted revision, sometimes a future one. */
  #revision(random: Random): number {
    const { revision } = this.#observations
    const dice = random.below(10)
    if (dice === 0) return revision + 1 + random.below(20)
    if (dice < 4) return Math.max(1, revision - random.below(10))
    if (dice < 7) return Math.max(1, this.#cluster.checks.compactedRevision + random.below(4) - 1)
    return 1 + random.below(revision)
  }
}

function shapeOf(random: Random): Pick<RangeOptions, 'reverse' | 'keysOnly' | 'limit'> {
  const shape = { reverse: random.below(2) === 0, keysOnly: random.below(3) === 0 }
  return random.below(2) === 0 ? shape : { ...shape, limit: 1 + random.below(4) }
}
