// Conversion of keys, values, endpoints, durations, options and operation ids.
import fc from 'fast-check'
import { t } from 'tap'
import { parseCount, parseMs } from '../../../lib/base/arguments.ts'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { realEnv } from '../../../lib/base/process/real-env.ts'
import { Endpoints, parseEndpoint } from '../../../lib/client/connection/endpoints.ts'
import { withKeyBytes } from '../../../lib/client/results.ts'
import {
  binary,
  codecOf,
  decodeText,
  encodeKey,
  encodeText,
  Namespace,
  shownKey
} from '../../../lib/client/values/encoding.ts'
import { operationIdOf, parseOperationId } from '../../../lib/client/write/operation-id.ts'
import { decodeRevision } from '../../../lib/client/write/result-decoders.ts'
import { ClientSession } from '../../../lib/client/write/write-batch.ts'
import { anyCodePoint } from '../../helpers/arbitrary-code-point.ts'
import { VirtualTime } from '../../helpers/time/virtual-time.ts'

const runs = { numRuns: Number(process.env['FC_RUNS'] ?? 500) }

/** The code of the StrettoError that `act` throws. */
function codeOf(act: () => unknown): string {
  try {
    act()
  } catch (error) {
    if (error instanceof StrettoError) return error.message.includes('\n') ? 'more than one line' : error.code
    throw error
  }
  return 'none'
}

void t.test('strings of any length and script are decoded unchanged', t => {
  fc.assert(
    fc.property(fc.array(fc.string({ unit: anyCodePoint, maxLength: 900 }), { maxLength: 8 }), texts => {
      const all = texts.map(encodeText)
      return texts.every((text, at) => decodeText(all[at]!) === text && Buffer.from(text).equals(all[at]!))
    }),
    runs
  )
  t.equal(decodeText(encodeText('\ufeffmark')), '\ufeffmark', 'a byte order mark belongs to the value')
  const large = 'ü'.repeat(300_000)
  t.equal(decodeText(encodeText(large)), large)
  t.equal(
    codeOf(() => encodeText('half \ud800 pair')),
    'BAD_REQUEST'
  )
  t.equal(
    codeOf(() => encodeText(`${'x'.repeat(100)}\udfff`)),
    'BAD_REQUEST'
  )
  t.end()
})

void t.test('keys', t => {
  t.same([...encodeKey(new Uint8Array([0, 255]))], [0, 255])
  t.equal(
    codeOf(() => encodeKey('')),
    'BAD_REQUEST'
  )
  t.equal(
    codeOf(() => encodeKey('x'.repeat(8193))),
    'TOO_LARGE'
  )
  t.equal(encodeKey('x'.repeat(8192)).length, 8192)
  const number: unknown = 7
  t.equal(
    codeOf(() => encodeKey(number as string)),
    'BAD_REQUEST'
  )
  const own = new Uint8Array([1, 2, 3])
  const key = encodeKey(own)
  own.fill(9)
  t.same([...key], [1, 2, 3], "the caller's bytes are free after the call")
  t.end()
})

void t.test('value encodings', t => {
  const json = codecOf('json')
  fc.assert(
    fc.property(fc.jsonValue({ noUnicodeString: false }), value => {
      return JSON.stringify(json.decode(json.encode(value))) === JSON.stringify(value)
    }),
    runs
  )
  const bytes = codecOf('bytes')
  const lent = new Uint8Array([1, 2])
  const kept = bytes.decode(lent)
  lent.fill(0)
  t.same(kept, new Uint8Array([1, 2]))
  t.equal(
    codeOf(() => json.encode(undefined)),
    'BAD_REQUEST'
  )
  t.equal(
    codeOf(() => codecOf(undefined).encode(7)),
    'BAD_REQUEST'
  )
  t.equal(
    codeOf(() => bytes.encode('text')),
    'BAD_REQUEST'
  )
  t.equal(
    codeOf(() => codecOf('latin1')),
    'BAD_REQUEST'
  )
  t.equal(
    codeOf(() => codecOf({ encode: () => lent })),
    'BAD_REQUEST'
  )
  t.end()
})

void t.test('an encoder may use its buffer again', t => {
  const buffer = new Uint8Array(1)
  const codec = codecOf({ encode: (value: number) => buffer.fill(value), decode: (bytes: Uint8Array) => bytes[0] })
  const encoded = [1, 2].map(value => codec.encode(value))
  t.same(encoded, [Uint8Array.of(1), Uint8Array.of(2)])
  t.end()
})

