// The backups that a node is sending to clients. Their number and idle time are limited, because each one keeps the
// node from deleting old files of its state.
import { declareAccounts } from '../../base/accounts.ts'
import type { Cancel, Env } from '../../base/env.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import type { OpenBackup } from './create-backup.ts'

const atOnceMax = 2
/** A backup is ended if its client reads nothing for this long. */
const stalledMsMax = 60_000

/** Admits backups up to a limit, and ends those that stall. */
export class OpenBackups {
  readonly #env: Pick<Env, 'after'>
  #count = 0

  constructor(env: Pick<Env, 'after' | 'audit'>) {
    this.#env = env
    declareAccounts(env, () => ({ 'open backups': { total: this.#count } }))
  }

  /** @throws StrettoError OVERLOADED */
  async open(begin: () => Promise<OpenBackup>): Promise<OpenBackup> {
    if (this.#count >= atOnceMax) {
      const text = 'this node already serves its maximum number of backups: try again later, or at another node'
      throw new StrettoError('OVERLOADED', text)
    }
    this.#count++
    let backup: OpenBackup
    try {
      backup = await begin()
    } catch (error) {
      this.#count--
      throw error
    }
    let isOpen = true
    const close = (): void => {
      if (!isOpen) return
      isOpen = false
      this.#count--
      backup.close()
    }
    return { size: backup.size, pieces: () => this.#watched(backup, close, () => isOpen), close }
  }

  async *#watched(backup: OpenBackup, close: () => void, isOpen: () => boolean): AsyncGenerator<Uint8Array> {
    let cancel: Cancel = () => {}
    try {
      for await (const piece of backup.pieces()) {
        cancel = this.#env.after(stalledMsMax, close)
        yield piece
        cancel()
        if (!isOpen()) {
          const text = `the client has not read the backup for ${stalledMsMax / 1_000} s`
          throw new StrettoError('TIMED_OUT', text, { fate: 'not-applied' })
        }
      }
    } finally {
      cancel()
    }
  }
}
