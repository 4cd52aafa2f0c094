// Watches one key with many watchers. Measures the number and delay of delivered changes, and counts missing ones.
import { createHistogram } from 'node:perf_hooks'
import type { Store } from '../lib/client/store.ts'
import { ageOf, watchedKey } from './workloads.ts'

/** Results so far. */
export interface WatcherResult {
  readonly atMs: number
  readonly deliveries: number
  /** Number of changes that a watcher has not received. */
  readonly missing: number
  /** Time from the write call to the delivery, for the first watcher of each connection and since the last result. */
  readonly p50Ms: number
  readonly p99Ms: number
  readonly cpuUs: number
}

interface Watcher {
  /** The delay of its changes is measured. */
  readonly isTimed: boolean
  readonly latest: boolean
}

export class WatcherGroup {
  readonly #ages = createHistogram({ figures: 3 })
  #deliveries = 0
  #missing = 0

  /**
   * Starts the watchers, spread over the clients, and waits until all are ready. `latest`: as in
   * the options of a watch.
   */
  async begin(clients: readonly Store<Uint8Array>[], watchers: number, latest = false): Promise<void> {
    const all = Array.from({ length: watchers }, (_, at) => {
      const db = clients[at % clients.length]!
      const isTimed = at < clients.length
      return new Promise<void>((begun, failed) => {
        this.#watch(db, { isTimed, latest }, begun).catch((error: unknown) => {
          // After the start nobody waits for it any more: it has missed a change at least.
          this.#missing++
          failed(error)
        })
      })
    })
    await Promise.all(all)
  }

  takeResult(): WatcherResult {
    const { user, system } = process.cpuUsage()
    const isEmpty = this.#ages.count === 0
    const percentile = (share: number): number => (isEmpty ? 0 : this.#ages.percentile(share) / 1e6)
    const result = {
      atMs: performance.now(),
      deliveries: this.#deliveries,
      missing: this.#missing,
      p50Ms: percentile(50),
      p99Ms: percentile(99),
      cpuUs: user + system
    }
    this.#ages.reset()
    return result
  }

  async #watch(db: Store<Uint8Array>, { isTimed, latest }: Watcher, begun: () => void): Promise<void> {
    let version = 0
    for await (const { changes, synced } of db.watch({ key: watchedKey, initial: true, latest })) {
      if (synced === true) begun()
      for (const { entry } of changes) {
        // The first entry has any version. Each further change raises it by one.
        if (version !== 0) {
          this.#deliveries++
          if (!latest) this.#missing += entry.version - version - 1
        }
        version = entry.version
        if (isTimed && synced !== true && entry.value !== null) {
          this.#ages.record(Math.max(1, Math.round(ageOf(entry.value) * 1e6)))
        }
      }
    }
  }
}
