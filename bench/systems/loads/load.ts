// What a key-value workload asks of a load generator. Each store is called through its own client.
import type { Random } from '../../../lib/base/random.ts'
import type { Store } from '../../../lib/client/store.ts'
import type { CallerPlan, MeasuredCall } from '../../runner/callers.ts'
import type { StoreSize } from '../../runner/settings.ts'
import type { Sample, Workload } from '../../runner/workload.ts'

export interface LoadJob extends StoreSize, CallerPlan {
  /** The name of the workload whose operation the callers repeat. */
  readonly operation: string
  readonly connections: number
  /** Each turn chooses other keys, or it would find those of the turn before it in a cache. */
  readonly seed: number
  /** The delay between zones, in each direction. */
  readonly delayMs?: number
  /** The watchers use the connections of the job, and the callers get one of their own. */
  readonly watchers?: { readonly count: number; readonly latest: boolean }
}

export interface Load {
  /** Stores the entries that the operation reads, unless they are there. */
  fill(operation: string, size: StoreSize): Promise<unknown>
  /** Reads each numbered key once. Only stretto needs that, because the peers keep what they store in memory. */
  warmCache?(size: StoreSize): Promise<void>
  /** Finds the servers, or the mode of the client, with which this job runs fastest. Later jobs use the same. */
  chooseRoute?(job: LoadJob): Promise<void>
  /** In the operation `failover`, this calls `onBegin` when the measured time begins. */
  run(job: LoadJob, onBegin?: () => void): Promise<Sample>
}

/** A call of stretto's client, and the data that it needs. */
export interface Operation {
  /** Returns the entry with this number. Operations that have the same function share their data. */
  readonly entryOf: (number: number, valueBytes: number) => readonly [key: string, value: Uint8Array]
  /** The returned function throws a `WrongAnswer` for an answer that cannot be right. */
  readonly createCall: (job: LoadJob, random: Random) => MeasuredCall<Store<Uint8Array>>
}

export interface LoadWorkload extends Workload {
  /** What its callers repeat, if they run in the load generator of stretto. */
  readonly operation?: Operation
}

export function numberedKey(number: number): string {
  return `bench/${String(number).padStart(8, '0')}`
}

export function randomValue(bytes: number, random: Random): Uint8Array {
  return new Uint8Array(bytes).map(() => random.below(256))
}
