// The server's end of an HTTP/2 connection (RFC 9113), limited to what gRPC needs: no server push and no priorities. An
// error in one request ends only that request.

import type { IncomingHttpHeaders } from 'node:http'
import type { Duplex } from 'node:stream'
import { FrameOutput } from './frame-output.ts'
import {
  ConnectionError,
  type ErrorName,
  encodeFrame,
  encodeGoAway,
  encodeReset,
  encodeWindowUpdate,
  type Frame,
  FrameSplitter,
  frameFlag,
  frameType,
  payloadBytesMax,
  unpadded
} from './frames.ts'
import type { HeldBytes } from './held-bytes.ts'
import type { HeaderField } from './hpack.ts'
import { HpackDecoder, headerListBytesMax } from './hpack.ts'
import { defaultWindow, ResponseSender, unsentBytesMax } from './response-sender.ts'
import { Http2Stream, type StreamHandler, type StreamOwner, streamWindow } from './stream.ts'

interface Http2ConnectionOwner {
  /** Runs what handles the bytes of the client. */
  guard(handle: () => void): void
  /** A request has begun. */
  open(stream: Http2Stream): StreamHandler
  closed(): void
}

const preface = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n')
/**
 * The limit of concurrent requests. One counts until its work has ended and the client has read or
 * cancelled the response.
 */
const streamsMax = 1_024
/** The limit for long-lived streams, such as watches. An idle watch takes 20 KB. */
const lastingStreamsMax = 16_384
/** Whenever this many streams have become long-lived, the client is allowed as many additional ones. */
const lastingStreamsStep = 512
/** Bytes that a client may send on all streams together. */
const connectionWindow = 16_777_216
/** Frames for the headers of one request. */
const headerFramesMax = 16
/** The headers of a request, until their last frame. */
interface HeaderBlock {
  readonly streamId: number
  readonly endsStream: boolean
  readonly parts: Buffer[]
}

/** Parses the frames of one HTTP/2 connection, and dispatches them to its streams. */
export class Http2Connection implements StreamOwner {
  readonly output: FrameOutput
  readonly held: HeldBytes
  readonly responses: ResponseSender
  readonly #socket: Duplex
  readonly #owner: Http2ConnectionOwner
  readonly #splitter = new FrameSplitter()
  readonly #decoder = new HpackDecoder()
  readonly #streams = new Map<number, Http2Stream>()
  #prefaceLeft = preface
  #hasSettings = false
  #lastStreamId = 0
  /** The last request that has been opened. */
  #openedId = 0
  #servedCount = 0
  #lastingCount = 0
  /** Requests that the client may have now, with those that stay open. */
  #streamsMax = streamsMax
  #block: HeaderBlock | null = null
  #receiveWindow = connectionWindow
  #isClosing = false
  #hasFailed = false

