// Frames between clients and nodes: round trips, arbitrary bytes, and the fixed bytes of protocol 1.
import { createHash } from 'node:crypto'
import fc from 'fast-check'
import { t } from 'tap'
import { errorCodes, StrettoError } from '../../lib/base/errors/errors.ts'
import * as client from '../../lib/protocol/client.ts'
import * as commands from '../../lib/protocol/kv/commands.ts'
import { keyBytesMax, valueBytesMax } from '../../lib/protocol/kv/fields.ts'
import * as kv from '../../lib/protocol/kv/queries.ts'
import { pack } from '../../lib/protocol/msgpack.ts'
import { readCommands } from '../../lib/state/kv/commands/command-table.ts'
import { packReadRequest } from '../helpers/machine/pack-read-request.ts'

const u32 = fc.integer({ min: 0, max: 2 ** 32 - 1 })
const count = fc.maxSafeNat()
const bytes = fc.uint8Array({ maxLength: 40 })
const text = fc.string({ unit: 'grapheme', maxLength: 20 })
const consistency = fc.constantFrom(...client.consistencies)
const outcome = { status: fc.nat(30), revision: count, answer: fc.option(bytes) }
const verdict = fc.oneof(
  fc.record(outcome),
  fc.record({ ...outcome, answerTooLarge: fc.constant<true>(true) }),
  // A reason marks a refusal, which a reply never gives the status 0: see `replyStatusOf`.
  fc.record({ ...outcome, status: fc.integer({ min: 1, max: 30 }), reason: text })
)

/** Byte strings come back as views of another kind: compared by their content. */
function plain(value: unknown): unknown {
  if (value instanceof Uint8Array) return { bytes: [...value] }
  if (Array.isArray(value)) return value.map(plain)
  if (typeof value !== 'object' || value === null) return value
  return Object.fromEntries(Object.entries(value).map(([key, inner]) => [key, plain(inner)]))
}

interface Kind<T> {
  readonly value: fc.Arbitrary<T>
  readonly write: (value: T) => Uint8Array
  readonly read: (bytes: Uint8Array) => unknown
}

const kind = <T>(
  value: fc.Arbitrary<T>,
  write: (value: T) => Uint8Array,
  read: (bytes: Uint8Array) => unknown
): Kind<never> => ({
  value: value as fc.Arbitrary<never>,
  write,
  read
})

const frames: Readonly<Record<string, Kind<never>>> = {
  hello: kind(
    fc
      .record({
        flags: fc.constantFrom(0, client.needsKeysFlag),
        protocolMin: u32,
        protocolMax: u32,
        name: text,
        token: fc.option(text),
        user: fc.option(text),
        password: fc.option(text)
      })
      .map(one => (one.user === null ? { ...one, password: null } : one)),
    client.writeHello,
    client.readHello
  ),
  question: kind(
    fc
      .record({
        scan: fc.boolean(),
        number: u32,
        consistency,
        timeoutMs: u32,
        leastIndex: count,
        leastRevision: count,
        maxAgeMs: count,
        body: bytes
      })
      // The two share a place: what a stale read asks for is an age.
      .map(one => (one.consistency === 'stale' ? { ...one, leastIndex: 0 } : { ...one, maxAgeMs: 0 })),
    client.writeQueryFrame,
    client.readQueryFrame
  ),
  small: kind(
    fc.record({ number: u32, amount: u32 }),
    ({ number, amount }) => client.writeControlFrame(client.clientFrameKind.credit, number, amount),
    client.readControlFrame
  ),
  welcome: kind(
    fc.record({
      protocol: u32,
      clusterId: text,
      nodeId: text,
      clusterTime: count,
      leader: fc.option(text),
      members: fc.array(fc.record({ id: text, address: text }), { maxLength: 4 }),
      requestBytesMax: u32
    }),
    client.writeWelcome,
    client.readWelcome
  ),
  applied: kind(
    fc.record({
      number: u32,
      term: u32,
      index: count,
      revision: count,
      each: fc.option(fc.array(fc.option(verdict), { maxLength: 5 }))
    }),
    client.writeWriteReply,
    client.readWriteReply
  ),
  refused: kind(
    fc.record({
      number: u32,
      code: fc.constantFrom(...errorCodes),
      fate: fc.constantFrom('not-applied' as const, 'unknown' as const),
      text,
      retryAfterMs: fc.option(u32)
    }),
    client.writeErrorReply,
    client.readErrorReply
  ),
  answered: kind(
    fc.record({ number: u32, consistency, term: u32, index: count, ageMs: count, body: bytes }),
    client.writeQueryReply,
    client.readQueryReply
  ),
  page: kind(fc.record({ number: u32, last: fc.boolean(), body: bytes }), client.writePage, client.readPage)
}

