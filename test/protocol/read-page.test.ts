// The fast decoder for the page of a scan, compared with the general one.
import fc from 'fast-check'
import { t } from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { packEntry, readEntry, type StoredEntry } from '../../lib/protocol/kv/queries.ts'
import { readPageContent } from '../../lib/protocol/kv/read-page.ts'
import { type MsgpackValue, pack, unpack } from '../../lib/protocol/msgpack.ts'

const count = fc.oneof(fc.nat(300), fc.nat(70_000), fc.maxSafeNat())
const bytes = fc.oneof(fc.uint8Array({ maxLength: 40 }), fc.uint8Array({ minLength: 250, maxLength: 300 }))
const entry: fc.Arbitrary<StoredEntry> = fc.record({
  key: bytes,
  value: fc.option(bytes),
  createRevision: count,
  modRevision: count,
  version: count,
  leaseId: fc.oneof(count, fc.constantFrom('9007199254740993', '18446744073709551615'))
})

void t.test('a page gives the entries that were packed', async t => {
  fc.assert(
    fc.property(count, fc.array(entry, { maxLength: 20, size: 'max' }), (revision, entries) => {
      const page = pack([revision, ...entries.map(packEntry)])
      const [, ...packed] = unpack(page) as readonly MsgpackValue[]
      const found = readPageContent(page)
      t.equal(found.revision, revision)
      t.same(found.entries, packed.map(readEntry))
      t.same(found.entries.map(plain), entries.map(plain))
    })
  )
})

void t.test('malformed pages are refused', async t => {
  const page = pack([
    5,
    packEntry({ key: Uint8Array.of(1), value: null, createRevision: 1, modRevision: 1, version: 1, leaseId: 0 })
  ])
  for (let length = 0; length < page.length; length++)
    t.throws(() => readPageContent(page.slice(0, length)), StrettoError)
  t.throws(() => readPageContent(Buffer.concat([page, Uint8Array.of(0)])), StrettoError)
  for (const value of [
    null,
    5,
    [],
    ['a'],
    [1, 2],
    [1, [1]],
    [1, [null, null, 1, 1, 1, 0]],
    [1, [Uint8Array.of(1), 'v', 1, 1, 1, 0]]
  ]) {
    t.throws(() => readPageContent(pack(value)), StrettoError)
  }
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 60 }), page => {
      try {
        readPageContent(page)
      } catch (error) {
        t.type(error, StrettoError)
      }
    })
  )
})

function plain({ key, value, ...rest }: StoredEntry) {
  return { ...rest, key: [...key], value: value === null ? null : [...value] }
}
