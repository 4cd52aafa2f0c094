// Creates LevelDB databases, not yet open.
import { LevelDatabase } from './level-database.ts'

/** The write buffer is large because a block of the log is large. */
export const logWriteBufferBytes = 8_388_608

export function createLogDatabase(directory: string): LevelDatabase<Uint8Array, Uint8Array> {
  return createDatabase(directory, logWriteBufferBytes)
}

/** Opens the database of a log that no node uses while `use` runs. */
export async function withLogDatabase<T>(
  directory: string,
  use: (level: LevelDatabase<Uint8Array, Uint8Array>) => Promise<T>
): Promise<T> {
  const level = createLogDatabase(directory)
  await level.open()
  try {
    return await use(level)
  } finally {
    await level.close()
  }
}

/** Uncompressed, so that a corrupt value is still returned and its own CRC detects the corruption. */
export function createDatabase(directory: string, writeBufferSize?: number): LevelDatabase<Uint8Array, Uint8Array> {
  const level = new LevelDatabase<Uint8Array, Uint8Array>(directory, {
    keyEncoding: 'view',
    valueEncoding: 'view',
    compression: false,
    ...(writeBufferSize !== undefined && { writeBufferSize })
  })
  freeRowsAtClose(level as unknown as IteratorHooks)
  return level
}

/* oxlint-disable no-underscore-dangle -- `abstract-level` has chosen these names. */
/** The methods through which `abstract-level` calls a store. Unlike the public ones, they read after an abort. */
interface IteratorHooks {
  _iterator(range: { readonly values: boolean; readonly signal?: AbortSignal }): {
    _nextv(size: number): Promise<unknown>
    _close(): Promise<void>
  }
}

/**
 * A closed iterator keeps a native copy of its last rows until a major collection. V8 does not know that memory, so a
 * scrub or a join would collect a copy of the whole log. An aborted read drops that copy, unless the range has ended.
 * A seek would drop it even then, but it ends the process if the database has no readable row.
 */
function freeRowsAtClose(level: IteratorHooks): void {
  const open = level._iterator.bind(level)
  level._iterator = range => {
    if (!range.values) return open(range)
    const reads = new AbortController()
    const rows = open({ ...range, signal: reads.signal })
    const close = rows._close.bind(rows)
    rows._close = () => {
      reads.abort()
      return rows._nextv(1).then(close, close)
    }
    return rows
  }
}
