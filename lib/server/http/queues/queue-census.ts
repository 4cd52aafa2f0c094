// Counts the jobs of all queues of a node's state, in every namespace, for the metrics and for `/queues`. The same
// keys show which namespaces have locks, which the console could otherwise learn only by reading all keys itself.
//
// Nodes keep no list of queues, so the first request reads all keys once. From the revision of that scan on, the state
// reports each key that is created or deleted. The census is not replicated, and costs nothing until it is asked.
//
// All counts are sums, so the scan and the changes can arrive in any order. Only time moves a job without a write: a
// delayed job counts as waiting once the `horizon` of its queue has passed it, and the scan that finds these jobs
// begins at the revision at which the horizon moves.
//
// Memory and time grow with the number of queues that exist, so a request visits them in short turns.
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { toPromise } from '../../../base/process/to-promise.ts'
import type { ObservableKeys } from '../../../node/server-machine.ts'
import { reservedKeyPattern } from '../../../protocol/kv/fields.ts'
import { keyBytes, keyText } from '../../../protocol/kv/key-text.ts'
import { packScan } from '../../../protocol/kv/queries.ts'
import { readPageContent } from '../../../protocol/kv/read-page.ts'
import { nodeCaller } from '../../../protocol/record.ts'
import { dueTimeOf, sections, splitQueueKey } from '../../../queue/format/queue-keys.ts'
import type { QueueStats } from '../../../queue/store/job-listing.ts'
import { QueueTally } from '../../../queue/store/queue-tally.ts'
import type { ScanPage } from '../../../state/state-machine.ts'

/** A queue that has jobs, workers or other keys. */
export interface QueueSummary extends QueueStats {
  /** The prefix of all its keys, with one character for each byte. `splitQueueKey` finds namespace and name in it. */
  readonly prefix: string
}

const pageBytes = 65_536
const queuesPerTurn = 1_000

/** The queues of one state machine. */
export class QueueCensus {
  readonly #keys: ObservableKeys
  readonly #now: () => number
  /** By the prefix of all keys of the queue. */
  readonly #queues = new Map<string, QueueTally>()
  /** The number of keys of locks, semaphores and elections, by their namespace. */
  readonly #lockKeys = new Map<string, number>()
  #isComplete = false
  #isSummarizing = false
  #reading: Promise<QueueSummary[]> | null = null

  /** @param now - Unix milliseconds. */
  constructor(keys: ObservableKeys, now: () => number) {
    this.#keys = keys
    this.#now = now
  }

  /**
   * Returns the queues in the order in which the census has found them. Rejects if the state cannot be read, and the
   * next call then begins again.
   */
  read(): Promise<QueueSummary[]> {
    // A summary that has begun can miss writes from before this call, which the caller expects to see.
    if (this.#isSummarizing) return this.#reading!.then(() => this.read())
    this.#reading ??= this.#read()
      .catch((error: unknown) => {
        this.#keys.observe(null)
        this.#queues.clear()
        this.#lockKeys.clear()
        this.#isComplete = false
        throw error
      })
      .finally(() => {
        this.#reading = null
        this.#isSummarizing = false
      })
    return this.#reading
  }

  /** The namespaces with locks, semaphores or elections, with one character for each byte. Complete after `read`. */
  get lockNamespaces(): string[] {
    return [...this.#lockKeys.keys()]
  }

  async #read(): Promise<QueueSummary[]> {
    if (!this.#isComplete) {
      this.#keys.observe((key, change) => this.#count(key, change))
      await this.#scan('', null, key => this.#count(key, 1))
      this.#isComplete = true
    }
    await this.#visitQueues((prefix, tally) => this.#moveHorizon(prefix, tally))
    this.#isSummarizing = true
    const summaries: QueueSummary[] = []
    const now = this.#now()
    await this.#visitQueues((prefix, tally) => {
      // A tally that became empty during the first scan could not be dropped then.
      if (tally.keys === 0) this.#queues.delete(prefix)
      else summaries.push({ prefix, ...tally.stats(now) })
    })
    return summaries
  }

  /** Leaves out the queues that are added meanwhile, because it might otherwise never end. */
  async #visitQueues(visit: (prefix: string, tally: QueueTally) => Promise<void> | void): Promise<void> {
    for (const [at, prefix] of Array.from(this.#queues.keys()).entries()) {
      if (at > 0 && at % queuesPerTurn === 0) await nextTurn()
      const tally = this.#queues.get(prefix)
      if (tally !== undefined) await visit(prefix, tally)
    }
  }

  #count(key: string, change: 1 | -1): void {
    const parts = splitQueueKey(key)
    if (parts === null) return this.#countLockKey(key, change)
    const { prefix, rest } = parts
    let tally = this.#queues.get(prefix)
    if (tally === undefined) {
      tally = new QueueTally(this.#now())
      this.#queues.set(prefix, tally)
    }
    tally.count(rest, change)
    if (tally.keys === 0 && this.#isComplete) this.#queues.delete(prefix)
  }

  #countLockKey(key: string, change: 1 | -1): void {
    const at = key.search(reservedKeyPattern)
    if (at < 0) return
    const namespace = key.slice(0, at)
    const count = (this.#lockKeys.get(namespace) ?? 0) + change
    if (count === 0) this.#lockKeys.delete(namespace)
    else this.#lockKeys.set(namespace, count)
  }

  /** Reads only the jobs that have become due since the last request, and still wait. */
  async #moveHorizon(prefix: string, tally: QueueTally): Promise<void> {
    const before = tally.horizon
    tally.horizon = Math.max(before, this.#now())
    if (tally.horizon === before || tally.nextDue > tally.horizon) return
    const from = dueTimeOf({ time: before + 1, order: 0 })
    const to = dueTimeOf({ time: tally.horizon + 1, order: 0 })
    const scans = [sections.scheduled.from, sections.ready.from].map(section =>
      this.#scan(prefix + section + from, prefix + section + to, key => tally.becameDue(key.slice(prefix.length)))
    )
    // After a failure, no scan may still count.
    await Promise.allSettled(scans)
    await Promise.all(scans)
  }

  /** Visits the keys that exist at the moment of the call. */
  async #scan(from: string, to: string | null, visit: (key: string) => void): Promise<void> {
    const range = { from: keyBytes(from), to: to === null ? null : keyBytes(to) }
    const source = this.#keys.scan(
      packScan({ ...range, limit: 0, reverse: false, keysOnly: true, atRevision: 0 }),
      nodeCaller
    )
    try {
      for (;;) {
        const begun = performance.now()
        const { bytes, last } = await toPromise<ScanPage>(done => source.page(pageBytes, done))
        for (const { key } of readPageContent(bytes).entries) visit(keyText(key))
        if (last) return
        // Requests of clients get at least half of the time.
        await sleep(performance.now() - begun, undefined, { ref: false })
      }
    } finally {
      source.close()
    }
  }
}
