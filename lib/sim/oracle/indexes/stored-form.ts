// A second implementation of the frozen form of entries. Limits, quotas, the steps of a drop and observations depend on
// its bytes. The expected results of queries do not.
import { keyBytesMax } from '../../../protocol/kv/fields.ts'
import { latinTextOf } from '../../latin-text.ts'
import { type IndexScan, keptStringBytes, type Scalar, type ScannedRecord } from './scan.ts'

/** What an index stores for one record. Keys begin with their kind, and lack the `keyHeaderBytes` before it. */
export interface StoredForm {
  readonly entries: readonly string[]
  /** The keys of the values that no other record may get. */
  readonly uniqueTerms: readonly string[]
  /** The only key of a record that exceeds the limits; null for other records. */
  readonly oversizedKey: string | null
  readonly quotaBytes: number
}

export const keyHeaderBytes = 8
export const nothingStored: StoredForm = { entries: [], uniqueTerms: [], oversizedKey: null, quotaBytes: 0 }
const entriesMax = 256
const bytesMax = 65_536

export function keyPrefixOf({ definition }: IndexScan, kind: 'e' | 'o' | 'u', namespace: string): string {
  return kind + namespace.slice(definition.namespacePattern[0]!.length)
}

export function storedFormOf(scan: IndexScan, { key, value }: ScannedRecord): StoredForm {
  const namespace = scan.namespaceOf(key)
  if (namespace === null) return nothingStored
  const { fields, isUnique } = scan.definition
  const name = key.slice(namespace.length)
  const [entries, uniqueTerms] = [new Set<string>(), new Set<string>()]
  for (const tuple of scan.tuplesOf(value)) {
    const parts = tuple.map((each, at) => (fields[at]!.isDescending ? inverted(encode(each)) : encode(each)))
    const term = latinTextOf(Buffer.concat(parts))
    entries.add(keyPrefixOf(scan, 'e', namespace) + term + name)
    if (isUnique && !tuple.includes(null)) uniqueTerms.add(keyPrefixOf(scan, 'u', namespace) + term)
  }
  const sizes = Array.from(entries, entry => keyHeaderBytes + entry.length)
  const bytes = sizes.reduce((sum, size) => sum + size, 0)
  if (entries.size > entriesMax || bytes > bytesMax || sizes.some(size => size >= keyBytesMax))
    return { ...nothingStored, oversizedKey: keyPrefixOf(scan, 'o', namespace) + name }
  const quotaBytes = isUnique ? 2 * bytes : bytes
  return { entries: [...entries], uniqueTerms: [...uniqueTerms], oversizedKey: null, quotaBytes }
}

function encode(value: Scalar): Uint8Array {
  if (value === null) return Uint8Array.of(1)
  if (typeof value === 'boolean') return Uint8Array.of(2, Number(value))
  if (typeof value === 'string') {
    const hash = value.slice(keptStringBytes)
    const text = value.slice(0, keptStringBytes).split('\0').join('\0\xff')
    return Buffer.from(`\x04${text}\0${hash === '' ? '\x01' : '\x02'}${hash}`, 'latin1')
  }
  const double = Buffer.alloc(8)
  double.writeDoubleBE(value)
  double[0]! |= 0x80
  return Uint8Array.of(3, ...(value < 0 ? inverted(double) : double))
}

function inverted(bytes: Uint8Array): Uint8Array {
  return bytes.map(byte => ~byte)
}