t.test('an answer with reserved bytes before it becomes a frame without a copy', async t => {
  for (const reserved of [0, 31, 32]) {
    const buffer = new Uint8Array(60).fill(7)
    const reply = { number: 5, consistency: 'stale', term: 2, index: 70, ageMs: 9, body: buffer.subarray(40) } as const
    const expected = client.writeQueryReply(reply)
    const frame = client.writeQueryReply(reply, reserved)
    t.same([...frame], [...expected])
    t.equal(frame.buffer === buffer.buffer, reserved === 32)
    t.ok(
      buffer.subarray(0, 40 - reserved).every(byte => byte === 7),
      'only reserved bytes are overwritten'
    )
  }
})

t.test('a page with reserved bytes before it becomes a frame without a copy', async t => {
  for (const reserved of [0, 11, 12, 16]) {
    const buffer = new Uint8Array(40).fill(7)
    const page = { number: 5, last: true, body: buffer.subarray(20) }
    const expected = client.writePage({ ...page, body: page.body.slice() })
    const frame = client.writePage(page, reserved)
    t.same([...frame], [...expected])
    t.equal(frame.buffer === buffer.buffer, reserved >= 12)
    t.same(
      [...buffer.subarray(0, 8)],
      Array.from({ length: 8 }, () => 7),
      'the bytes before the frame stay as they are'
    )
  }
})

for (const [name, { value, write, read }] of Object.entries(frames)) {
  t.test(`a ${name} frame is decoded as it was encoded, also from a message with several frames`, async t => {
    fc.assert(
      fc.property(value, value, (one, other) => {
        const message = Buffer.concat([write(one), write(other)])
        const split = client.framesOf(message)!
        t.equal(split.length, 2)
        t.same(plain(read(split[0]!)), plain(one))
        t.same(plain(read(split[1]!)), plain(other))
      }),
      { numRuns: 60 }
    )
  })

  t.test(`arbitrary bytes instead of a ${name} frame are decoded or refused with BAD_REQUEST`, async t => {
    const spoiled = fc.tuple(value, fc.nat(), fc.nat(255)).map(([one, at, byte]) => {
      const frame = Uint8Array.from(write(one))
      frame[8 + (at % Math.max(1, frame.length - 8))] = byte
      return frame
    })
    const noise = fc.uint8Array({ minLength: 8, maxLength: 60 })
    fc.assert(
      fc.property(fc.oneof(spoiled, noise), frame => {
        try {
          read(frame)
          return true
        } catch (error) {
          return error instanceof StrettoError && error.code === 'BAD_REQUEST'
        }
      }),
      { numRuns: 300 }
    )
    t.pass('no other exceptions')
  })
}

t.test('the window hint in a reply is exact to a sixteenth, and changes no other field', async t => {
  fc.assert(
    fc.property(frames['applied']!.value, fc.double({ min: 0.001, max: 4_000, noNaN: true }), (applied, times) => {
      const frame = client.writeWriteReply(applied)
      t.equal(client.readWindowHint(frame), 0, 'no hint')
      client.writeWindowHint(frame, times)
      t.ok(client.readWindowHint(frame) > 0 && Math.abs(client.readWindowHint(frame) - times) <= 1 / 16)
      t.same(plain(client.readWriteReply(frame)), plain(applied))
    }),
    { numRuns: 60 }
  )
})

