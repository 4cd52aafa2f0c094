// Generates versions whose numbers lie at the boundaries of their encodings.
import fc from 'fast-check'
import { Version } from '../../../lib/state/kv/table/version.ts'

const count = fc.constantFrom(
  ...[0, 7, 8, 16, 31, 32].flatMap(bits => [2 ** bits - 1, 2 ** bits]),
  Number.MAX_SAFE_INTEGER
)
const leaseId = fc.oneof(count, fc.constantFrom('9007199254740993', '18446744073709551615'))
const metadata = fc.record({ createRevision: count, version: count, leaseId })

/** A length of -1 gives a deletion. */
export function arbitraryVersion(keys: fc.Arbitrary<string>, lengths: fc.Arbitrary<number>): fc.Arbitrary<Version> {
  return fc
    .tuple(keys, lengths, count, count, fc.nat(0xffff), metadata)
    .map(([key, length, revision, index, command, rest]) => {
      const version = new Version(key, revision, index, command)
      if (length < 0) return version
      version.setValue(Buffer.alloc(length + 6, `${command}${key}`), 3, length)
      return Object.assign(version, rest)
    })
}
