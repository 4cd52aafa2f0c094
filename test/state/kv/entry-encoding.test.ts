// The answer to gets has the bytes that the general encoder gives.
import fc from 'fast-check'
import { t } from 'tap'
import { keyBytes } from '../../../lib/protocol/kv/key-text.ts'
import { pack } from '../../../lib/protocol/msgpack.ts'
import { packEntries } from '../../../lib/state/kv/queries/entry-encoding.ts'
import { packVersion, type Version } from '../../../lib/state/kv/table/version.ts'
import { arbitraryVersion } from './arbitrary-version.ts'

function agrees(revision: number, entries: readonly (Version | null)[]): boolean {
  const expected = pack([revision, ...entries.map(entry => entry && packVersion(entry, keyBytes(entry.key)))])
  return Buffer.compare(packEntries(revision, entries, 32), expected) === 0
}

t.test('entries of any size and number are encoded as by `pack`', async t => {
  const keys = fc.constantFrom(1, 32, 33, 255, 256).map(length => '\xff\0k'.repeat(length).slice(0, length))
  const entry = fc.option(arbitraryVersion(keys, fc.constantFrom(0, 1, 255, 256, 65_535, 65_536)))
  fc.assert(fc.property(fc.maxSafeNat(), fc.array(entry), agrees))
  for (const length of [14, 15, 255, 65_534, 65_535])
    t.ok(
      agrees(
        1,
        Array.from({ length }, () => null)
      ),
      `${length} entries`
    )
})