  /** @param held - What all connections share. */
  constructor(socket: Duplex, owner: Http2ConnectionOwner, held: HeldBytes) {
    this.#socket = socket
    this.output = new FrameOutput(socket)
    this.responses = new ResponseSender(this.output, stream => this.#remove(stream))
    this.#owner = owner
    this.held = held
    socket.on('data', (chunk: Buffer) => owner.guard(() => this.#receive(chunk)))
    socket.on('drain', () => this.#drained())
    socket.on('end', () => socket.end())
    socket.on('error', () => socket.destroy())
    socket.on('close', () => this.#lost())
    socket.resume()
    const windows = { initialWindowSize: streamWindow, maxHeaderListSize: headerListBytesMax }
    this.output.write(encodeSettings({ maxConcurrentStreams: streamsMax, ...windows }))
    this.output.write(encodeWindowUpdate(0, connectionWindow - defaultWindow))
  }

  /** Accepts no further requests, and ends the connection after the last response. */
  close(): void {
    if (this.#isClosing) return
    this.#isClosing = true
    this.output.write(encodeGoAway(this.#openedId, 'none', ''))
    this.#endIfIdle()
  }

  destroy(): void {
    this.#socket.destroy()
  }

  served(): void {
    this.#servedCount--
  }

  refuse(stream: Http2Stream): void {
    this.#resetStream(stream.id, 'enhanceYourCalm')
  }

  keepOpen(stream: Http2Stream): boolean {
    if (this.#lastingCount >= lastingStreamsMax) return false
    stream.isLasting = true
    this.#lastingCount++
    if (this.#streamsMax < streamsMax + this.#lastingCount) {
      this.#streamsMax += lastingStreamsStep
      this.output.write(encodeSettings({ maxConcurrentStreams: this.#streamsMax }))
    }
    return true
  }

  #receive(chunk: Buffer): void {
    if (this.#hasFailed) return
    try {
      const rest = this.#prefaceLeft.length === 0 ? chunk : this.#readPreface(chunk)
      this.#splitter.split(rest, frame => this.#handle(frame))
    } catch (error) {
      if (!(error instanceof ConnectionError)) throw error
      this.#fail(error)
    }
    if (this.output.unsentBytes > 2 * unsentBytesMax) this.#socket.pause()
  }

  #readPreface(chunk: Buffer): Buffer {
    const length = Math.min(chunk.length, this.#prefaceLeft.length)
    if (!chunk.subarray(0, length).equals(this.#prefaceLeft.subarray(0, length)))
      throw new ConnectionError('protocol', 'the connection does not begin with the HTTP/2 preface')
    this.#prefaceLeft = this.#prefaceLeft.subarray(length)
    return chunk.subarray(length)
  }

  #fail({ code, message }: ConnectionError): void {
    this.#hasFailed = true
    this.output.write(encodeGoAway(this.#openedId, code, message))
    this.output.end()
  }

  #handle(frame: Frame): void {
    const { type, streamId, payload } = frame
    if (!this.#hasSettings && type !== frameType.settings) throw protocolError('the first frame is not SETTINGS')
    if (this.#block !== null && (type !== frameType.continuation || streamId !== this.#block.streamId))
      throw protocolError('the headers of a request are interrupted')
    switch (type) {
      case frameType.data:
        return this.#data(frame)
      case frameType.headers:
        return this.#headers(frame)
      case frameType.continuation:
        return this.#continuation(frame)
      case frameType.reset:
        return this.#reset(frame)
      case frameType.settings:
        return this.#settings(frame)
      case frameType.ping:
        return this.#ping(frame)
      case frameType.windowUpdate:
        return this.#windowUpdate(frame)
      case frameType.priority:
        if (streamId === 0) throw protocolError('a PRIORITY frame has no stream id')
        if (payload.length !== 5) this.#resetStream(streamId, 'frameSize')
        return
      case frameType.goAway:
        if (streamId !== 0) throw protocolError('a GOAWAY frame has a stream id')
        return
      case frameType.pushPromise:
        throw protocolError('clients cannot push')
      default:
      // Unknown frames are extensions.
    }
  }

  #data(frame: Frame): void {
    const { streamId, payload } = frame
    this.#refuseIdle(streamId)
    this.#receiveWindow -= payload.length
    if (this.#receiveWindow < 0)
      throw new ConnectionError('flowControl', 'the client has exceeded the flow control window')
    if (this.#receiveWindow < connectionWindow / 2) {
      this.output.write(encodeWindowUpdate(0, connectionWindow - this.#receiveWindow))
      this.#receiveWindow = connectionWindow
    }
    const bytes = unpadded(frame)
    const stream = this.#streams.get(streamId)
    // The response may have ended before the request.
    if (stream === undefined || stream.hasEnded) return this.#resetStream(streamId, 'streamClosed')
    stream.receiveWindow -= payload.length
    if (stream.receiveWindow < 0) return this.#resetStream(streamId, 'flowControl')
    if (bytes.length > 0) {
      this.held.add(stream, bytes.length)
      if (stream.isClosed) return
      stream.handler.data(bytes)
    }
    if ((frame.flags & frameFlag.endStream) !== 0) this.#ended(stream)
  }

  #headers(frame: Frame): void {
    const { streamId, flags } = frame
    if (streamId % 2 === 0) throw protocolError('a request has an even stream id')
    let part = unpadded(frame)
    if ((flags & frameFlag.priority) !== 0) {
      if (part.length < 5) throw new ConnectionError('frameSize', 'the priority of a request is truncated')
      part = part.subarray(5)
    }
    this.#block = { streamId, endsStream: (flags & frameFlag.endStream) !== 0, parts: [part] }
    if ((flags & frameFlag.endHeaders) !== 0) this.#request(this.#block)
  }

  #continuation({ flags, payload }: Frame): void {
    const block = this.#block
    if (block === null) throw protocolError('a CONTINUATION frame has no preceding HEADERS frame')
    if (block.parts.push(payload) > headerFramesMax)
      throw new ConnectionError('enhanceYourCalm', 'the headers have too many parts')
    if ((flags & frameFlag.endHeaders) !== 0) this.#request(block)
  }

  #request({ streamId, endsStream, parts }: HeaderBlock): void {
    this.#block = null
    const fields = this.#decoder.decode(parts.length === 1 ? parts[0]! : Buffer.concat(parts))
    const known = this.#streams.get(streamId)
    if (known !== undefined) {
      // Trailers, which mean nothing to gRPC.
      if (known.hasEnded || !endsStream)
        return this.#resetStream(streamId, known.hasEnded ? 'streamClosed' : 'protocol')
      return this.#ended(known)
    }
    if (streamId <= this.#lastStreamId) {
      // Trailers of a request that was answered before its end.
      if (fields?.[0]?.name.startsWith(':') !== true)
        return this.#resetStream(streamId, endsStream ? 'streamClosed' : 'protocol')
      throw new ConnectionError('streamClosed', 'a request reuses an old stream id')
    }
    this.#lastStreamId = streamId
    if (this.#isClosing) return
    if (Math.max(this.#servedCount, this.#streams.size) >= this.#streamsMax)
      return this.#resetStream(streamId, 'refused')
    if (fields === null) return this.#resetStream(streamId, 'enhanceYourCalm')
    const headers = requestHeadersOf(fields)
    if (headers === null) return this.#resetStream(streamId, 'protocol')
    const stream = new Http2Stream(this, streamId, headers, this.responses.initialWindow)
    stream.hasEnded = endsStream
    this.#streams.set(streamId, stream)
    this.#openedId = streamId
    this.#servedCount++
    stream.handler = this.#owner.open(stream)
    if (stream.isClosed) stream.handler.closed()
    else if (endsStream) this.#ended(stream)
  }

  #ended(stream: Http2Stream): void {
    stream.hasEnded = true
    if (!stream.isClosed) stream.handler.end()
  }

  #reset({ streamId, payload }: Frame): void {
    this.#refuseIdle(streamId)
    checkLength(payload, 4)
    const stream = this.#streams.get(streamId)
    if (stream !== undefined) this.#remove(stream)
  }

  #settings({ streamId, flags, payload }: Frame): void {
    if (streamId !== 0) throw protocolError('a SETTINGS frame has a stream id')
    if ((flags & frameFlag.ack) !== 0) return checkLength(payload, 0)
    this.#hasSettings = true
    this.#setInitialWindow(initialWindowOf(payload) ?? this.responses.initialWindow)
    this.output.write(encodeFrame(frameType.settings, frameFlag.ack, 0, new Uint8Array(0)))
  }

  /** Also changes the windows of open streams. */
  #setInitialWindow(bytes: number): void {
    const change = bytes - this.responses.initialWindow
    if (change === 0) return
    this.responses.initialWindow = bytes
    for (const stream of this.#streams.values()) if (!this.responses.widen(stream, change)) throw windowOverflow()
    this.responses.sendNext()
  }

  #ping({ streamId, flags, payload }: Frame): void {
    if (streamId !== 0) throw protocolError('a PING frame has a stream id')
    checkLength(payload, 8)
    if ((flags & frameFlag.ack) === 0) this.output.writePong(encodeFrame(frameType.ping, frameFlag.ack, 0, payload))
  }

  #windowUpdate({ streamId, payload }: Frame): void {
    checkLength(payload, 4)
    this.#refuseIdle(streamId, 0)
    const bytes = payload.readUInt32BE() & 0x7fff_ffff
    if (bytes > 0) {
      const stream = streamId === 0 ? null : this.#streams.get(streamId)
      // The response may have ended.
      if (stream === undefined) return
      if (this.responses.widen(stream, bytes)) return this.responses.sendNext()
    }
    if (streamId !== 0) return this.#resetStream(streamId, bytes === 0 ? 'protocol' : 'flowControl')
    throw bytes === 0 ? protocolError('a WINDOW_UPDATE frame has an increment of 0') : windowOverflow()
  }

  /** @throws ConnectionError for a stream that has not begun */
  #refuseIdle(streamId: number, first = 1): void {
    if (streamId < first || streamId > this.#lastStreamId) throw protocolError('a frame refers to an idle stream')
  }

  #resetStream(streamId: number, code: ErrorName): void {
    this.output.write(encodeReset(streamId, code))
    const stream = this.#streams.get(streamId)
    if (stream !== undefined) this.#remove(stream)
  }

  #remove(stream: Http2Stream): void {
    this.#streams.delete(stream.id)
    if (stream.isLasting) this.#lastingCount--
    this.#close(stream)
    this.#endIfIdle()
  }

  #endIfIdle(): void {
    if (this.#isClosing && this.#streams.size === 0) this.output.end()
  }

  #close(stream: Http2Stream): void {
    this.responses.remove(stream)
    this.held.remove(stream, stream.heldBytes)
    stream.close()
  }

  #lost(): void {
    for (const stream of this.#streams.values()) this.#close(stream)
    this.#streams.clear()
    this.#owner.closed()
  }

  #drained(): void {
    this.responses.sendNext()
    if (this.#socket.isPaused()) this.#socket.resume()
  }
}

function protocolError(text: string): ConnectionError {
  return new ConnectionError('protocol', text)
}

function windowOverflow(): ConnectionError {
  return new ConnectionError('flowControl', 'a window is too large')
}

/** @throws ConnectionError */
function checkLength(payload: Buffer, length: number): void {
  if (payload.length !== length) throw new ConnectionError('frameSize', 'a frame has the wrong length')
}

/** Collects the headers of a request; null if they are malformed. If a name occurs twice, its first value counts. */
function requestHeadersOf(fields: readonly HeaderField[]): IncomingHttpHeaders | null {
  // With a place for what clients send: else the object would grow, and be copied, several times.
  const headers: IncomingHttpHeaders = {
    ':method': undefined,
    ':scheme': undefined,
    ':path': undefined,
    ':authority': undefined,
    'content-type': undefined,
    'user-agent': undefined,
    te: undefined,
    'grpc-timeout': undefined
  }
  let isRegular = false
  for (const { name, value, kind } of fields) {
    if (kind === 'malformed') return null
    const isFirst = headers[name] === undefined
    if (kind === 'regular') isRegular = true
    else if (isRegular || !isFirst) return null
    if (isFirst) headers[name] = value
  }
  const { ':method': method, ':scheme': scheme, ':path': path } = headers
  return method === undefined || scheme === undefined || path === undefined || path === '' ? null : headers
}

const setting = {
  enablePush: 2,
  maxConcurrentStreams: 3,
  initialWindowSize: 4,
  maxFrameSize: 5,
  maxHeaderListSize: 6
} as const
const settingBytes = 6

/** The frame that announces the settings of this server. */
function encodeSettings(settings: Readonly<Partial<Record<keyof typeof setting, number>>>): Buffer {
  const payload = Object.entries(settings).map(([name, value]) => {
    const bytes = Buffer.allocUnsafe(settingBytes)
    bytes.writeUInt16BE(setting[name as keyof typeof setting], 0)
    bytes.writeUInt32BE(value, 2)
    return bytes
  })
  return encodeFrame(frameType.settings, 0, 0, Buffer.concat(payload))
}

/** The bytes that the client accepts on a new stream; null if it does not change them. @throws ConnectionError */
function initialWindowOf(payload: Buffer): number | null {
  if (payload.length % settingBytes !== 0) throw new ConnectionError('frameSize', 'the SETTINGS frame is truncated')
  let window: number | null = null
  for (let at = 0; at < payload.length; at += settingBytes) {
    const value = payload.readUInt32BE(at + 2)
    const name = payload.readUInt16BE(at)
    if (name === setting.enablePush && value > 1)
      throw new ConnectionError('protocol', 'ENABLE_PUSH is neither 0 nor 1')
    if (name === setting.initialWindowSize) {
      if (value >= 2 ** 31) throw new ConnectionError('flowControl', 'a window is too large')
      window = value
    }
    if (name === setting.maxFrameSize && (value < payloadBytesMax || value >= 2 ** 24))
      throw new ConnectionError('protocol', 'the frame size of the settings is not allowed')
  }
  return window
}
