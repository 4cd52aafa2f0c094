// The reader of pages that decodes many keys at once, compared with the one that gives the bytes of each key.
import fc from 'fast-check'
import { t } from 'tap'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { readTextPage } from '../../../lib/client/read/text-page.ts'
import { toClientEntry } from '../../../lib/client/results.ts'
import { codecOf, Namespace } from '../../../lib/client/values/encoding.ts'
import { packEntry } from '../../../lib/protocol/kv/queries.ts'
import { readPageContent } from '../../../lib/protocol/kv/read-page.ts'
import { pack } from '../../../lib/protocol/msgpack.ts'

const ascii = fc.string({ minLength: 1, maxLength: 300 }).map(text => Buffer.from(text))
/** Parts of characters, also at the end of a key whose successor continues them, and a byte order mark. */
const parts = fc.array(fc.constantFrom(0x61, 0xef, 0xbb, 0xbf, 0xe2, 0x82, 0xac, 0xff, 0xf0, 0x9f), { maxLength: 6 })
const key = fc.oneof({ weight: 4, arbitrary: ascii }, parts.map(Buffer.from), fc.uint8Array({ maxLength: 9 }))
const value = new Uint8Array(3)

function pageOf(keys: readonly Uint8Array[]): Uint8Array {
  return pack([
    7,
    ...keys.map(key => packEntry({ key, value, createRevision: 1, modRevision: 2, version: 3, leaseId: 4 }))
  ])
}

t.test('both readers give the same entries for keys of any bytes', async t => {
  for (const prefix of ['', 'a/', 'é']) {
    const namespace = new Namespace(Buffer.from(prefix), codecOf('bytes'))
    fc.assert(
      fc.property(fc.array(key, { maxLength: 30, size: 'max' }), keys => {
        const page = pageOf(keys.map(key => Buffer.concat([namespace.prefix, key])))
        const [found, expected] = [readTextPage(page), readPageContent(page)]
        t.equal(found.revision, expected.revision)
        t.same(
          found.entries.map(entry => toClientEntry(entry, namespace)),
          expected.entries.map(entry => toClientEntry(entry, namespace))
        )
      })
    )
  }
})

t.test('a key outside of the namespace and a malformed page are refused', async t => {
  const page = pageOf([Buffer.from('b/key')])
  const [entry] = readTextPage(page).entries
  t.throws(() => toClientEntry(entry!, new Namespace(Buffer.from('a/'), codecOf('bytes'))), {
    cause: { message: 'its key lies outside of this namespace' }
  })
  for (let length = 0; length < page.length; length++) t.throws(() => readTextPage(page.slice(0, length)), StrettoError)
  t.throws(() => readTextPage(pageOf([new Uint8Array(10_000)])), StrettoError)
})