void t.test('endpoints', t => {
  const address = (text: string): string => parseEndpoint(text).address
  t.equal(address('127.0.0.1:7001'), '127.0.0.1:7001/v1')
  t.equal(address('localhost:7001'), 'localhost:7001/v1')
  t.equal(address('[::1]:7001'), '[::1]:7001/v1')
  t.equal(address('db.example.org:7001'), 'wss://db.example.org:7001/v1')
  t.equal(address('ws://db.example.org:7001'), 'db.example.org:7001/v1')
  t.equal(address('wss://127.0.0.1:7001/'), 'wss://127.0.0.1:7001/v1')
  t.equal(address('wss://gate.example.org:443/stretto/v1'), 'wss://gate.example.org:443/stretto/v1')
  for (const text of [
    '',
    'localhost',
    'localhost:0',
    'localhost:65536',
    'http://a:1',
    'a b:1',
    '::1:7001',
    'a:1 x',
    ':7001',
    'a:7001/ä'
  ]) {
    t.equal(
      codeOf(() => parseEndpoint(text)),
      'BAD_REQUEST',
      text
    )
  }
  t.equal(
    codeOf(() => new Endpoints([])),
    'BAD_REQUEST'
  )
  t.equal(new Endpoints(['127.0.0.1:1', 'ws://127.0.0.1:1']).all.length, 1, 'the same place given twice is one')
  t.end()
})

void t.test('durations and counts', t => {
  for (const [text, ms] of [
    ['150ms', 150],
    ['10s', 10_000],
    ['5 s', 5_000],
    ['1.5m', 90_000],
    ['2h', 7_200_000],
    ['1d', 86_400_000],
    [25, 25]
  ] as const) {
    t.equal(parseMs(text, 'timeout'), ms)
  }
  for (const wrong of ['10', '-1s', 's', '1w', 0, -5, Number.NaN])
    t.equal(
      codeOf(() => parseMs(wrong, 'timeout')),
      'BAD_REQUEST',
      String(wrong)
    )
  t.throws(() => parseMs('1w', 'timeout'), /the units are ms, s, m, h and d/)
  t.equal(parseMs(Number.POSITIVE_INFINITY, 'timeout'), 2_147_483_647)
  t.equal(parseCount(0, 'limit', 0), 0)
  t.equal(
    codeOf(() => parseCount(0.5, 'limit', 0)),
    'BAD_REQUEST'
  )
  t.end()
})

void t.test('operation ids', t => {
  const session = new ClientSession(1_234_567, new VirtualTime().env('session'))
  const text = operationIdOf({ session, serial: 42, writes: [{ read: decodeRevision, condition: undefined }] }, 0)
  const parsed = parseOperationId(text)
  t.same([...parsed.session], [...session.id])
  t.equal(parsed.serial, 42)
  for (const wrong of [
    '',
    text.slice(1),
    `${text}x`,
    text.replace('-42', '-0'),
    text.toUpperCase().replace(/\d/g, 'Z')
  ]) {
    t.equal(
      codeOf(() => parseOperationId(wrong)),
      'BAD_REQUEST',
      wrong
    )
  }
  t.not(new ClientSession(1, realEnv()).text, new ClientSession(1, realEnv()).text, 'chance tells two clients apart')
  t.end()
})

t.test('the bytes of a binary key are a copy in a Buffer', t => {
  const key = Buffer.from([255, 1])
  const entry = { key: decodeText(key), value: null, createRevision: 1, modRevision: 1, version: 1, leaseId: 0 }
  const { keyBytes } = withKeyBytes(entry, key, new Namespace(new Uint8Array(0), codecOf('bytes')))
  t.ok(keyBytes instanceof Buffer)
  key.fill(0)
  t.same([...keyBytes!], [255, 1])
  t.end()
})

t.test('a key is shown as text if it is valid UTF-8, otherwise as its bytes', t => {
  t.equal(shownKey(encodeText('a \ufffd')), 'a \ufffd')
  const longest = new Uint8Array(8192).fill(255)
  t.strictSame(shownKey(longest), longest)
  t.end()
})

t.test('binary values are copies that can be changed, and viewed as typed arrays', t => {
  const lengths = [1, 9, 300, 1999, 2000, 2001, 5000, 7, 0]
  const sources = lengths.map((length, at) => new Uint8Array(length).fill(at + 1))
  const copies = sources.map(source => binary.decode(source))
  t.strictSame(copies, sources)
  t.ok(copies.every(({ byteOffset }) => byteOffset % 8 === 0))
  for (const copy of copies) copy.fill(0)
  t.ok(sources.every((source, at) => source.every(byte => byte === at + 1)))
  t.end()
})
