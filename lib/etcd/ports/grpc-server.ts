// gRPC: messages with a prefix of five bytes on a stream of HTTP/2, and the outcome in the trailers.
import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import { type Guard, unguarded } from '../../base/process/guard.ts'
import type { RequestMemory } from '../../base/request-memory.ts'
import { timeoutMsDefault } from '../default-timeout.ts'
import type { Router } from '../endpoint.ts'
import { EtcdError, toEtcdError, unimplemented } from '../errors.ts'
import { Http2Connection } from '../http2/connection.ts'
import { HeldBytes } from '../http2/held-bytes.ts'
import { encodeHeaders } from '../http2/hpack.ts'
import type { Http2Stream } from '../http2/stream.ts'
import { GrpcCall } from './grpc-call.ts'
import { OpenStreams } from './open-streams.ts'
import { UnsentRequests } from './unsent-requests.ts'

const timeoutMsMax = 60_000
const closeMs = 5_000
const packages = /^\/(?:etcdserverpb|v3lockpb|v3electionpb|grpc\.health\.v1)\./
/** Calls with one response that wait for others to leave. */
const waiting = new Set(['Lock/Lock', 'Election/Campaign'])
/** Clients accept headers of a limited size, where a character can take nine bytes. */
const messageLengthMax = 800

const responseHeaders = { ':status': '200', 'content-type': 'application/grpc' }
const started = encodeHeaders(responseHeaders)
const succeeded = encodeHeaders({ 'grpc-status': '0' })
const unknownContent = encodeHeaders({ ':status': '415' })
const unread = encodeHeaders(trailersOf(new EtcdError('unavailable', 'the client has not read the response in time')))

const tooManyStreams = new EtcdError(
  'resourceExhausted',
  'this connection has too many open streams: use one stream for several watches, or another client'
)

/** Serves gRPC calls on the sockets that it is given. */
export class GrpcServer {
  readonly #router: Router
  readonly #streams: OpenStreams
  readonly #unreadMsMax: number
  readonly #memory: RequestMemory
  readonly #guard: Guard
  readonly #held = new HeldBytes()
  readonly #connections = new Set<Http2Connection>()
  /** The names of the calls that exist, by their paths. */
  readonly #names = new Map<string, string>()

  /** @param unreadMsMax - A response is ended if the client reads none of it for this long. */
  constructor(
    router: Router,
    hasLeader: () => boolean,
    unreadMsMax: number,
    memory: RequestMemory,
    guard: Guard = unguarded
  ) {
    this.#memory = memory
    this.#guard = guard
    this.#router = router
    this.#unreadMsMax = unreadMsMax
    this.#streams = new OpenStreams(hasLeader)
  }

  /** Takes over a connection that begins with the preface of HTTP/2. */
  accept(socket: Socket): void {
    const unsent = new UnsentRequests()
    const destroy = (): void => void socket.destroy()
    const guard = (handle: () => unknown): void => this.#guard(handle, destroy)
    const open = (stream: Http2Stream): GrpcCall => {
      const timeout = timeoutOf(stream.headers['grpc-timeout'])
      const call = new GrpcCall(stream, timeout, socket instanceof TLSSocket, this.#memory, unsent)
      guard(() => this.#serve(stream, call, socket, unsent))
      return call
    }
    const owner = { guard, open, closed: () => void this.#connections.delete(connection) }
    const connection = new Http2Connection(socket, owner, this.#held)
    this.#connections.add(connection)
  }

  /** Accepts no further calls, and disconnects callers whose calls do not end in time. */
  close(): void {
    this.#streams.stop()
    for (const connection of this.#connections) connection.close()
    setTimeout(() => {
      for (const connection of this.#connections) connection.destroy()
    }, closeMs).unref()
  }

  async #serve(stream: Http2Stream, call: GrpcCall, socket: Socket, unsent: UnsentRequests): Promise<void> {
    const { headers } = stream
    try {
      if (!(headers['content-type'] ?? '').startsWith('application/grpc')) return stream.end(unknownContent)
      const path = String(headers[':path'])
      const name = this.#names.get(path) ?? path.replace(packages, '')
      if (name === path) throw unimplemented(path)
      // Clients that need a leader would rather go elsewhere than wait for one.
      const needsLeader = headers['hasleader'] === 'true'
      if (needsLeader) this.#streams.checkLeader()
      // The message has mostly come with the headers: after this, it is here.
      const endpoint = await this.#router.find(name, { headers, socket })
      this.#names.set(path, name)
      if ((endpoint.isStream || waiting.has(name)) && !stream.keepOpen()) throw tooManyStreams
      if (endpoint.isStream) {
        unsent.delete(call)
        stream.respond(started)
        this.#endIfUnread(stream, call)
        const served = endpoint.protobuf(call.messages(), bytes => call.send(bytes), call)
        await this.#streams.untilEnd(served, needsLeader)
      } else {
        const answer = await endpoint.protobuf(call.take() ?? (await call.message()), call)
        call.release()
        const allowed = unsent.allowAnswer()
        if (allowed !== null) await allowed
        stream.respond(started)
        for (const piece of answer) stream.write(piece)
        if (stream.hasUnsent) this.#endIfUnread(stream, call)
      }
      stream.end(succeeded)
    } catch (error) {
      if (!stream.isClosed) this.#router.onFailed?.(error)
      const outcome = trailersOf(toEtcdError(error))
      call.release()
      await unsent.allowAnswer()
      stream.end(encodeHeaders(stream.hasResponded ? outcome : { ...responseHeaders, ...outcome }))
    } finally {
      call.release()
    }
  }

  /** A stream may be idle for long, but not while something waits to be sent. */
  #endIfUnread(stream: Http2Stream, { signal }: GrpcCall): void {
    // No event would end the timer.
    if (signal.aborted) return
    let waitsAt = stream.hasUnsent ? stream.sentCount : null
    const timer = setInterval(() => {
      if (stream.hasUnsent && stream.sentCount === waitsAt) stream.abandon(unread)
      waitsAt = stream.hasUnsent ? stream.sentCount : null
    }, this.#unreadMsMax)
    signal.addEventListener('abort', () => clearInterval(timer), { once: true })
  }
}

function trailersOf({ code, message }: EtcdError): Readonly<Record<string, string>> {
  return { 'grpc-status': String(code), 'grpc-message': headerTextOf(message) }
}

function headerTextOf(message: string): string {
  // A lone surrogate, as at the end of a shortened key, cannot be URI-encoded.
  // The Buffer makes it a replacement character.
  return encodeURI(Buffer.from(message.slice(0, messageLengthMax)).toString())
}

const unitMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1_000, m: 1, u: 0.001, n: 0.000_001 }

const validTimeout = /^\d{1,8}[HMSmun]$/

/** Parses a timeout header such as `5S` or `200m`. */
function timeoutOf(header: string | string[] | undefined): number {
  if (header === undefined) return timeoutMsDefault
  const text = String(header)
  if (!validTimeout.test(text)) return timeoutMsDefault
  return Math.min(timeoutMsMax, Math.max(1, Number.parseInt(text, 10) * unitMs[text[text.length - 1]!]!))
}
