// Divides the answer to a batch of reads. A client can use a message only when all of it has arrived, so the reads
// would otherwise all time out together on a link that can carry most of them in time.
import { concatBytes } from '../../base/bytes.ts'
import { freeBytes } from '../../base/process/free-bytes.ts'
import { beginFrame, clientFrameKind, queryHeaderBytes } from '../../protocol/client.ts'
import { arrayAt, skipValues } from '../../protocol/msgpack.ts'
import { token } from '../../protocol/msgpack-tokens.ts'

export const partBytes = 262_144

/** Each part is the whole answer with `false` for the results of the other parts. The caller gives up `frame`. */
export function answerParts(frame: Uint8Array): Uint8Array[] {
  if (frame.length < 2 * partBytes) return [frame]
  const { length, first } = arrayAt(frame, queryHeaderBytes)!
  const head = frame.subarray(0, skipValues(frame, first, 1))
  const absent = new Uint8Array(length - 1).fill(token.false)
  const parts: Uint8Array[] = []
  for (let count = 0, end = head.length; count < absent.length; ) {
    const [before, start] = [absent.subarray(0, count), end]
    for (; count < absent.length && end - start < partBytes; count++) end = skipValues(frame, end, 1)
    const part = concatBytes([head, before, frame.subarray(start, end), absent.subarray(count)])
    parts.push(beginFrame(part, clientFrameKind.answered))
  }
  freeBytes(frame)
  return parts
}
