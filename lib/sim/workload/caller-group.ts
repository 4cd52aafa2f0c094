// Clients of the built-in workload that repeat a round of calls until the workload stops.
import { StrettoError } from '../../base/errors/errors.ts'
import { Client } from '../../client/kv-client.ts'
import { type CallTracker, SimulatedCaller, type WorkloadParts } from './workload.ts'

interface GroupOptions<Store> {
  /** Number of the first process. */
  readonly first: number
  readonly count: number
  /** The longest pause between two rounds, milliseconds. */
  readonly restMsMax: number
  readonly connect: (caller: SimulatedCaller) => Store
  /** A call that fails ends the round. */
  readonly round: (caller: SimulatedCaller, store: Store) => Promise<void>
}

/** A group of simulated clients that all run the same loop. */
export class CallerGroup<Store extends { close(): Promise<void> }> {
  readonly callers: readonly SimulatedCaller[]
  stopped = false
  readonly #calls: CallTracker
  readonly #options: GroupOptions<Store>

  constructor({ cluster }: WorkloadParts, calls: CallTracker, options: GroupOptions<Store>) {
    const { first, count } = options
    this.#calls = calls
    this.#options = options
    this.callers = Array.from({ length: count }, (_, at) => new SimulatedCaller(cluster, first + at))
  }

  start(): void {
    for (const caller of this.callers) this.#calls.run(() => this.#run(caller))
  }

  stop(): void {
    this.stopped = true
  }

  async #run(caller: SimulatedCaller): Promise<void> {
    const { connect, round, restMsMax } = this.#options
    const store = connect(caller)
    while (!this.stopped) {
      try {
        await round(caller, store)
      } catch (error) {
        if (!(error instanceof StrettoError)) throw error
      }
      await caller.sleep(1 + caller.random.below(restMsMax))
    }
    await store.close()
  }
}

export function connectCaller({ parts, endpoints, timeoutMs }: SimulatedCaller): Client {
  return new Client(parts, endpoints, { timeout: timeoutMs })
}
