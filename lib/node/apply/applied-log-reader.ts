// Gives the machine read access to the log: only to applied entries, which no leader can truncate any more.
import type { Done, Env } from '../../base/env.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import type { Block, Index } from '../../raft/types.ts'
import type { LogReader } from '../../state/state-machine.ts'
import type { Log } from '../../storage/log/log.ts'

/** The `LogReader` that a node gives to its state machine. */
export class AppliedLogReader implements LogReader {
  readonly #log: Log
  readonly #env: Env
  readonly #failed: (error: Error, from: Index) => void

  /** @param failed - The log cannot be read from disk, from this index on. */
  constructor(log: Log, env: Env, failed: (error: Error, from: Index) => void = () => {}) {
    this.#log = log
    this.#env = env
    this.#failed = failed
  }

  get base(): Index {
    return this.#log.base.index
  }

  endBefore(bytes: number): Index {
    return this.#log.endBefore(bytes, Number.POSITIVE_INFINITY, this.#log.tail.index).index
  }

  read(from: Index, bytesMax: number, done: Done<readonly Block[] | null>): void {
    const { tail } = this.#log
    if (from > tail.index) {
      // The state is ahead of a corrupt log until a leader has restored that.
      const missing = unreadable(new Error(`it ends at ${tail.index}`))
      return this.#env.defer(() => done(missing, null))
    }
    const gone = from <= this.base
    const hot = gone ? null : this.#log.readCached(from, bytesMax)
    if (gone || hot !== null) return this.#env.defer(() => done(null, hot))
    this.#log.readFromDisk(from, bytesMax, (error, blocks) => {
      // A corrupt log is not a corrupt state.
      if (error !== null) {
        this.#failed(error, from)
        done(unreadable(error), null)
      }
      // The log was truncated meanwhile, but after these entries.
      else if (blocks === null && from > this.base) this.read(from, bytesMax, done)
      else done(null, blocks)
    })
  }
}

function unreadable(error: Error): StrettoError {
  return new StrettoError('UNAVAILABLE', `the log cannot be read here: ${error.message}`, {
    fate: 'not-applied',
    cause: error
  })
}
