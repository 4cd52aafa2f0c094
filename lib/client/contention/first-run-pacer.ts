// Spreads the first runs that have read one key together over several ticks, if they compute for long.
//
// One answer can resume hundreds of runs before any conflict is known. If all of them computed immediately, their calls
// could expire before a single commit is sent, and so would those that have arrived meanwhile.
import type { SessionClient } from '../session-client.ts'

/** The runs of a group resume together, so the clock can be read only between two groups. */
const groupSize = 16
/** After this time, the remaining groups wait for the next tick. */
const sliceMs = 25

/** The pace of one client's first runs. */
export class FirstRunPacer {
  readonly #session: SessionClient
  /** How many runs have got each key in one tick, and what their groups wait for. */
  #readers = { tick: -1, counts: new Map<string, number>(), groups: [] as Promise<void>[] }
  /** Null until a waiting group has resumed in this tick. */
  #sliceEndsAt: number | null = null

  constructor(session: SessionClient) {
    this.#session = session
  }

  /** Counts a run that has got these keys. Returns what it must wait for, or null if it is in the first group. */
  pace(keys: readonly string[]): Promise<void> | null {
    const { tick } = this.#session
    if (this.#readers.tick !== tick) this.#readers = { tick, counts: new Map(), groups: [] }
    const { counts, groups } = this.#readers
    let ahead = 0
    for (const key of keys) {
      const count = counts.get(key) ?? 0
      counts.set(key, count + 1)
      ahead = Math.max(ahead, count)
    }
    return ahead < groupSize ? null : (groups[Math.floor(ahead / groupSize)] ??= this.#awaitSlice())
  }

  async #awaitSlice(): Promise<void> {
    const { env } = this.#session.context
    do {
      await new Promise<void>(resolve => env.defer(resolve))
      if (this.#sliceEndsAt === null) env.defer(() => (this.#sliceEndsAt = null))
    } while (env.now() >= (this.#sliceEndsAt ??= env.now() + sliceMs))
  }
}
