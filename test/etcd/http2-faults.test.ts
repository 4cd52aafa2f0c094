// HTTP/2 connections that get malformed, hostile or cut input: an error ends them with a reason, and costs little.
import { Duplex } from 'node:stream'
import { setImmediate as nextTurn, setTimeout } from 'node:timers/promises'
import fc from 'fast-check'
import { t } from 'tap'
import { unguarded } from '../../lib/base/process/guard.ts'
import { Http2Connection } from '../../lib/etcd/http2/connection.ts'
import {
  encodeFrame,
  encodeWindowUpdate,
  type Frame,
  FrameSplitter,
  frameFlag,
  frameType
} from '../../lib/etcd/http2/frames.ts'
import { HeldBytes } from '../../lib/etcd/http2/held-bytes.ts'
import { encodeHeaders } from '../../lib/etcd/http2/hpack.ts'
import type { Http2Stream, StreamHandler } from '../../lib/etcd/http2/stream.ts'

const preface = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n')
const settings = encodeFrame(frameType.settings, 0, 0, Buffer.alloc(0))
const request = encodeHeaders({ ':method': 'POST', ':scheme': 'http', ':path': '/x' })
const answer = encodeHeaders({ ':status': '200' })
const { headers, data, continuation, ping, reset } = frameType
const { endHeaders, endStream } = frameFlag
const runs = Number(process.env['FC_RUNS'] ?? 300)

/**
 * The end of a connection that a test holds: it passes on its chunks at once, so that an exception reaches the test.
 */
class TestSocket extends Duplex {
  readonly sent: Frame[] = []
  sentBytes = 0
  writes = 0
  /** Called with what lets the next chunk be sent. */
  sending = (next: () => void): void => next()
  readonly #splitter = new FrameSplitter()

  override _read(): void {}

  override _write(chunk: Buffer, _encoding: string, done: () => void): void {
    this.sentBytes += chunk.length
    this.writes++
    this.#splitter.split(chunk, frame => this.sent.push(frame))
    this.sending(done)
  }

  receive(...chunks: readonly Uint8Array[]): void {
    for (const chunk of chunks) this.emit('data', Buffer.from(chunk))
  }

  /** The code and text of the GOAWAY, if there is one. */
  get fault(): string | undefined {
    const payload = this.sent.find(({ type }) => type === frameType.goAway)?.payload
    return payload && `${payload.readUInt32BE(4)} ${payload.toString('utf8', 8)}`
  }
}

/** Answers each request with its body. */
function echo(stream: Http2Stream): StreamHandler {
  stream.respond(answer)
  return {
    data: chunk => {
      stream.write(chunk)
      stream.consumed(chunk.length)
    },
    end: () => stream.end(answer),
    drained: () => {},
    closed: () => stream.end(answer)
  }
}

async function feed(...chunks: readonly Uint8Array[]): Promise<TestSocket> {
  const socket = new TestSocket()
  const connection = new Http2Connection(socket, { guard: unguarded, open: echo, closed: () => {} }, new HeldBytes())
  socket.receive(...chunks)
  await nextTurn()
  connection.destroy()
  return socket
}

const setting = (name: number, value: number): Buffer =>
  Buffer.of(0, name, value >>> 24, value >>> 16, value >>> 8, value)
