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
  return new LevelDatabase<Uint8Array, Uint8Array>(directory, {
    keyEncoding: 'view',
    valueEncoding: 'view',
    compression: false,
    ...(writeBufferSize !== undefined && { writeBufferSize })
  })
}
