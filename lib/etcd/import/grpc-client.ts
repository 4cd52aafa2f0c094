// A small gRPC client on HTTP/2: for copies from an etcd cluster, and for the tests of its API.
import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect,
  type IncomingHttpHeaders,
  type SecureClientSessionOptions
} from 'node:http2'
import { grpcCode } from '../errors.ts'
import { FrameReader, frameOf } from '../wire/grpc-frames.ts'
import type { ProtobufMessage } from '../wire/protobuf.ts'

/** The outcome of a call other than 0. */
export class GrpcError extends Error {
  override readonly name = 'GrpcError'
  readonly code: number

  constructor(code: number, message: string) {
    super(message)
    this.code = code
  }
}

type Messages<Request extends object, Response extends object> = readonly [
  ProtobufMessage<Request>,
  ProtobufMessage<Response>
]

/** The code of a call that ended without an outcome. */
export const noOutcome = -1
const cancelled = 8
/** A host that has lost its power sends no reset: only a missing answer shows it. */
const answerMsDefault = 20_000
const packageOf: Readonly<Record<string, string>> = {
  Lock: 'v3lockpb',
  Election: 'v3electionpb',
  Health: 'grpc.health.v1'
}

/** One connection to a gRPC server. */
export class GrpcClient {
  /** Sent with each call. */
  metadata: Readonly<Record<string, string>> = {}
  readonly #session: ClientHttp2Session
  readonly #answerMsMax: number
  #openCalls = 0
  #hasAnswered = true

  /**
   * @param answerMsMax - The connection fails if a ping has no answer after this time, and a call with one response if
   *   nothing of it has arrived for as long.
   */
  constructor(url: string, options: SecureClientSessionOptions = {}, answerMsMax = answerMsDefault) {
    this.#answerMsMax = answerMsMax
    this.#session = connect(url, options)
    // The calls report it.
    this.#session.on('error', () => {})
    this.#session.on('connect', () => {
      const pinging = setInterval(() => this.#ping(), answerMsMax).unref()
      this.#session.on('close', () => clearInterval(pinging))
    })
  }

  /** @param path - Such as `KV/Range`. Rejects with a GrpcError, or with a system error if the connection fails. */
  async call<Request extends object, Response extends object>(
    path: string,
    messages: Messages<Request, Response>,
    value: Partial<Request>
  ): Promise<Response> {
    const stream = this.stream(path, messages)
    stream.failWhenSilent(this.#answerMsMax)
    stream.send(value)
    stream.end()
    const answer = await stream.next()
    await stream.next().catch((error: unknown) => {
      if (!(error instanceof GrpcError && error.code === 0)) throw error
    })
    return answer
  }

  stream<Request extends object, Response extends object>(
    path: string,
    messages: Messages<Request, Response>
  ): GrpcStream<Request, Response> {
    const headers = {
      ':method': 'POST',
      ':path': `/${packageOf[path.split('/')[0]!] ?? 'etcdserverpb'}.${path}`,
      'content-type': 'application/grpc',
      te: 'trailers',
      ...this.metadata
    }
    const stream = this.#session.request(headers)
    this.#openCalls++
    stream.on('close', () => this.#openCalls--)
    return new GrpcStream(stream, messages)
  }

  #ping(): void {
    // etcd ends connections that send pings without calls.
    if (this.#openCalls === 0) return
    if (!this.#hasAnswered) return this.#session.destroy(noAnswer(this.#answerMsMax))
    this.#hasAnswered = false
    this.#session.ping(error => {
      this.#hasAnswered = error === null
    })
  }

  /** @param reason - Of the calls that are open. */
  close(reason?: GrpcError): void {
    this.#session.destroy(reason)
  }
}

/** One gRPC call, which may send and receive many messages. */
class GrpcStream<Request extends object, Response extends object> {
  readonly #stream: ClientHttp2Stream
  readonly #request: ProtobufMessage<Request>
  readonly #responses: AsyncGenerator<Response, never>

  constructor(stream: ClientHttp2Stream, [request, response]: Messages<Request, Response>) {
    this.#stream = stream
    this.#request = request
    this.#responses = readResponses(stream, response)
  }

  send(value: Partial<Request>): void {
    this.#stream.write(frameOf(this.#request, value))
  }

  /** The next response. Rejects with a GrpcError at the end of the call; its code is 0 after a success. */
  async next(): Promise<Response> {
    return (await this.#responses.next()).value
  }

  end(): void {
    this.#stream.end()
  }

  /** Ends the call with an error when nothing has arrived for `ms`. */
  failWhenSilent(ms: number): void {
    this.#stream.setTimeout(ms, () => this.#stream.destroy(noAnswer(ms)))
  }

  cancel(): void {
    this.#stream.on('error', () => {})
    this.#stream.close(cancelled)
  }
}

function noAnswer(ms: number): GrpcError {
  return new GrpcError(grpcCode.unavailable, `no answer for ${ms / 1_000} s`)
}

async function* readResponses<T extends object>(
  stream: ClientHttp2Stream,
  message: ProtobufMessage<T>
): AsyncGenerator<T, never> {
  let outcome = new GrpcError(noOutcome, 'the call ended without an outcome')
  const end = (headers: IncomingHttpHeaders): void => {
    const status = headers['grpc-status']
    if (status === undefined) return
    outcome = new GrpcError(Number(status), decodeURI(String(headers['grpc-message'] ?? '')))
  }
  // A call that fails immediately has its outcome in the first headers.
  stream.on('response', end)
  stream.on('trailers', end)
  const frames = new FrameReader()
  for await (const chunk of stream as AsyncIterable<Buffer>) {
    frames.add(chunk)
    for (let bytes = frames.next(); bytes !== null; bytes = frames.next()) yield message.decode(bytes)
  }
  throw outcome
}
