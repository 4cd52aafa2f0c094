// Malformed traffic of each kind that the port of a node takes, from a seed: frames of clients,
// requests, headers and calls.
import type { Random } from '../../../lib/base/random.ts'
import { encodeFrame, frameFlag, frameType } from '../../../lib/etcd/http2/frames.ts'
import { encodeHeaders } from '../../../lib/etcd/http2/hpack.ts'
import { callOfPath } from '../../../lib/etcd/ports/json-paths.ts'
import {
  clientFrameKind,
  consistencies,
  packedFrame,
  startFrame,
  writeQueryFrame
} from '../../../lib/protocol/client.ts'
import { commandOp, operationOp } from '../../../lib/protocol/kv/commands.ts'
import { queryOp } from '../../../lib/protocol/kv/queries.ts'
import { type MsgpackValue, pack } from '../../../lib/protocol/msgpack.ts'
import { commandHeaderBytes, recordKind, sessionIdBytes, writeCommandHeader } from '../../../lib/protocol/record.ts'

const numbers = [0, 1, 2, 3, 33, 255, 4096, 2 ** 31, 2 ** 32, 2 ** 53 - 1, 2 ** 53, 2 ** 63, -1, 0.5, Number.NaN]
/** None is an address, so that a node dials nobody. */
const texts = ['', 'n1', 'n2', 'a', 'root', 'members', '__proto__', 'toString', '0123456789abcdef', '\ud83d', '\0']
const adminNames = 'members join move add promote replace transfer upgrade plan secret'.split(' ')
const operations = [...Object.values(commandOp), ...Object.values(operationOp)]

const methods = 'GET GET POST POST PUT DELETE HEAD OPTIONS CONNECT TRACE PRI x'.split(' ')
const paths = (
  '/ /livez /status /metrics /hot /traffic?since=x /snapshot /v1 /peer /v1/kv/ /v1/kv/a?if-revision= /v1/kv/%ff%00 /v1/kv/% ' +
  '/version /health /v3/kv/range /v3/ /v3beta/kv/put // * http://[/x http://a/livez /\u00ff /console/console.js /__proto__'
).split(' ')
const headerNames = (
  'Host Origin Authorization Token Expect Connection Upgrade Transfer-Encoding Content-Encoding Sec-WebSocket-Protocol ' +
  'Sec-WebSocket-Key Sec-WebSocket-Version Sec-WebSocket-Extensions Access-Control-Request-Method HTTP2-Settings __proto__'
).split(' ')
const headerValues = (
  '|null|x|[|http://|http://[::1|http://127.0.0.1:1|Basic|Basic %%%|Basic cm9vdA==|Basic /////w==|Bearer x|Bearer  |100-continue|Upgrade|' +
  'keep-alive, Upgrade|close|websocket|h2c|TLS/1.0, HTTP/1.1|chunked|gzip|stretto.v1|, ,|Bearer, x|13|8|permessage-deflate; x="|\u00ff'
).split('|')
const jsonFields = (
  'key value range_end ID TTL lease compare success failure request_put requestRange create_request watch_id revision limit name ' +
  'password role perm peerURLs options __proto__ target result mod_revision leader sort_order filters alarm action'
).split(' ')
const varints = [[0], [1], [2], [0x7f], [0x80, 0x80], [...Array<number>(9).fill(0xff), 1], Array<number>(12).fill(0x80)]

export class RandomTraffic {
  readonly #random: Random

  constructor(random: Random) {
    this.#random = random
  }

