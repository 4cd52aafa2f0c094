// Frames of HTTP/2 (RFC 9113): a header of nine bytes, then the payload.

export const frameType = {
  data: 0,
  headers: 1,
  priority: 2,
  reset: 3,
  settings: 4,
  pushPromise: 5,
  ping: 6,
  goAway: 7,
  windowUpdate: 8,
  continuation: 9
} as const

export const frameFlag = { endStream: 0x1, ack: 0x1, endHeaders: 0x4, padded: 0x8, priority: 0x20 } as const

const errorCodes = {
  none: 0,
  protocol: 1,
  flowControl: 3,
  streamClosed: 5,
  frameSize: 6,
  refused: 7,
  compression: 9,
  enhanceYourCalm: 11
} as const
export type ErrorName = keyof typeof errorCodes

/** Neither side sends larger payloads: it is the limit that all clients accept. */
export const payloadBytesMax = 16_384
export const frameHeaderBytes = 9

/** An error of the peer after which the connection cannot continue. */
export class ConnectionError extends Error {
  override readonly name = 'ConnectionError'
  readonly code: ErrorName

  constructor(code: ErrorName, message: string) {
    super(message)
    this.code = code
  }
}

export interface Frame {
  readonly type: number
  readonly flags: number
  /** 0 for the whole connection. */
  readonly streamId: number
  readonly payload: Buffer
}

export function encodeFrame(type: number, flags: number, streamId: number, payload: Uint8Array): Buffer {
  const frame = Buffer.allocUnsafe(frameHeaderBytes + payload.length)
  frame.set(payload, writeFrameHeader(frame, 0, type, flags, streamId, payload.length))
  return frame
}

/** Writes what stands before a payload of this length, and returns where the payload begins. */
export function writeFrameHeader(
  into: Uint8Array,
  at: number,
  type: number,
  flags: number,
  streamId: number,
  length: number
): number {
  into[at] = length >>> 16
  into[at + 1] = length >>> 8
  into[at + 2] = length
  into[at + 3] = type
  into[at + 4] = flags
  into[at + 5] = streamId >>> 24
  into[at + 6] = streamId >>> 16
  into[at + 7] = streamId >>> 8
  into[at + 8] = streamId
  return at + frameHeaderBytes
}

export function encodeReset(streamId: number, code: ErrorName): Buffer {
  return encodeFrame(frameType.reset, 0, streamId, numbers(errorCodes[code]))
}

export function encodeWindowUpdate(streamId: number, bytes: number): Buffer {
  return encodeFrame(frameType.windowUpdate, 0, streamId, numbers(bytes))
}

/** @param lastStreamId - Later streams have not been looked at, so the client may repeat their requests elsewhere. */
export function encodeGoAway(lastStreamId: number, code: ErrorName, text: string): Buffer {
  const payload = Buffer.concat([numbers(lastStreamId, errorCodes[code]), Buffer.from(text)])
  return encodeFrame(frameType.goAway, 0, 0, payload)
}

function numbers(...values: readonly number[]): Buffer {
  const bytes = Buffer.allocUnsafe(4 * values.length)
  for (const [at, value] of values.entries()) bytes.writeUInt32BE(value, 4 * at)
  return bytes
}

/** The payload without its padding. @throws ConnectionError */
export function unpadded({ flags, payload }: Frame): Buffer {
  if ((flags & frameFlag.padded) === 0) return payload
  const end = payload.length - (payload[0] ?? payload.length)
  if (end < 1) throw new ConnectionError('protocol', 'the padding is longer than the frame')
  return payload.subarray(1, end)
}

const nothing = Buffer.alloc(0)

/** Cuts the bytes of a connection into frames. */
export class FrameSplitter {
  #rest = nothing

  /** Calls `handle` for each frame that ends in this chunk. @throws ConnectionError for one that is too large */
  split(chunk: Buffer, handle: (frame: Frame) => void): void {
    const bytes = this.#rest.length === 0 ? chunk : Buffer.concat([this.#rest, chunk])
    let at = 0
    while (bytes.length - at >= frameHeaderBytes) {
      const length = bytes.readUIntBE(at, 3)
      if (length > payloadBytesMax) throw new ConnectionError('frameSize', `a frame has ${length} bytes`)
      const start = at + frameHeaderBytes
      if (start + length > bytes.length) break
      const streamId = bytes.readUInt32BE(at + 5) & 0x7fff_ffff
      const [type, flags] = [bytes[at + 3]!, bytes[at + 4]!]
      at = start + length
      handle({ type, flags, streamId, payload: bytes.subarray(start, at) })
    }
    // A copy, so that a few bytes do not keep a large chunk in memory.
    this.#rest = at === bytes.length ? nothing : Buffer.from(bytes.subarray(at))
  }
}
