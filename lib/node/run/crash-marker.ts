// Checks the tables of LevelDB if the process crashed soon after its last start: those of the log, and of a state
// of an older release.
//
// A corrupt key of a table fails an assertion inside LevelDB, which ends the process without a clear message, and again
// after each start. So a marker file exists until some seconds after the state is open. A start that finds the marker
// of a run which did not end regularly checks the tables. A start does not read the keys of an old log, so the marker
// also exists while the scrubber first reads them.
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Cancel, Env } from '../../base/env.ts'
import { isConversionDue } from '../../storage/files/compat/convert-state.ts'
import { checkLevelFiles, isLevelTableName } from '../../storage/leveldb/check-files.ts'

/**
 * The marker stays for this time after the state is open: a conversion may take minutes. Checking the tables takes
 * about a second for each 100 MiB, which a process that was killed later, for other reasons, should not have to wait.
 */
const crashWindowMs = 10_000
/** The content of the marker until the log is open, and during a first read of old keys. */
const openingLog = 'log'

/** The marker file of one run. */
export class CrashMarker {
  readonly #env: Pick<Env, 'after'>
  readonly #directory: string
  readonly #markerPath: string
  #cancelTimer: Cancel | null = null
  /** The previous run crashed while it opened the log. */
  #isLogSuspect = false
  #isLogCorrupt = false
  #written = Promise.resolve()

  /** @param directory - The data directory. */
  constructor(env: Pick<Env, 'after'>, directory: string) {
    this.#env = env
    this.#directory = directory
    this.#markerPath = join(directory, 'starting')
  }

  /** Starts a run; the directory is locked for it. True if the previous run crashed before its marker was removed. */
  async begin(): Promise<boolean> {
    const marker = await readFile(this.#markerPath, 'utf8').catch(() => null)
    this.#isLogSuspect = marker === openingLog
    await this.#write(openingLog)
    return marker !== null
  }

  /** Corruption in the tables of the log that may have crashed the previous run, in a sentence; null for none. */
  async corruptionOfLog(): Promise<string | null> {
    if (!this.#isLogSuspect) return null
    // Files that cannot be read are reported when LevelDB reads them.
    const { faults } = await checkLevelFiles(join(this.#directory, 'log')).catch(() => ({ faults: [] }))
    const fault = faults.find(
      ({ file, kind, disorderedBlocks = [] }) =>
        isLevelTableName(file) && (kind === 'structure' || disorderedBlocks.length > 0)
    )
    this.#isLogCorrupt = fault !== undefined
    return fault === undefined ? null : `log/${fault.text}`
  }

  logOpened(): Promise<void> {
    return this.#write('')
  }

  /** Marks a crash during `read` as one that concerns the log. One call at a time. */
  whileReadingLog(read: (ended: (then: () => void) => void) => void): void {
    const ended = (then: () => void): void =>
      void (this.#cancelTimer === null ? this.end() : this.logOpened()).then(then)
    void this.#write(openingLog).then(() => read(ended))
  }

  /** A disk that cannot store the marker causes errors elsewhere, which say more. */
  #write(text: string): Promise<void> {
    this.#written = writeFile(this.#markerPath, text, { mode: 0o600 }).catch(() => {})
    return this.#written
  }

  /** The state is open. Removes the marker after `crashWindowMs`. */
  opened(): void {
    this.#cancelTimer = this.#env.after(crashWindowMs, () => void this.end())
  }

  /**
   * The run has lasted long enough, or ends regularly.
   * The next start checks a corrupt log again: LevelDB must not read it.
   */
  async end(): Promise<void> {
    this.#cancelTimer?.()
    this.#cancelTimer = null
    if (this.#isLogCorrupt) return
    await this.#written
    await rm(this.#markerPath, { force: true }).catch(() => {})
  }

  /** Corruption in the tables of the state with this name, in a sentence; null for none. */
  async corruptionOf(state: string): Promise<string | null> {
    const directory = join(this.#directory, state)
    if (!(await isConversionDue(directory))) return null
    // Files that cannot be read are reported when the state is opened.
    const { faults } = await checkLevelFiles(directory).catch(() => ({ faults: [] }))
    const fault = faults.find(({ file }) => isLevelTableName(file))
    return fault === undefined ? null : `${state}/${fault.text}`
  }
}
