// A call of etcd's API: what it does, and both forms of its messages.
import { textOf } from '../base/text/text.ts'
import { EtcdError } from './errors.ts'
import type { RequestOrigin } from './node-view.ts'
import { type EarlierParts, JsonParts, type PartEncoder, ProtobufParts, ResponseParts } from './response-parts.ts'
import { frameOf } from './wire/grpc-frames.ts'
import { fromJson, parseExactJson, toJson } from './wire/json.ts'
import type { ProtobufMessage } from './wire/protobuf.ts'

/** The largest request. As in etcd, it is 1.5 MiB plus room for the message around it. */
export const requestBytesMax = 2_097_152

/** What a call knows of its caller. */
export interface CallContext {
  /** Milliseconds that the caller waits. */
  readonly timeout: number
  /** Aborts when the call ends, also where the caller has left. */
  readonly signal: AbortSignal
  /** The caller has connected with TLS. */
  readonly isSecure?: boolean
}

/**
 * Sends a message. Resolves when the connection can take the next one, or when the call has ended: long
 * answers check `signal`.
 */
export type Send<Response> = (response: Partial<Response>) => Promise<void>

/** Serves a call with one request and one response, which is returned in one or more pieces. */
export type UnaryCall = (request: Uint8Array, context: CallContext) => Promise<readonly Uint8Array[]>

/** Serves a call with many messages: gets the bytes of each request, sends the bytes of each response. */
export type Converse = (
  requests: AsyncIterable<Uint8Array>,
  send: (response: Uint8Array) => Promise<void>,
  context: CallContext
) => Promise<void>

/** A call in both forms of its messages. Responses as protobuf have the prefix that gRPC puts before each. */
export type EtcdMethod =
  | { readonly isStream: false; readonly protobuf: UnaryCall; readonly json: UnaryCall }
  | { readonly isStream: true; readonly protobuf: Converse; readonly json: Converse }

/** The methods, by their gRPC path without its first part, such as `KV/Range`. */
export type EtcdMethods = Readonly<Record<string, EtcdMethod>>

/** What a port needs for its calls. */
export interface Router {
  /** Finds a method by a name such as `KV/Range`, with the caller's permissions. Throws or rejects if there is none. */
  readonly find: (name: string, request: RequestOrigin) => EtcdMethod | Promise<EtcdMethod>
  /** Gets each error that the port sends to a caller. */
  readonly onFailed?: ((error: unknown) => void) | undefined
}

/** One request, one response. */
export function unary<Request extends object, Response extends object>(
  request: ProtobufMessage<Request>,
  response: ProtobufMessage<Response>,
  answer: (request: Request, context: CallContext, parts: EarlierParts<Response>) => Promise<Partial<Response>>
): EtcdMethod {
  const { protobuf, json } = codecsOf(request, response)
  const over =
    ({ decode, encode, inParts }: Codec<Request, Response>): UnaryCall =>
    async (bytes, context) => {
      const parts = new ResponseParts(inParts, context)
      const last = await answer(decode(bytes), context, parts)
      return parts.isEmpty ? [encode(last)] : parts.end(last)
    }
  return { isStream: false, protobuf: over(protobuf), json: over(json) }
}

export function streaming<Request extends object, Response extends object>(
  request: ProtobufMessage<Request>,
  response: ProtobufMessage<Response>,
  serve: (requests: AsyncIterable<Request>, send: Send<Response>, context: CallContext) => Promise<void>
): EtcdMethod {
  const { protobuf, json } = codecsOf(request, response)
  const over =
    ({ decode, encode }: Codec<Request, Response>): Converse =>
    (requests, send, context) =>
      serve(map(requests, decode), value => send(encode(value)), context)
  return { isStream: true, protobuf: over(protobuf), json: over(json) }
}

interface Codec<Request, Response> {
  readonly decode: (bytes: Uint8Array) => Request
  readonly encode: (value: Partial<Response>) => Uint8Array
  readonly inParts: () => PartEncoder<Response>
}

function codecsOf<Request extends object, Response extends object>(
  request: ProtobufMessage<Request>,
  response: ProtobufMessage<Response>
): Readonly<Record<'protobuf' | 'json', Codec<Request, Response>>> {
  return {
    protobuf: {
      decode: bytes => request.decode(bytes),
      encode: value => frameOf(response, value),
      inParts: () => new ProtobufParts(response)
    },
    json: {
      decode: bytes => fromJson(request, parse(bytes)),
      encode: value => Buffer.from(JSON.stringify(toJson(response, value))),
      inParts: () => new JsonParts(response)
    }
  }
}

async function* map<A, B>(items: AsyncIterable<A>, change: (item: A) => B): AsyncGenerator<B> {
  for await (const item of items) yield change(item)
}

function parse(text: Uint8Array): unknown {
  try {
    return parseExactJson(textOf(text))
  } catch (error) {
    throw new EtcdError('invalidArgument', `malformed JSON: ${(error as Error).message}`)
  }
}
