// The combination of two CRCs equals the CRC of the joined bytes.
import { crc32 } from 'node:zlib'
import fc from 'fast-check'
import { t } from 'tap'
import { combineCrc32 } from '../../lib/base/crc32-combine.ts'

t.test('equals the CRC that zlib computes, for any start value and length', async () => {
  const pattern = fc.uint8Array({ minLength: 1 })
  const property = fc.property(fc.nat(0xffff_ffff), fc.nat(2_000_000), pattern, (first, length, bytes) => {
    const second = Buffer.alloc(length + 1, bytes)
    return combineCrc32(first, crc32(second), second.length) === crc32(second, first)
  })
  fc.assert(property)
})
