// Reads the body of an HTTP/1.1 request within the memory that a node has for requests.
//
// A small body never waits, whether or not its length is announced. A large one is read only once its memory is
// reserved. Without an announced length, that is the largest possible size, until the body is complete.
import type { IncomingMessage } from 'node:http'
import { StrettoError } from '../errors/errors.ts'
import { type FreeMemory, type RequestMemory, smallRequestBytes } from '../request-memory.ts'

/** @throws StrettoError BAD_REQUEST, TOO_LARGE */
export type ReadBody = () => Promise<Uint8Array>

/** Runs `answer`, which may read the body once. The memory of the body stays reserved until `answer` has ended. */
export async function withBody<Answer>(
  request: IncomingMessage,
  memory: RequestMemory,
  bytesMax: number,
  answer: (readBody: ReadBody) => Promise<Answer>
): Promise<Answer> {
  let release: FreeMemory | undefined
  const reserve = (bytes: number): void => {
    if (release !== undefined) return
    request.pause()
    release = memory.reserve(bytes, () => request.resume())
  }
  try {
    return await answer(async () => {
      const body = await read(request, bytesMax, reserve)
      release?.(body.length)
      return body
    })
  } finally {
    release?.()
  }
}

function read(request: IncomingMessage, bytesMax: number, reserve: (bytes: number) => void): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    const expected = Number(request.headers['content-length'] ?? bytesMax)
    // One buffer grows, because a list of tiny chunks would take a hundred times their size.
    let body = new Uint8Array(0)
    let length = 0
    const fail = (error: StrettoError): void => {
      request.off('data', append).off('end', complete).off('close', incomplete)
      reject(error)
    }
    const tooLarge = () => fail(new StrettoError('TOO_LARGE', `the value is larger than ${bytesMax} bytes`))
    const incomplete = () => fail(new StrettoError('BAD_REQUEST', 'the request ended before its body was complete'))
    const append = (chunk: Buffer): void => {
      const end = length + chunk.length
      if (end > bytesMax) return tooLarge()
      if (end > body.length) body = grown(body, Math.min(expected, Math.max(end, 2 * body.length)))
      body.set(chunk, length)
      length = end
      if (length > smallRequestBytes) reserve(expected)
    }
    const complete = (): void => {
      request.off('data', append).off('close', incomplete)
      resolve(length === body.length ? body : body.slice(0, length))
    }
    if (expected > bytesMax) return tooLarge()
    // The client can leave while its login is verified: then no further event comes.
    if (request.destroyed) return incomplete()
    request.on('data', append).once('end', complete).on('close', incomplete)
    if ('content-length' in request.headers && expected > smallRequestBytes) reserve(expected)
  })
}

function grown(bytes: Uint8Array, capacity: number): Uint8Array<ArrayBuffer> {
  const larger = new Uint8Array(capacity)
  larger.set(bytes)
  return larger
}