const window = (bytes: number): Buffer => setting(4, bytes)
const faults: readonly (readonly [string, readonly Buffer[], RegExp])[] = [
  ['a frame before the settings', [encodeFrame(ping, 0, 0, Buffer.alloc(8))], /^1 the first frame is not SETTINGS/],
  ['a frame that is too large', [settings, Buffer.of(1, 0, 0, 0, 0, 0, 0, 0, 1)], /^6 /],
  ['data of a request that has not begun', [settings, encodeFrame(data, 0, 1, Buffer.alloc(1))], /^1 /],
  ['headers that another frame interrupts', [settings, encodeFrame(headers, 0, 1, request), settings], /^1 /],
  ['a request with an even number', [settings, encodeFrame(headers, endHeaders, 2, request)], /^1 /],
  ['an index that no header has', [settings, encodeFrame(headers, endHeaders, 1, Buffer.of(0xff, 0x7f))], /^9 /],
  ['padding that is longer than the frame', [settings, encodeFrame(headers, 0xc, 1, Buffer.of(9, 0x83))], /^1 /],
  ['a window beyond 2^31', [settings, encodeWindowUpdate(0, 2 ** 31 - 1)], /^3 /],
  ['an initial window beyond 2^31', [encodeFrame(frameType.settings, 0, 0, window(2 ** 31))], /^3 /],
  [
    'headers without an end',
    [
      settings,
      encodeFrame(headers, 0, 1, request),
      ...Array(20).fill(encodeFrame(continuation, 0, 1, Buffer.alloc(0)))
    ],
    /^11 /
  ],
  ['a setting for pushes that is no answer', [encodeFrame(frameType.settings, 0, 0, setting(2, 2))], /^1 ENABLE_PUSH/]
]

/** Adds a header of 3,000 bytes to the table, where one byte stands for it. */
function bigHeader(): Buffer {
  return Buffer.concat([Buffer.of(0x40, 1, 0x78, 0x7f, 0xb9, 0x16), Buffer.alloc(3_000, 0x61)])
}

t.test('an error of the client ends the connection with a reason', async t => {
  for (const [name, frames, fault] of faults) {
    const socket = await feed(preface, ...frames)
    t.match(socket.fault, fault, name)
    t.ok(socket.writableEnded, name)
  }
  t.match((await feed(Buffer.from('PRI * HTTP/2.0\r\n\r\nXX'))).fault, /^1 the connection does not begin/)
})

t.test('a malformed request is refused, and the connection goes on', async t => {
  const malformed = [
    { ':method': 'POST', ':scheme': 'http' },
    { ':method': 'POST', ':scheme': 'http', ':path': '/', 'Upper-Case': 'x' },
    { ':method': 'POST', ':scheme': 'http', ':path': '/', connection: 'close' },
    { ':method': 'POST', ':scheme': 'http', ':path': '/', 'x-line': 'a\r\nb' },
    { 'x-first': '1', ':method': 'POST', ':scheme': 'http', ':path': '/' }
  ].map((each, at) =>
    encodeFrame(headers, endHeaders | endStream, 2 * at + 1, encodeHeaders(each as Record<string, string>))
  )
  const socket = await feed(preface, settings, ...malformed, encodeFrame(headers, endHeaders | endStream, 99, request))
  t.equal(socket.fault, undefined)
  const resets = socket.sent.filter(({ type }) => type === reset)
  t.strictSame(
    resets.map(({ streamId, payload }) => [streamId, payload.readUInt32BE()]),
    malformed.map((_, at) => [2 * at + 1, 1])
  )
  t.ok(socket.sent.some(({ type, streamId }) => type === headers && streamId === 99))
})

const ask = (id: number, flags = endHeaders | endStream): Buffer => encodeFrame(headers, flags, id, request)
const widest = 2 ** 31 - 1
/** Each is an error of stream 1, with its code. */
const streamFaults: readonly (readonly [string, readonly Buffer[], number])[] = [
  ['a window that grows by nothing', [ask(1, endHeaders), encodeWindowUpdate(1, 0)], 1],
  ['the same after the answer', [ask(1), encodeWindowUpdate(1, 0)], 1],
  [
    'trailers without an end after the answer',
    [ask(1), encodeFrame(headers, endHeaders, 1, encodeHeaders({ a: '1' }))],
    1
  ],
  ['a window beyond 2^31', [ask(1, endHeaders), encodeWindowUpdate(1, widest)], 3],
  ['a cut priority', [ask(1, endHeaders), encodeFrame(frameType.priority, 0, 1, Buffer.alloc(4))], 6],
  ['a cut priority of no request', [encodeFrame(frameType.priority, 0, 1, Buffer.alloc(4))], 6],
  [
    'small headers that grow to large ones',
    [encodeFrame(headers, endHeaders, 1, Buffer.concat([bigHeader(), Buffer.alloc(9_000, 0xbe)]))],
    11
  ],
  [
    'trailers after the answer',
    [ask(1), encodeFrame(headers, endHeaders | endStream, 1, encodeHeaders({ 'x-late': '1' }))],
    5
  ]
]

