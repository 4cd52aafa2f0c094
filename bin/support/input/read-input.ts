// Reads all of standard input or of a file, up to a size limit.
import { createReadStream } from 'node:fs'
import { StrettoError } from '../../../lib/base/errors.ts'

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
