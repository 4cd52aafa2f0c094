// The msgpack codec of each surrounding: with the native part of msgpackr, without it, and for web pages. All give the
// same bytes, values and errors.
import { deepStrictEqual } from 'node:assert/strict'
import fc from 'fast-check'
import { isNativeAccelerationEnabled } from 'msgpackr'
import t from 'tap'
import { type MsgpackValue, msgpackDepthMax, pack, unpack } from '../../lib/protocol/msgpack.ts'
import * as page from '../../lib/protocol/msgpack-portable.ts'
import { anyCodePoint } from '../helpers/arbitrary-code-point.ts'
import { compileProgram } from '../tools/runner/compile.ts'

type Codec = Pick<typeof page, 'pack' | 'unpack'>
/** `node` has the native part. */
const node: Codec = { pack, unpack }
const asPure = (text: string): string => text.replace("from 'msgpackr'", "from 'msgpackr/index-no-eval'")
const pure = (await import(await compileProgram('lib/protocol/msgpack.ts', asPure))) as Codec
const others = { page, pure }

const edges = [0x1f, 0x20, 0x7f, 0x80, 0xff, 0x100, 0xffff, 0x1_0000, 0xffff_ffff, 0x1_0000_0000, 2 ** 53 - 1]
const number = fc.oneof(
  fc.constantFrom(...edges, ...edges.map(edge => -edge), ...edges.map(edge => -edge - 1), -0, 0.5),
  fc.maxSafeInteger(),
  fc.double({ noNaN: true })
)
/** Also with halves of surrogate pairs, and long enough for each way to decode a text. */
const text = fc
  .tuple(
    fc.constantFrom('', '\ufeff', '\ufeff\ufeff', '\ud800', '\udc00'),
    fc.oneof(fc.string({ unit: anyCodePoint, maxLength: 300 }), fc.string({ maxLength: 300 })),
    fc.constantFrom('', 'x'.repeat(64), '\ufeff', '\ud800')
  )
  .map(parts => parts.join(''))
const bytes = fc.uint8Array({ maxLength: 300 }).map(each => new Uint8Array(each))
const { value } = fc.letrec<{ value: MsgpackValue }>(tie => ({
  value: fc.oneof(
    { maxDepth: 4 },
    number,
    text,
    fc.boolean(),
    fc.constant(null),
    bytes,
    fc.array(tie('value'), { maxLength: 20, size: 'max' })
  )
}))

/** A text of any bytes. Its length has 0, 1, 2 or 4 bytes. */
const textOfBytes = fc
  .tuple(fc.constantFrom([], [0xef, 0xbb, 0xbf]), fc.uint8Array({ maxLength: 200 }), fc.boolean(), fc.nat({ max: 3 }))
  .map(([mark, bytes, isAscii, size]) => {
    const text = Buffer.of(...mark, ...(isAscii ? bytes.map(byte => byte & 0x7f) : bytes))
    const [token, length] = [0xd8 + size, Buffer.alloc(4)]
    length.writeUInt32BE(text.length)
    if (size === 0 && text.length < 0x20) return Buffer.of(0xa0 | text.length, ...text)
    return Buffer.of(Math.max(token, 0xd9), ...length.subarray(4 - 2 ** Math.max(0, size - 1)), ...text)
  })
const numberOfBytes = fc
  .tuple(fc.integer({ min: 0xca, max: 0xd3 }), fc.uint8Array({ minLength: 8, maxLength: 8 }))
  .map(([token, bytes]) => Buffer.of(token, ...bytes.subarray(0, [4, 8, 1, 2, 4, 8, 1, 2, 4, 8][token - 0xca])))

function read(codec: Codec, packed: Uint8Array): { readonly value: unknown } | { readonly refused: string } {
  try {
    return { value: plain(codec.unpack(packed)) }
  } catch (error) {
    return { refused: (error as Error).message }
  }
}

/** Views of any kind as the bytes in them. */
function plain(value: MsgpackValue): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString('hex')
  return Array.isArray(value) ? value.map(each => plain(each as MsgpackValue)) : value
}

t.test('the codec of this process has the native part of msgpackr', async t => {
  t.ok(isNativeAccelerationEnabled)
})

t.test('all codecs encode and decode any value alike', async () => {
  const property = fc.property(value, fc.nat({ max: 255 }), (value, reserve) => {
    const packed = pack(value, reserve).subarray(reserve)
    const decoded = read(node, packed)
    for (const codec of Object.values(others)) {
      deepStrictEqual(Buffer.from(codec.pack(value, reserve).subarray(reserve)), Buffer.from(packed))
      deepStrictEqual(read(codec, packed), decoded)
    }
  })
  fc.assert(property, { numRuns: 1000 })
})

t.test('a text keeps the byte order mark that it begins with', async t => {
  for (const length of [0, 31, 61, 62, 300, 70_000]) {
    const value = ['x'.repeat(200), `\ufeff${'a'.repeat(length)}`]
    for (const codec of [node, page, pure]) t.same(codec.unpack(codec.pack(value)), value)
  }
})

t.test('long strings, byte arrays and lists', async () => {
  for (const length of [255, 256, 65_535, 65_536, 100_000]) {
    for (const value of ['x'.repeat(length), new Uint8Array(length), Array.from({ length }, () => 1)]) {
      const packed = pack(value)
      for (const codec of Object.values(others)) {
        deepStrictEqual(Buffer.from(codec.pack(value)), Buffer.from(packed))
        deepStrictEqual(read(codec, packed), read(node, packed))
      }
    }
  }
})

t.test('all codecs decode arbitrary bytes alike, or refuse them', async t => {
  const token = fc.constantFrom(...Array.from({ length: 256 }, (_, at) => at))
  const some = fc.oneof(
    fc.array(token, { maxLength: 12 }).map(each => Uint8Array.from(each)),
    // The bytes of a value, one of them changed, or some of them missing.
    fc.tuple(value, fc.nat(), token).map(([value, at, byte]) => {
      const packed = pack(value).slice()
      packed[at % packed.length] = byte
      return packed
    }),
    fc.tuple(value, fc.nat()).map(([value, at]) => pack(value).slice(0, at)),
    // Texts that are not valid UTF-8, with a length of any size before them, and numbers of each kind.
    fc
      .array(fc.oneof(textOfBytes, numberOfBytes), { maxLength: 15 })
      .map(parts => Buffer.concat([Buffer.of(0x90 | parts.length), ...parts]))
  )
  const property = fc.property(some, packed => {
    const decoded = read(node, packed)
    for (const codec of Object.values(others)) {
      const other = read(codec, packed)
      if ('refused' in decoded || 'refused' in other) deepStrictEqual('refused' in other, 'refused' in decoded)
      else deepStrictEqual(other, decoded)
    }
  })
  // Maps, which no codec accepts.
  const maps = [0x80, 0xde, 0xdf].map(token => Uint8Array.of(token, 0, 0, 0, 0, 0, 0, 0, 0))
  fc.assert(property, { numRuns: 2000, examples: [...maps, Uint8Array.of(0xdf, 0)].map(map => [map]) })
  let deep: MsgpackValue = [1]
  for (let depth = 1; depth < msgpackDepthMax; depth++) deep = [deep]
  for (const codec of [node, page, pure]) {
    t.same(codec.unpack(pack(deep)), deep)
    t.throws(() => codec.unpack(Uint8Array.of(0x91, ...pack(deep))), { code: 'BAD_REQUEST', message: /too deeply/ })
  }
})