t.test('a message whose frame lengths do not match its length is refused', async t => {
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 60 }), message => {
      const split = client.framesOf(message)
      return split === null || split.reduce((sum, frame) => sum + frame.length, 0) === message.length
    })
  )
  t.equal(client.framesOf(Uint8Array.of(0, 0, 0, 7, 0, 0, 0)), null, 'shorter than a header')
  t.equal(client.framesOf(Uint8Array.of(0, 0, 0, 9, 64, 0, 0, 0)), null, 'longer than the message')
  t.same(client.framesOf(new Uint8Array(0)), [])
})

const key = fc.uint8Array({ minLength: 1, maxLength: 20 })
const bounds = fc
  .tuple(bytes, fc.option(bytes))
  .map(([a, b]) => (b !== null && Buffer.compare(a, b) > 0 ? { from: b, to: a } : { from: a, to: b }))

t.test('read requests, scans and entries are decoded as they were encoded', async t => {
  const request: fc.Arbitrary<kv.ReadRequest> = fc.oneof(
    fc.record({ op: fc.constant('get' as const), key, atRevision: count }),
    fc.tuple(bounds, count).map(([each, atRevision]) => ({ op: 'count' as const, ...each, atRevision }))
  )
  const terms = fc.record({ limit: count, reverse: fc.boolean(), keysOnly: fc.boolean(), atRevision: count })
  const scan = fc.tuple(bounds, terms).map(([where, rest]) => ({ ...where, ...rest }))
  const entry = fc.record({
    key,
    value: fc.option(bytes),
    createRevision: count,
    modRevision: count,
    version: count,
    leaseId: count
  })
  fc.assert(
    fc.property(fc.array(request), scan, entry, (asked, page, one) => {
      t.same(plain(kv.decodeReadRequests(pack(asked.map(packReadRequest)))), plain(asked))
      t.same(plain(kv.readScan(kv.packScan(page))), plain(page))
      t.same(plain(kv.readEntry(kv.packEntry(one))), plain(one))
    }),
    { numRuns: 100 }
  )
})

t.test('malformed commands are refused', async t => {
  const wrong = {
    'no array': pack(7),
    'another count': pack([]),
    'an unknown command': pack([[99, Uint8Array.of(1)]]),
    'no key': pack([[1]]),
    'an empty key': pack([[1, new Uint8Array(0), new Uint8Array(0)]]),
    'a key that is text': pack([[1, 'a', new Uint8Array(0)]]),
    'a value that is text': pack([[1, Uint8Array.of(1), 'a']]),
    'a revision below 0': pack([[1, Uint8Array.of(1), Uint8Array.of(1), -1]]),
    'unknown flags': pack([[1, Uint8Array.of(1), Uint8Array.of(1), null, 2]]),
    'fields of a later version': pack([[1, Uint8Array.of(1), Uint8Array.of(1), null, 0, 0, 0, null, 0, 7]]),
    'an increment by a fraction': pack([[4, Uint8Array.of(1), 0.5]])
  }
  for (const [name, list] of Object.entries(wrong)) {
    t.throws(() => readCommands(list, 1), { code: 'BAD_REQUEST', fate: 'not-applied' }, name)
  }
  const long = new Uint8Array(keyBytesMax + 1)
  t.throws(() => readCommands(pack([[1, long, long]]), 1), { code: 'TOO_LARGE' }, 'a long key')
  const large = new Uint8Array(valueBytesMax + 1)
  t.throws(() => readCommands(pack([[1, Uint8Array.of(1), large]]), 1), { code: 'TOO_LARGE' }, 'a large value')
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 60 }), fc.nat(3), (noise, count) => {
      try {
        return readCommands(noise, count).length === count
      } catch (error) {
        return error instanceof StrettoError
      }
    })
  )
})

