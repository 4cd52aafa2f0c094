// The data directory as a run of a node uses it: an interface that the simulator implements with a simulated disk.
import type { Done, Env } from '../../base/env.ts'
import type { Directory } from '../../storage/log/directory.ts'
import type { LogFileMonitor, LogLimits } from '../../storage/log/level-log.ts'
import type { Level } from '../../storage/log/leveldb.ts'
import type { MetadataSlots } from '../../storage/log/metadata/format.ts'

/** The state databases are not part of it: the code that creates the machine finds them by their names. */
export interface DataDirectory {
  /** Creates the directory durably; no error if it exists. Must complete before any other call. */
  prepare(done: Done): void
  /** Keeps other processes out, beside the lock of the log. Resolves with the function that lets them in again. */
  lock?(): Promise<() => void>
  /** The database of the log, not yet open. */
  log(): Level
  /** Runs `openLog`. Rejects if the database would delete data, or has skipped some. Absent if it never does. */
  guardReplay?(openLog: () => Promise<Level>): Promise<Level>
  /** Absent if no other program can reach the files. `level` is the result of `log`. */
  logMonitor?(level: Level, env: Env, warn: (line: string) => void): LogFileMonitor | undefined
  readonly logLimits?: LogLimits
  /** The slots of the persistent metadata: identity, term, vote and last acknowledged log id. */
  metadataSlots(): MetadataSlots
  /** Where the numbered state directories are. */
  readonly directory: Directory
}
