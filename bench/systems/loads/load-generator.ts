// The process that calls one cluster of stretto. It lives as long as the cluster, so its client warms up too.
import { Random } from '../../../lib/base/random.ts'
import type { Client } from '../../../lib/client/client.ts'
import type { Store } from '../../../lib/client/store.ts'
import { type CallerPlan, measureCallers } from '../../runner/callers.ts'
import type { StoreSize } from '../../runner/settings.ts'
import type { Sample } from '../../runner/workload.ts'
import { loadBuiltEntry } from '../packages.ts'
import { type LoadJob, numberedKey, type Operation } from './load.ts'
import { type Deliveries, WatcherGroup } from './watchers.ts'

export interface LoadTarget {
  readonly endpoints: readonly string[]
  /** All keys and locks of the load begin with this. It is empty for a cluster that ends with the benchmark. */
  readonly prefix: string
  /** The directory of another build, whose client is used. */
  readonly build?: string
}

type Connect = (endpoints: readonly string[]) => Client<Uint8Array>

/** The number of clients that connect concurrently. With a thousand, some handshakes would time out. */
const connectingMax = 50
/** More bytes in flight would take too long on a busy machine. */
const fillBytesMax = 4_194_304

/** The benchmark calls these methods through a `RemoteObject`, beginning with `open`. */
export class LoadGenerator {
  readonly #connect: Connect
  readonly #operationOf: (name: string) => Operation
  readonly #clients: Client<Uint8Array>[] = []
  /** How many entries of each set of data are stored. */
  readonly #filled = new Map<Operation['entryOf'], number>()
  readonly #watchers = new WatcherGroup()
  readonly #closing = new AbortController()
  #target: LoadTarget = { endpoints: [], prefix: '' }

  constructor(connect: Connect, operationOf: (name: string) => Operation) {
    this.#connect = connect
    this.#operationOf = operationOf
  }

  open(target: LoadTarget): void {
    this.#target = target
  }

  /** Adds clients, each with one connection, until there are so many. */
  async connect(count: number): Promise<void> {
    const { endpoints, build } = this.#target
    const open = (): Client<Uint8Array> =>
      build === undefined
        ? this.#connect(endpoints)
        : loadBuiltEntry(build, './client').connect(endpoints, { valueEncoding: 'bytes' })
    while (this.#clients.length < count) {
      this.#closing.signal.throwIfAborted()
      const more = Array.from({ length: Math.min(connectingMax, count - this.#clients.length) }, open)
      this.#clients.push(...more)
      await Promise.all(more.map(db => db.ready()))
    }
  }

  async fill(operation: string, { keys, valueBytes }: StoreSize): Promise<void> {
    const { entryOf } = this.#operationOf(operation)
    const db = (await this.#stores(1))[0]!
    const batch = batchLengthOf(valueBytes)
    for (let first = this.#filled.get(entryOf) ?? 0; first < keys; first += batch) {
      const length = Math.min(batch, keys - first)
      await Promise.all(
        Array.from({ length }, (_, at) => db.put(...entryOf(first + at, valueBytes), { timeout: '60s' }))
      )
      this.#filled.set(entryOf, first + length)
    }
  }

  async warmCache({ keys, valueBytes }: StoreSize): Promise<void> {
    const db = (await this.#stores(1))[0]!
    const batch = batchLengthOf(valueBytes)
    for (let first = 0; first < keys; first += batch) {
      const length = Math.min(batch, keys - first)
      await Promise.all(Array.from({ length }, (_, at) => db.get(numberedKey(first + at), { timeout: '60s' })))
    }
  }

  async run(job: LoadJob): Promise<Sample> {
    const call = this.#operationOf(job.operation).createCall(job, new Random(job.seed, job.operation))
    return await measureCallers(await this.#stores(job.connections), call, job, this.#closing.signal)
  }

  /** Starts watchers, which run until the process ends. */
  async watch(connections: number, count: number, latest: boolean): Promise<void> {
    await this.#watchers.begin(await this.#stores(connections), count, latest)
  }

  measureWatchers(plan: CallerPlan): Promise<Deliveries> {
    return this.#watchers.measure(plan)
  }

  /** In a cluster that goes on running, pending writes must end before the keys are removed, and locks be released. */
  async close(): Promise<void> {
    this.#closing.abort()
    if (this.#target.prefix !== '') await Promise.all(this.#clients.map(db => db.close()))
  }

  async #stores(count: number): Promise<Store<Uint8Array>[]> {
    await this.connect(count)
    const { prefix } = this.#target
    return this.#clients.slice(0, count).map(db => (prefix === '' ? db : db.namespace(prefix)))
  }
}

function batchLengthOf(valueBytes: number): number {
  return Math.max(1, Math.min(500, Math.floor(fillBytesMax / valueBytes)))
}