t.test('the bytes of protocol 1 are unchanged', async t => {
  const each = [
    null,
    { status: 0, revision: 9, answer: Uint8Array.of(1, 2) },
    { status: 6, revision: 0, answer: null, answerTooLarge: true as const }
  ]
  const member = { id: 'n1', address: '127.0.0.1:7001' }
  const golden = [
    client.writeHello({ protocolMin: 1, protocolMax: 1, name: 'golden', token: null }),
    client.writeQueryFrame({
      scan: false,
      number: 5,
      consistency: 'session',
      timeoutMs: 5000,
      leastIndex: 7,
      leastRevision: 8,
      maxAgeMs: 0,
      body: pack([packReadRequest({ op: 'get', key: Uint8Array.of(97), atRevision: 0 })])
    }),
    client.writeControlFrame(client.clientFrameKind.credit, 5, 1_048_576),
    client.writeWelcome({
      protocol: 1,
      clusterId: '0'.repeat(32),
      nodeId: 'n1',
      clusterTime: 123_456,
      leader: 'n1',
      members: [member],
      requestBytesMax: 1_638_400
    }),
    client.writeWriteReply({ number: 5, term: 2, index: 70, revision: 9, each }),
    client.writeErrorReply({ number: 5, code: 'OVERLOADED', fate: 'not-applied', text: 'full', retryAfterMs: 100 }),
    client.writeQueryReply({ number: 5, consistency: 'stale', term: 2, index: 70, ageMs: 3, body: Uint8Array.of(1) }),
    client.writePage({ number: 5, last: true, body: Uint8Array.of(1) }),
    pack([
      commands.packCommand({
        op: 'put',
        key: Uint8Array.of(97),
        value: Uint8Array.of(98),
        ifRevision: null,
        previous: false
      }),
      commands.packCommand({
        op: 'put',
        key: Uint8Array.of(97),
        value: Uint8Array.of(98),
        ifRevision: 0,
        previous: true
      }),
      commands.packCommand({ op: 'delete', key: Uint8Array.of(97), ifRevision: 4, previous: false }),
      commands.packCommand({ op: 'increment', key: Uint8Array.of(97), by: -3 })
    ]),
    kv.packScan({ from: Uint8Array.of(97), to: null, limit: 10, reverse: true, keysOnly: true, atRevision: 4 })
  ]
  const digests = golden.map(frame => createHash('sha256').update(frame).digest('hex').slice(0, 12))
  t.same(digests, goldenDigests)
})

const goldenDigests = [
  '83b81bea1c74',
  'a196d1decd93',
  '8397471d6e71',
  'e0dfeab67cba',
  '5744fde02f5d',
  '176832e2fb27',
  '7cc27ef81b20',
  '7f33cd96328e',
  '66d06815fe22',
  '66bfa6ffffb8'
]

t.test('a welcome and a pong carry the wall time only if the node has one', async t => {
  const welcome = { protocol: 1, clusterId: 'c', nodeId: 'n1', clusterTime: 5, leader: null, members: [] }
  for (const wallTime of [undefined, 0, 1_800_000_000_000]) {
    t.strictSame(client.readWallTime(client.writeWelcome({ ...welcome, requestBytesMax: 9, wallTime })), {
      wallTime,
      ping: null
    })
    t.strictSame(client.readWallTime(client.writePong(2 ** 32 - 1, wallTime)), { wallTime, ping: 2 ** 32 - 1 })
  }
})

t.test('an answer marks costly commands', async t => {
  const frame = client.writeWriteReply({ number: 1, term: 1, index: 1, revision: 2, each: null })
  t.equal(client.readWriteReply(frame).isCostly, undefined)
  client.markCostly(frame)
  const { each, isCostly } = client.readWriteReply(frame)
  t.strictSame([frame[5], each, isCostly], [2, null, true])
})
