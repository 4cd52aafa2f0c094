// Lets a command that reads a backup several times accept standard input or a pipe in place of a file.
import { createReadStream, createWriteStream } from 'node:fs'
import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'

export const standardStream = '-'

/**
 * Calls `use` with a function that returns the name of the file. A pipe can be read only once, so that function first
 * writes it to a temporary file, which takes as long as its input does.
 */
export async function withFile<T>(file: string, use: (receive: () => Promise<string>) => Promise<T>): Promise<T> {
  const isInput = file === standardStream || file === '/dev/stdin'
  if (!isInput && !(await isPipe(file))) return await use(() => Promise.resolve(file))
  const { withTemporaryDirectory } = await import('../../../lib/offline/temporary-directory.ts')
  return withTemporaryDirectory(directory =>
    use(async () => {
      const copy = join(directory, 'backup')
      await pipeline(isInput ? process.stdin : createReadStream(file), createWriteStream(copy, { mode: 0o600 }))
      return copy
    })
  )
}

/** False for a file that cannot be examined: its reader reports that. */
async function isPipe(file: string): Promise<boolean> {
  const found = await stat(file).catch(() => null)
  return found?.isFIFO() === true
}
