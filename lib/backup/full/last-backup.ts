// Remembers when this node last served a complete backup, as the modification time of a file in the data directory.
import { statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { NodeLog } from '../../node/run/log.ts'

/** The time of the last complete backup, which survives restarts. */
export class LastBackup {
  readonly #path: string
  readonly #log: NodeLog
  #at: number | null | undefined

  constructor(dataDir: string, log: NodeLog) {
    this.#log = log
    this.#path = join(dataDir, 'last-backup')
  }

  /** Milliseconds since 1970; null for never. */
  get at(): number | null {
    this.#at ??= statSync(this.#path, { throwIfNoEntry: false })?.mtimeMs ?? null
    return this.#at
  }

  completed(): void {
    this.#at = Date.now()
    this.#log.info({ event: 'backup' }, 'served a complete backup')
    try {
      writeFileSync(this.#path, '', { mode: 0o600 })
    } catch {
      // The backup itself has succeeded. Without the file, only its time is forgotten at the next start.
    }
  }
}
