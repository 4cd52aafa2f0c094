// All ways to compute a CRC-32 agree with zlib.
import { createRequire } from 'node:module'
import { crc32 } from 'node:zlib'
import fc from 'fast-check'
import { t } from 'tap'
import { crc32 as ownCrc32 } from '../../lib/base/checksum/crc32.ts'
import { combineCrc32 } from '../../lib/base/checksum/crc32-combine.ts'

t.test('the combination of two CRCs is the CRC of the joined bytes, for any start value and length', async () => {
  const pattern = fc.uint8Array({ minLength: 1 })
  const property = fc.property(fc.nat(0xffff_ffff), fc.nat(2_000_000), pattern, (first, length, bytes) => {
    const second = Buffer.alloc(length + 1, bytes)
    return combineCrc32(first, crc32(second), second.length) === crc32(second, first)
  })
  fc.assert(property)
})

t.test('a few bytes have the CRC of zlib', async () => {
  const bytes = fc.uint8Array({ minLength: 1, maxLength: 40, size: 'max' })
  fc.assert(fc.property(bytes, fc.nat(0xffff_ffff), (few, before) => ownCrc32(few, before) === crc32(few, before)))
})

// An earlier file may have loaded the addon into this process. `checksum-addon.test.ts` checks that a start does not.
t.test('the addon is loaded after enough work, and changes no result', async t => {
  const isLoaded = (): boolean => Object.keys(createRequire(import.meta.url).cache).some(path => /node-rs/.test(path))
  const pattern = fc.uint8Array({ minLength: 1 })
  const property = fc.property(
    fc.nat(0xffff_ffff),
    fc.nat(70),
    fc.nat(100_000),
    pattern,
    (before, at, length, bytes) => {
      const view = new Uint8Array(Buffer.alloc(at + length + 3, bytes)).subarray(at, at + length)
      const text = Buffer.from(view).toString('latin1')
      return ownCrc32(view, before) === crc32(view, before) && ownCrc32(text) === crc32(text)
    }
  )
  fc.assert(property)
  const large = Buffer.alloc(40_000_000, 'stretto')
  t.equal(ownCrc32(large), crc32(large))
  t.ok(isLoaded())
  fc.assert(property)
})
