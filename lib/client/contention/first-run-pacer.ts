// Spreads the first runs that have read one key together over several ticks, if they compute for long.
//
// One answer can resume hundreds of runs before any conflict is known. If all of them computed immediately, their calls
// could expire before a single commit is sent, and so would those that have arrived meanwhile.
import type { SessionClient } from '../session-client.ts'

/** The runs of a group resume together, so the clock can be read only between two groups. */
const groupSize = 16
/** A read reaches the code of its function within so many promise callbacks. Later work counts for the next group. */
const callbacksPerGroup = 16
/** After this time, the remaining groups wait for the next tick. */
const sliceMs = 25

/** The pace of one client's first runs. */
export class FirstRunPacer {
  /** Resolves when the latest pipeline has sent its commits; null afterwards. */
  pipelineSent: Promise<void> | null = null
  readonly #session: SessionClient
  /** How many runs have got each key in one tick, and what their groups wait for. */
  #readers = { tick: -1, counts: new Map<string, number>(), groups: [] as Promise<void>[] }
  /** Each resumes a group, the oldest first. */
  readonly #waiting: (() => void)[] = []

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
    return ahead < groupSize ? null : (groups[Math.floor(ahead / groupSize)] ??= this.#addGroup())
  }

  /** A pipeline has a limited time for its runs, so stopped runs go on after those, while its commits travel. */
  onPipeline(runs: Promise<void>): void {
    const sent = runs.then(async () => {
      await new Promise<void>(resolve => this.#session.context.env.defer(resolve))
      if (this.pipelineSent === sent) this.pipelineSent = null
    })
    this.pipelineSent = sent
  }

  #addGroup(): Promise<void> {
    return new Promise(resume => {
      if (this.#waiting.push(resume) === 1) void this.#resumeGroups()
    })
  }

  /** Nothing else runs between promise callbacks, so the other work of a busy process does not use up a slice. */
  async #resumeGroups(): Promise<void> {
    const { env } = this.#session.context
    let endsAt = env.now() + sliceMs
    while (this.#waiting.length > 0) {
      for (let left = callbacksPerGroup; left > 0; left--) await Promise.resolve()
      if (env.now() >= endsAt) {
        await new Promise<void>(resolve => env.defer(resolve))
        endsAt = env.now() + sliceMs
      }
      this.#waiting.shift()!()
    }
  }
}
