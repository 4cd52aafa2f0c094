// Small byte arrays that share memory: each has its own part, which starts as zeros.
import fc from 'fast-check'
import { t } from 'tap'
import { allocPooled, copyPooled, pooledBytesMax } from '../../lib/base/bytes.ts'
import { encodeText } from '../../lib/client/values/encoding.ts'

t.test('small byte arrays never overlap', async t => {
  const making = fc.oneof(
    fc.record({ kind: fc.constant('zeros' as const), length: fc.nat(pooledBytesMax + 10) }),
    fc.record({ kind: fc.constant('copy' as const), bytes: fc.uint8Array({ maxLength: 300 }) }),
    fc.record({ kind: fc.constant('text' as const), text: fc.string({ unit: 'grapheme', maxLength: 100 }) })
  )
  const property = fc.property(fc.array(making, { maxLength: 60, size: 'max' }), all => {
    const made = all.map(each => {
      if (each.kind === 'copy') return { bytes: copyPooled(each.bytes), wanted: Buffer.from(each.bytes) }
      if (each.kind === 'text') return { bytes: encodeText(each.text), wanted: Buffer.from(each.text) }
      const bytes = allocPooled(each.length)
      if (bytes.some(byte => byte !== 0)) return null
      bytes.fill((each.length % 255) | 1)
      return { bytes, wanted: Buffer.alloc(each.length, (each.length % 255) | 1) }
    })
    return made.every(each => each !== null && Buffer.compare(each.bytes, each.wanted) === 0)
  })
  t.doesNotThrow(() => fc.assert(property))
})
