// Tells a file that does not exist from one that cannot be read.
import { stat } from 'node:fs/promises'

export async function exists(path: string): Promise<boolean> {
  return (await nullIfAbsent(stat(path))) !== null
}

/**
 * The result of a file operation, or null if there is no such path.
 * Without permission it is unknown whether there is one.
 */
export async function nullIfAbsent<T>(operation: Promise<T>): Promise<T | null> {
  try {
    return await operation
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOENT' || code === 'ENOTDIR') return null
    throw error
  }
}
