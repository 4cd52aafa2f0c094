// A client of the built-in workload that keeps writing one key and watches it, so that the delay of a watch is checked.
import type { Client } from '../../client/kv-client.ts'
import { WatchDelayChecker } from '../checks/watch-delay.ts'
import { CallerGroup, connectCaller } from './caller-group.ts'
import type { CallTracker, SimulatedCaller, WorkloadParts } from './workload.ts'

const key = 'watched'
const restMsMax = 400

/** Keeps one watch for the whole run, because a new one would begin at the leader and hide a node that holds it up. */
export class WatchedWrites {
  readonly group: CallerGroup<Client>
  readonly #calls: CallTracker
  readonly #checker = new WatchDelayChecker()

  constructor(parts: WorkloadParts, calls: CallTracker, enabled: boolean) {
    const { disturbedUntil } = parts
    this.#calls = calls
    this.group = new CallerGroup(parts, calls, {
      first: 820,
      count: enabled && disturbedUntil !== undefined ? 1 : 0,
      restMsMax,
      connect: caller => this.#connect(caller),
      round: async ({ process }, db) => {
        const { revision } = await calls.make(process, `put ${key}`, () => db.put(key, ''))
        this.#checker.acknowledged(revision, calls.now, disturbedUntil!())
      }
    })
  }

  #connect(caller: SimulatedCaller): Client {
    const db = connectCaller(caller)
    this.#calls.run(async () => {
      try {
        for await (const { revision } of db.watch({ key, initial: true })) this.#checker.reported(revision)
      } catch (error) {
        // The group closes its client when it stops.
        if (!this.group.stopped) throw error
      }
    })
    return db
  }
}
