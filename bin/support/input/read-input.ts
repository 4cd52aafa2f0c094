// Reads all of standard input or of a file, up to a size limit.
import { createReadStream, fstatSync } from 'node:fs'
import { StrettoError } from '../../../lib/base/errors/errors.ts'

/** Whether standard input is a file with content, or a pipe. Only reading a pipe could show that it is empty. */
export function mayHaveInput(): boolean {
  const { fd }: { readonly fd?: number } = process.stdin
  if (fd === undefined) return false
  const stats = fstatSync(fd)
  return stats.isFile() ? stats.size > 0 : stats.isFIFO() || stats.isSocket()
}

/** Reads standard input if there is no `file`. @throws StrettoError TOO_LARGE */
export async function readInput(bytesMax: number, file?: string): Promise<Buffer> {
  const parts: Buffer[] = []
  let length = 0
  for await (const part of (file === undefined ? process.stdin : createReadStream(file)) as AsyncIterable<Buffer>) {
    length += part.length
    if (length > bytesMax) {
      throw new StrettoError('TOO_LARGE', `${file ?? 'standard input'} is larger than ${bytesMax} bytes`)
    }
    parts.push(part)
  }
  return Buffer.concat(parts)
}