  pick<T>(from: readonly T[]): T {
    return from[this.#random.below(from.length)]!
  }

  /** Up to `countMax` items. */
  #several<T>(countMax: number, make: () => T): T[] {
    return Array.from({ length: this.#random.below(countMax + 1) }, make)
  }

  #bytes(lengthMax: number): Uint8Array {
    return Uint8Array.from(this.#several(lengthMax, () => this.#random.below(256)))
  }

  /** `bytes`, more often than not as they are: else cut, longer, or with other bits. */
  spoil(bytes: Uint8Array): Uint8Array {
    const random = this.#random
    const spoilt = new Uint8Array(bytes)
    if (random.chance(0.6) || spoilt.length === 0) return spoilt
    if (random.chance(0.2)) return spoilt.subarray(0, random.below(spoilt.length))
    if (random.chance(0.2)) return Buffer.concat([spoilt, this.#bytes(20)])
    for (let flips = 1 + random.below(3); flips > 0; flips--) spoilt[random.below(spoilt.length)] = random.below(256)
    return spoilt
  }

  #value(depth = 3): MsgpackValue {
    const kind = this.#random.below(depth === 0 ? 5 : 7)
    if (kind === 0) return null
    if (kind === 1) return this.#random.chance(0.5)
    if (kind === 2) return this.pick(numbers)
    if (kind === 3) return this.pick(texts)
    return kind === 4 ? this.#bytes(8) : this.#values(depth - 1)
  }

  #values(depth = 2): MsgpackValue[] {
    return this.#several(6, () => this.#value(depth))
  }

  #calls(known: readonly number[]): MsgpackValue[] {
    return [[this.pick(known), ...this.#values()], ...this.#several(2, () => [this.pick(known), ...this.#values()])]
  }

  /** The first frame of a client. */
  hello(): Uint8Array {
    const login = this.pick([[null], [null], [this.#value()], [null, this.pick(texts), 'x'], this.#values()])
    return packedFrame(clientFrameKind.hello, [1, this.pick([1, 1, 9]), this.pick(texts), ...login])
  }

  /** Any other frame of a client. Mostly its length is right. */
  clientFrame(): Uint8Array {
    const frame = this.spoil(this.#clientFrame())
    if (this.#random.chance(0.95) && frame.length >= 8)
      new DataView(frame.buffer, frame.byteOffset).setUint32(0, frame.length)
    return frame
  }

  #clientFrame(): Uint8Array {
    const { admin, watch, credit, cancel, ping } = clientFrameKind
    switch (this.#random.below(7)) {
      case 0:
        return startFrame(this.#random.below(100), 8, this.#bytes(80))
      case 1:
        return this.#numbered(admin, [this.pick(adminNames), ...this.#values()])
      case 2:
        return this.#numbered(this.pick([admin, watch]), this.#value())
      case 3:
        return this.#numbered(this.pick([credit, cancel, ping]), null).subarray(0, 16)
      case 4:
        return this.#query()
      default:
        return this.#command()
    }
  }

  #numbered(kind: number, body: MsgpackValue): Uint8Array {
    const frame = startFrame(kind, 16, pack(body))
    frame[5] = this.#random.below(4)
    frame.set([0, 0, 0, this.#random.below(20), 0, 0, 3, 232], 8)
    return frame
  }

  #query(): Uint8Array {
    const scan = this.#random.chance(0.4)
    const body = pack(
      this.#random.chance(0.1) ? this.#value() : scan ? this.#values() : this.#calls(Object.values(queryOp))
    )
    const least = { leastIndex: this.#random.below(5), leastRevision: this.#random.below(5), maxAgeMs: 0 }
    const consistency = this.pick(consistencies)
    return writeQueryFrame({ scan, number: this.#random.below(20), consistency, timeoutMs: 500, ...least, body })
  }

  #command(): Uint8Array {
    const txn = [commandOp.txn, this.#calls([1, 2, 3, 4]), this.#calls(operations), this.#calls(operations)]
    const commands = this.#random.chance(0.3) ? [txn] : this.#calls(operations)
    const packed = pack(commands)
    const frame = new Uint8Array(commandHeaderBytes + packed.length)
    const session = new Uint8Array(sessionIdBytes).fill(this.#random.below(256), 8)
    const head = { session, count: commands.length, serial: 1 + this.#random.below(9), floor: 0, notAfter: 0 }
    writeCommandHeader(frame, recordKind.command, head, 500)
    frame.set(packed, commandHeaderBytes)
    return frame
  }

  /** A request over HTTP/1.1, or what resembles one. */
  httpRequest(): Uint8Array {
    const random = this.#random
    const path = random.chance(0.3) ? `/v3/${this.pick([...callOfPath.keys()])}` : this.pick(paths)
    const body = random.chance(0.7) ? this.jsonText() : Buffer.from(this.#bytes(40)).toString('latin1')
    const length = random.chance(0.8) ? [`Content-Length: ${Buffer.byteLength(body, 'latin1')}`] : []
    const head = [`${this.pick(methods)} ${path} HTTP/1.${this.pick([1, 1, 1, 0, 9])}`, 'Host: 127.0.0.1', ...length]
    return this.spoil(this.#message([...head, ...this.#headers()], body))
  }

  upgrade(): Uint8Array {
    const path = this.pick(['/v1', '/peer', '/v3/watch', '/v3/kv/range', '/nowhere', '*'])
    const head = [`GET ${path} HTTP/1.1`, 'Host: 127.0.0.1', 'Connection: Upgrade', 'Sec-WebSocket-Version: 13']
    const key = `Sec-WebSocket-Key: ${this.pick(['AAAAAAAAAAAAAAAAAAAAAA==', 'AAAAAAAAAAAAAAAAAAAAAA==', 'x'])}`
    const kind = `Upgrade: ${this.pick(['websocket', 'websocket', 'WebSocket', 'h2c', ''])}`
    return this.#message([...head, key, kind, ...this.#headers()], Buffer.from(this.#bytes(40)).toString('latin1'))
  }

  #headers(): string[] {
    return this.#several(4, () => `${this.pick(headerNames)}: ${this.pick(headerValues)}`)
  }

  #message(head: readonly string[], body: string): Uint8Array {
    return Buffer.from(`${head.join('\r\n')}\r\n\r\n${body}`, 'latin1')
  }

  /** A message of etcd's API with JSON. */
  jsonText(): string {
    return this.#random.chance(0.95) ? JSON.stringify(this.#json(3)) : this.pick(texts)
  }

  #json(depth: number): unknown {
    const kind = this.#random.below(depth === 0 ? 5 : 9)
    if (kind === 0) return null
    if (kind === 1) return this.#random.chance(0.5)
    if (kind === 2) return this.pick([this.pick(numbers), String(this.pick(numbers))])
    if (kind === 3) return this.pick(texts)
    if (kind === 4) return Buffer.from(this.#bytes(6)).toString('base64')
    if (kind === 5) return this.#several(3, () => this.#json(depth - 1))
    return Object.fromEntries(this.#several(5, () => [this.pick(jsonFields), this.#json(depth - 1)]))
  }

  /** A message of protocol buffers with small field numbers. */
  #protobuf(depth = 3): Uint8Array {
    const fields = this.#several(5, () => {
      const type = this.pick([0, 0, 1, 2, 2, 2, 2, 3, 5])
      const tag = ((1 + this.#random.below(14)) << 3) | type
      if (type === 0) return [tag, ...this.pick(varints)]
      if (type !== 2) return [tag, ...this.#bytes(8)]
      const body = (depth > 0 && this.#random.chance(0.5) ? this.#protobuf(depth - 1) : this.#bytes(8)).subarray(0, 127)
      return [tag, body.length, ...body]
    })
    return Uint8Array.from(fields.flat())
  }

  /** A connection of HTTP/2 with calls of etcd's API. */
  http2(): Uint8Array {
    const settings = encodeFrame(frameType.settings, 0, 0, Buffer.alloc(0))
    const calls = Array.from({ length: 20 }, (_, at) => this.#grpcCall(2 * at + 1))
    return Buffer.concat([Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), settings, ...calls.flat()])
  }

  #grpcCall(id: number): readonly Buffer[] {
    const random = this.#random
    const name = this.pick([...callOfPath.values(), 'Health/Check', 'Health/Watch', '__proto__/x', ''])
    const packageName = { Lock: 'v3lockpb', Election: 'v3electionpb', Health: 'grpc.health.v1' }[name.split('/')[0]!]
    const timeout = random.chance(0.3) && { 'grpc-timeout': this.pick(['1m', 'x', '99999999H', '0n']) }
    const other = random.chance(0.2) && {
      [this.pick(['token', 'authorization', 'hasleader'])]: this.pick(['x', '', 'true'])
    }
    const type = { 'content-type': this.pick(['application/grpc', 'application/grpc', 'x']) }
    const path = `/${packageName ?? 'etcdserverpb'}.${name}`
    const headers = { ':method': 'POST', ':scheme': 'http', ':path': path, ...type, ...timeout, ...other }
    const block = random.chance(0.95) ? encodeHeaders(headers) : this.#bytes(30)
    const message = this.#protobuf().subarray(0, 255)
    const data = Buffer.concat([Uint8Array.of(random.below(20) === 0 ? 1 : 0, 0, 0, 0, message.length), message])
    const frames = [
      encodeFrame(frameType.headers, frameFlag.endHeaders, id, block),
      encodeFrame(frameType.data, random.chance(0.9) ? frameFlag.endStream : 0, id, data)
    ]
    if (random.chance(0.8)) return frames
    return [
      ...frames,
      encodeFrame(random.below(12), random.below(64), this.pick([0, 1, 2, id, id + 2]), this.#bytes(20))
    ]
  }
}