t.test('an error of one request ends that request, and others go on', async t => {
  for (const [name, frames, code] of streamFaults) {
    const socket = await feed(preface, settings, ask(99, endHeaders), ...frames.map(shifted), ask(199))
    t.equal(socket.fault, undefined, name)
    const resets = socket.sent.filter(({ type }) => type === reset)
    t.strictSame(
      resets.map(({ streamId, payload }) => [streamId, payload.readUInt32BE()]),
      [[101, code]],
      name
    )
    t.ok(
      socket.sent.some(({ type, streamId, flags }) => type === headers && streamId === 199 && (flags & endStream) > 0)
    )
  }
})

/** The frame of stream 1 as one of stream 101, after an open request. */
function shifted(frame: Buffer): Buffer {
  const copy = Buffer.from(frame)
  copy.writeUInt32BE(101, 5)
  return copy
}

t.test('requests that stay incomplete have a limit over all connections, and the oldest ends', async t => {
  const held = new HeldBytes(100_000)
  const silent = { data: () => {}, end: () => {}, drained: () => {}, closed: () => {} }
  const sockets = Array.from({ length: 3 }, () => new TestSocket())
  const connections = sockets.map(
    socket => new Http2Connection(socket, { guard: unguarded, open: () => silent, closed: () => {} }, held)
  )
  const resets = () =>
    sockets.map(({ sent }) => sent.filter(({ type }) => type === reset).map(({ streamId }) => streamId))
  for (const socket of sockets) {
    socket.receive(preface, settings, ...[1, 3, 5].map(id => ask(id, endHeaders)))
    for (const id of [1, 3, 5]) socket.receive(encodeFrame(data, 0, id, Buffer.alloc(16_000)))
  }
  await nextTurn()
  t.strictSame(resets(), [[1, 3, 5], [], []])
  // What a lost connection held is free again.
  connections[1]!.destroy()
  await nextTurn()
  sockets[2]!.receive(...[1, 3, 5].map(id => encodeFrame(data, 0, id, Buffer.alloc(16_000))))
  await nextTurn()
  t.strictSame(resets(), [[1, 3, 5], [], []])
  for (const connection of connections) connection.destroy()
})

t.test('clients may name the host as they like: some of etcd name none, or no valid one', async t => {
  const names = ['', '#initially=[127.0.0.1:2379]', 'http://127.0.0.1:2379']
  const requests = names.map((name, at) => {
    const block = encodeHeaders({ ':method': 'POST', ':scheme': 'http', ':path': '/', ':authority': name })
    return encodeFrame(headers, endHeaders | endStream, 2 * at + 1, block)
  })
  const socket = await feed(preface, settings, ...requests)
  t.strictSame(
    socket.sent.filter(({ type }) => type === reset),
    []
  )
  t.ok(names.every((_, at) => socket.sent.some(({ type, streamId }) => type === headers && streamId === 2 * at + 1)))
})

t.test('responses that a client does not accept count as requests that are served', async t => {
  const requests = Array.from({ length: 1_100 }, (_, at) => [
    encodeFrame(headers, endHeaders, 2 * at + 1, request),
    encodeFrame(data, endStream, 2 * at + 1, Buffer.alloc(1))
  ])
  const socket = await feed(preface, encodeFrame(frameType.settings, 0, 0, window(0)), ...requests.flat())
  const refused = socket.sent.filter(({ type, payload }) => type === reset && payload.readUInt32BE() === 7)
  t.equal(refused.length, 1_100 - 1_024)
})

