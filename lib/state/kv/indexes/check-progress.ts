// How far the check of an index has come. The client carries it from one part to the next, as an opaque position.
//
//   position   [pass, next key, revision, sums]
import { isBytes, readU32, writeU32 } from '../../../base/bytes.ts'
import { crc32 } from '../../../base/checksum/crc32.ts'
import { refuseInput } from '../../../base/errors/errors.ts'
import { keyBytes, keyText } from '../../../protocol/kv/key-text.ts'
import { pack, unpack } from '../../../protocol/msgpack.ts'
import type { Version } from '../table/version.ts'

const passes = ['records', 'hidden keys', 'suspects'] as const
/** More groups leave fewer suspects for each record that changes during the check. */
const groups = 4_096
const sumBytes = 4

/**
 * The records are divided into groups by their keys. Each group has a sum of checksums, to which the entries that its
 * records need are added, and from which the stored entries are subtracted. A group with the sum 0 has no stale entry.
 */
export class CheckProgress {
  pass: (typeof passes)[number] = 'records'
  /** The next key of the pass. */
  key: string
  /** The revision at which the check has begun. Later entries are left out, because only one pass may see them. */
  readonly #revision: number
  readonly #sums: Uint8Array

  constructor(key: string, revision: number, sums = new Uint8Array(groups * sumBytes)) {
    this.key = key
    this.#revision = revision
    this.#sums = sums
  }

  /** @throws StrettoError BAD_REQUEST */
  static read(position: Uint8Array): CheckProgress {
    const fields = unpack(position)
    const [number, key, revision, sums] = Array.isArray(fields) ? fields : []
    const pass = typeof number === 'number' ? passes[number] : undefined
    const hasSums = isBytes(sums) && sums.length === groups * sumBytes
    if (pass === undefined || !isBytes(key) || typeof revision !== 'number' || !hasSums)
      refuseInput('the position is not that of a check by this release: begin the check again')
    return Object.assign(new CheckProgress(keyText(key), revision, new Uint8Array(sums)), { pass })
  }

  pack(): Uint8Array {
    return pack([passes.indexOf(this.pass), keyBytes(this.key), this.#revision, this.#sums])
  }

  /** Counts an entry that its record needs (1), or that is stored (-1). */
  count(recordKey: string, entry: Version, sign: 1 | -1): void {
    if (entry.modRevision > this.#revision) return
    const at = offsetOfSum(recordKey)
    writeU32(this.#sums, at, (readU32(this.#sums, at) + sign * crc32(keyBytes(entry.key))) >>> 0)
  }

  get hasSuspects(): boolean {
    return this.#sums.some(byte => byte !== 0)
  }

  /** True if the group of the record has a stale entry, or has lost an entry between the first two passes. */
  isSuspect(recordKey: string): boolean {
    return readU32(this.#sums, offsetOfSum(recordKey)) !== 0
  }
}

function offsetOfSum(recordKey: string): number {
  return sumBytes * (crc32(keyBytes(recordKey)) % groups)
}
