// Large responses are encoded in parts, because doing it in one step would stall the node. Their total size is limited.
import { EtcdError, knownError } from './errors.ts'
import { grpcPrefixBytes } from './wire/grpc-frames.ts'
import { toJson } from './wire/json.ts'
import type { ProtobufMessage } from './wire/protobuf.ts'

/** Clients in Go accept no larger message. */
const messageBytesMax = 2_147_483_647
/** The rest of a node takes this much of a small container. */
const otherPartsBytes = 134_217_728
const responseBytesMax = responseLimit(process.constrainedMemory())
/** The limit for all multi-part responses of this process. A single response may be larger. */
const totalResponseBytesMax = 536_870_912

let totalBytes = 0

/** The size of the largest response. `memory`: of the container or service; 0 or a huge number for no limit. */
export function responseLimit(memory: number): number {
  if (memory === 0) return messageBytesMax
  return Math.min(messageBytesMax, Math.max(0, memory - otherPartsBytes) / 2)
}

/** Takes what a large response holds before its last part is returned. */
export interface EarlierParts<Response> {
  /** Adds a part, whose lists the next ones continue. @throws EtcdError */
  add(part: Partial<Response>): Promise<void> | void
  /** Counts what has to stay in memory for the next parts. @throws EtcdError */
  hold(bytes: number): void
}

/** The parts of one response, which take memory until its call ends. */
export class ResponseParts<Response> implements EarlierParts<Response> {
  readonly #createEncoder: () => PartEncoder<Response>
  readonly #context: { readonly signal: AbortSignal }
  #encoder: PartEncoder<Response> | null = null
  #signal: AbortSignal | null = null
  #bytes = 0

  constructor(createEncoder: () => PartEncoder<Response>, context: { readonly signal: AbortSignal }) {
    this.#createEncoder = createEncoder
    this.#context = context
  }

  get isEmpty(): boolean {
    return this.#encoder === null
  }

  add(part: Partial<Response>): void {
    this.#encoder ??= this.#createEncoder()
    this.hold(this.#encoder.add(part))
  }

  hold(bytes: number): void {
    if (this.#signal === null) {
      this.#signal = this.#context.signal
      this.#signal.addEventListener('abort', () => this.#release(), { once: true })
    }
    if (this.#signal.aborted) throw new EtcdError('unavailable', 'the caller has disconnected')
    this.#bytes += bytes
    totalBytes += bytes
    if (this.#bytes > responseBytesMax) throw tooLarge
    if (totalBytes > Math.min(totalResponseBytesMax, responseBytesMax) && totalBytes > this.#bytes)
      throw knownError('resourceExhausted', 'too many requests')
  }

  /** Returns the bytes of the whole response. */
  end(last: Partial<Response>): readonly Uint8Array[] {
    this.add(last)
    return this.#encoder!.end()
  }

  #release(): void {
    totalBytes -= this.#bytes
    this.#bytes = 0
  }
}

const sizeMax = responseBytesMax === messageBytesMax ? '2 GiB' : `${Math.floor(responseBytesMax / 2 ** 20)} MiB`
const tooLarge = new EtcdError(
  'resourceExhausted',
  `the response would exceed ${sizeMax}: read the range in parts, with a limit`,
  'TOO_LARGE'
)

/** Encodes the parts of a response. Their lists are joined; other fields stand in the last part. */
export interface PartEncoder<Response> {
  /** Returns the number of bytes. */
  add(part: Partial<Response>): number
  /** The bytes of the whole response. */
  end(): readonly Uint8Array[]
}

/** Encodes a response as protobuf with gRPC's prefix. Concatenated protobuf messages read as one message. */
export class ProtobufParts<Response extends object> implements PartEncoder<Response> {
  readonly #message: ProtobufMessage<Response>
  readonly #prefix = Buffer.alloc(grpcPrefixBytes)
  readonly #pieces: Uint8Array[] = [this.#prefix]
  #length = 0

  constructor(message: ProtobufMessage<Response>) {
    this.#message = message
  }

  add(part: Partial<Response>): number {
    const piece = this.#message.encode(part)
    this.#pieces.push(piece)
    this.#length += piece.length
    return piece.length
  }

  end(): readonly Uint8Array[] {
    this.#prefix.writeUInt32BE(this.#length, 1)
    return this.#pieces
  }
}

/** Encodes a response as JSON. The whole response could exceed the maximum length of a string. */
export class JsonParts<Response extends object> implements PartEncoder<Response> {
  readonly #message: ProtobufMessage<Response>
  readonly #lists = new Map<string, Buffer[]>()
  readonly #fields: Record<string, unknown> = {}

  constructor(message: ProtobufMessage<Response>) {
    this.#message = message
  }

  add(part: Partial<Response>): number {
    let bytes = 0
    for (const [name, value] of Object.entries(toJson(this.#message, part))) {
      if (Array.isArray(value)) {
        const items = this.#lists.get(name) ?? []
        const text = JSON.stringify(value).slice(1, -1)
        const piece = Buffer.from(items.length === 0 ? text : `,${text}`)
        this.#lists.set(name, items)
        items.push(piece)
        bytes += piece.length
      } else this.#fields[name] = value
    }
    return bytes
  }

  end(): readonly Uint8Array[] {
    const fields = Object.entries(this.#fields).map(([name, value]) => [
      Buffer.from(`"${name}":${JSON.stringify(value)}`)
    ])
    const lists = [...this.#lists].map(([name, items]) => [Buffer.from(`"${name}":[`), ...items, Buffer.from(']')])
    const members = [...fields, ...lists].flatMap((member, at) => (at === 0 ? member : [Buffer.from(','), ...member]))
    return [Buffer.from('{'), ...members, Buffer.from('}')]
  }
}
