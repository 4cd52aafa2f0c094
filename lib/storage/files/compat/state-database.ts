// The LevelDB in which older releases keep the key-value state. It is only read.
import { isDiskFull } from '../../../base/errors/error-causes.ts'
import { isError, StrettoError } from '../../../base/errors/errors.ts'
import { createDatabase } from '../../leveldb/create-database.ts'
import type { LevelDatabase } from '../../leveldb/level-database.ts'

export function createStateDatabase(directory: string): LevelDatabase<Uint8Array, Uint8Array> {
  return createDatabase(directory)
}

/** The error of opening or reading it. */
export function toStateError(error: Error): StrettoError {
  if (error instanceof StrettoError) return error
  const cause: unknown = error.cause
  const inner = isError(cause) ? cause : error
  const code = (inner as NodeJS.ErrnoException).code
  if (code === 'LEVEL_CORRUPTION')
    return new StrettoError('CORRUPT', `the state is corrupt: ${inner.message}`, { cause: error })
  if (code === 'LEVEL_LOCKED') {
    const text = 'the state directory is in use by another process'
    return new StrettoError('UNAVAILABLE', text, { fate: 'not-applied', cause: error })
  }
  // LevelDB reports a corrupt CURRENT, or one that names a missing file, in these words.
  if (code === 'LEVEL_IO_ERROR' && /no such file or directory/i.test(inner.message))
    return new StrettoError('CORRUPT', `a file of the state is missing: ${inner.message}`, { cause: error })
  const errorCode = isDiskFull(error) ? 'NO_SPACE' : 'UNAVAILABLE'
  return new StrettoError(errorCode, `the state cannot be read: ${inner.message}`, { fate: 'unknown', cause: error })
}