t.test('requests that stay open leave room for others, up to a limit of their own', async t => {
  const kept: boolean[] = []
  const socket = new TestSocket()
  const keep = (stream: Http2Stream): StreamHandler => {
    if (stream.headers[':path'] === '/x') kept.push(stream.keepOpen())
    return { data: () => {}, end: () => {}, drained: () => {}, closed: () => stream.end(answer) }
  }
  const connection = new Http2Connection(socket, { guard: unguarded, open: keep, closed: () => {} }, new HeldBytes())
  const short = encodeHeaders({ ':method': 'POST', ':scheme': 'http', ':path': '/short' })
  let id = -1
  const ask = (count: number, block = request): void => {
    socket.receive(...Array.from({ length: count }, () => encodeFrame(headers, endHeaders, (id += 2), block)))
  }
  const refused = () => socket.sent.filter(({ type }) => type === reset).length
  socket.receive(preface, settings)
  ask(16_385)
  await nextTurn()
  t.equal(kept.filter(Boolean).length, 16_384)
  t.notOk(kept.at(-1))
  // The last one has no place of its own.
  ask(1_023, short)
  await nextTurn()
  t.equal(refused(), 0)
  ask(1, short)
  await nextTurn()
  t.equal(refused(), 1)
  const announced = socket.sent.filter(({ type, flags }) => type === frameType.settings && flags === 0)
  t.equal(announced.at(-1)!.payload.readUInt32BE(2), 16_384 + 1_024)
  t.ok(announced.length < 50)
  connection.destroy()
})

t.test('streams and the bytes of their requests are free again, however they have ended', async t => {
  const [streamsMax, body] = [1_024, Buffer.alloc(10)]
  const endings: Readonly<Record<string, (stream: Http2Stream, socket: TestSocket) => void>> = {
    answered: stream => stream.end(answer),
    abandoned: stream => stream.abandon(answer),
    refused: stream => stream.refuse(),
    cancelled: ({ id }, socket) => socket.receive(encodeFrame(reset, 0, id, Buffer.alloc(4))),
    'data after the end': ({ id }, socket) =>
      socket.receive(...Array(2).fill(encodeFrame(data, endStream, id, Buffer.alloc(0))))
  }
  // All connections share it, and each ends with open streams.
  const held = new HeldBytes(streamsMax * body.length)
  for (const [ending, end] of Object.entries(endings)) {
    const socket = new TestSocket()
    const streams: Http2Stream[] = []
    const open = (stream: Http2Stream): StreamHandler => {
      streams.push(stream)
      return { data: () => {}, end: () => {}, drained: () => {}, closed: () => stream.end(answer) }
    }
    const connection = new Http2Connection(socket, { guard: unguarded, open, closed: () => {} }, held)
    let id = -1
    const ask = (count: number): Http2Stream[] => {
      for (let left = count; left > 0; left--)
        socket.receive(encodeFrame(headers, endHeaders, (id += 2), request), encodeFrame(data, 0, id, body))
      return streams.splice(0).filter(({ isClosed }) => !isClosed)
    }
    socket.receive(preface, settings)
    for (const stream of ask(100)) end(stream, socket)
    await nextTurn()
    const all = ask(streamsMax + 1)
    t.equal(all.length, streamsMax, ending)
    for (const stream of all) {
      stream.keepOpen()
      end(stream, socket)
    }
    ask(10)
    await nextTurn()
    const announced = socket.sent.findLast(({ type, flags }) => type === frameType.settings && flags === 0)!
    t.equal(announced.payload.readUInt32BE(2), streamsMax + 512, 'only one stream at a time has counted as lasting')
    connection.destroy()
    await nextTurn()
  }
})

