// Watches one key with many watchers. It measures the rate and the delay of the changes, and checks that none is lost.
import { createHistogram } from 'node:perf_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Store } from '../../../lib/client/store.ts'
import { type CallerPlan, WrongAnswer } from '../../runner/callers.ts'
import { ownCpuUs } from '../../runner/host.ts'

/** The delays are those of the first watcher of each connection, from the call of the put. */
export type Deliveries = Readonly<Record<'perSecond' | 'p50Ms' | 'p99Ms' | 'cores', number>>

/** Sorts after the numbered keys, so that no range contains it. */
export const watchedKey = 'bench/watched'

const stampBytes = 8
const quietMs = 100
/** Milliseconds of a clock that all processes of this machine share. */
const sharedNow = (): number => Number(process.hrtime.bigint()) / 1e6

/** Returns a value that begins with the current time. */
export function stampedValue(bytes: number): Uint8Array {
  const value = new Uint8Array(Math.max(stampBytes, bytes))
  new DataView(value.buffer).setFloat64(0, sharedNow())
  return value
}

export class WatcherGroup {
  readonly #delays = createHistogram({ figures: 3 })
  #deliveries = 0
  #failure: Error | null = null

  /** Starts the watchers, spread over the clients, and waits until all are ready. */
  async begin(clients: readonly Store<Uint8Array>[], count: number, latest: boolean): Promise<void> {
    const start = (at: number) =>
      new Promise<void>((resolve, reject) => {
        this.#watch(clients[at % clients.length]!, { isTimed: at < clients.length, latest }, resolve).catch(
          (error: Error) => {
            this.#failure ??= error
            reject(error)
          }
        )
      })
    await Promise.all(Array.from({ length: count }, (_, at) => start(at)))
  }

  /** @throws if a watcher has ended or missed a change */
  async measure({ leadInMs, durationMs }: Pick<CallerPlan, 'leadInMs' | 'durationMs'>): Promise<Deliveries> {
    await sleep(leadInMs)
    this.#delays.reset()
    const [begunAt, deliveries, cpuUs] = [performance.now(), this.#deliveries, ownCpuUs()]
    await sleep(durationMs)
    const elapsedMs = performance.now() - begunAt
    const perSecond = (1_000 * (this.#deliveries - deliveries)) / elapsedMs
    const cores = (ownCpuUs() - cpuUs) / 1_000 / elapsedMs
    // Changes that are still on their way would disturb the next turn.
    for (let seen = -1; seen !== this.#deliveries; await sleep(quietMs)) seen = this.#deliveries
    if (this.#failure !== null) throw this.#failure
    const delayMs = (percentile: number): number =>
      this.#delays.count === 0 ? Number.NaN : this.#delays.percentile(percentile) / 1e6
    return { perSecond, cores, p50Ms: delayMs(50), p99Ms: delayMs(99) }
  }

  async #watch(
    db: Store<Uint8Array>,
    { isTimed, latest }: Record<'isTimed' | 'latest', boolean>,
    onReady: () => void
  ): Promise<void> {
    let version = 0
    for await (const { changes, synced } of db.watch({ key: watchedKey, initial: true, latest })) {
      if (synced === true) onReady()
      for (const { entry } of changes) {
        // The first entry has any version. Each further change raises it by one.
        if (version !== 0 && (latest ? entry.version <= version : entry.version !== version + 1))
          throw new WrongAnswer(`a watcher has received version ${entry.version} after ${version}`)
        version = entry.version
        this.#deliveries++
        if (!isTimed) continue
        const { buffer, byteOffset } = entry.value!
        const delayMs = sharedNow() - new DataView(buffer, byteOffset, stampBytes).getFloat64(0)
        this.#delays.record(Math.max(1, Math.round(delayMs * 1e6)))
      }
    }
  }
}