t.test('a connection that closes waits until the client has read the last response', async t => {
  const unread: (() => void)[] = []
  const socket = new TestSocket()
  socket.sending = next => unread.push(next)
  const connection = new Http2Connection(socket, { guard: unguarded, open: echo, closed: () => {} }, new HeldBytes())
  socket.receive(preface, settings, encodeFrame(headers, endHeaders | endStream, 1, request))
  connection.close()
  // Longer than a client has to end its side.
  await setTimeout(1_100)
  t.notOk(socket.destroyed)
  while (!socket.writableFinished) {
    unread.shift()?.()
    await nextTurn()
  }
  t.ok(socket.sent.some(({ type, flags }) => type === headers && (flags & endStream) !== 0))
  connection.destroy()
})

t.test('the answer to a ping leaves alone or with a later response, and two never wait', async t => {
  const socket = new TestSocket()
  const connection = new Http2Connection(socket, { guard: unguarded, open: echo, closed: () => {} }, new HeldBytes())
  const pingOf = (number: number): Buffer => encodeFrame(ping, 0, 0, Buffer.alloc(8, number))
  const pongs = (): number[] => socket.sent.filter(({ type }) => type === ping).map(({ payload }) => payload[7]!)
  socket.receive(preface, settings, pingOf(1), pingOf(2))
  await nextTurn()
  t.same(pongs(), [1], 'the second one waits')
  while (pongs().length < 2) await setTimeout(1)
  t.same(pongs(), [1, 2])
  socket.receive(pingOf(3))
  const end = performance.now() + 12
  while (performance.now() < end);
  socket.receive(encodeFrame(headers, endHeaders | endStream, 1, request))
  const writes = socket.writes
  // No timer has its turn before.
  await new Promise(resolve => process.nextTick(resolve))
  t.same(pongs(), [1, 2, 3])
  t.equal(socket.writes, writes + 1, 'in one write with the response')
  connection.destroy()
})

/** The time of their answers depends on the clock. */
function withoutPongs({ sent }: TestSocket): Frame[] {
  return sent.filter(({ type }) => type !== ping)
}

const body = fc.uint8Array({ maxLength: 40 })
const streamId = fc.oneof(fc.constantFrom(0, 1, 3, 5, 7), fc.nat(2 ** 31 - 1))
const anyFrame = fc
  .tuple(fc.nat(10), fc.nat(255), streamId, fc.oneof(body, fc.constant(request)))
  .map(([type, flags, id, payload]) => encodeFrame(type, flags, id, payload))
const goodFrame = fc.oneof(
  fc.constantFrom(1, 3, 5, 7).map(id => encodeFrame(headers, endHeaders, id, request)),
  fc.tuple(fc.constantFrom(1, 3, 5, 7), body).map(([id, bytes]) => encodeFrame(data, 0, id, bytes)),
  fc.constantFrom(1, 3, 5, 7).map(id => encodeFrame(data, endStream, id, Buffer.alloc(0))),
  fc.constant(encodeFrame(ping, 0, 0, Buffer.alloc(8)))
)
const session = fc.array(fc.oneof({ weight: 4, arbitrary: goodFrame }, anyFrame), { maxLength: 30, size: 'max' })

t.test('no input causes an exception or a much larger answer, however it is split', async () => {
  await fc.assert(
    fc.asyncProperty(
      session,
      fc.array(fc.nat(400), { maxLength: 8 }),
      fc.option(fc.tuple(fc.nat(400), fc.nat(255))),
      async (frames, cuts, change) => {
        const bytes = Buffer.concat([preface, settings, ...frames])
        // A changed byte after the preface.
        if (change !== null && preface.length + change[0] < bytes.length) bytes[preface.length + change[0]] = change[1]
        const ends = [...cuts.sort((a, b) => a - b), bytes.length]
        const whole = await feed(bytes)
        const cut = await feed(...ends.map((end, at) => bytes.subarray(ends[at - 1] ?? 0, end)))
        if (whole.sentBytes > 500 + 8 * bytes.length) return false
        return JSON.stringify(withoutPongs(whole)) === JSON.stringify(withoutPongs(cut))
      }
    ),
    { numRuns: runs }
  )
})
