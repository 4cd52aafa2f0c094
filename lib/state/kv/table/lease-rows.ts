// The rows of the leases, of the keys attached to them, and their checksum (layout: `row-format.ts`, kinds 5 to 7).
import { readU32, readU64, writeU32, writeU64 } from '../../../base/bytes.ts'
import { ttlMsMax } from '../../../protocol/kv/commands.ts'
import { type LeaseId, leaseIdOfBits } from '../../../protocol/kv/fields.ts'
import { keyText } from '../../../protocol/kv/key-text.ts'
import { unpack } from '../../../protocol/msgpack.ts'
import {
  corruptRow,
  crcBytes,
  isNumbers,
  newRowKey,
  type RowRange,
  rowKeyPrefixBytes,
  rowKind,
  verifyRow,
  withChecksum,
  writePacked
} from '../../../storage/rows/row-format.ts'
import type { LeaseChecksum, LeaseRow } from '../leases/lease-table.ts'

export const allLeases: RowRange = { from: newRowKey(rowKind.lease, 0), to: newRowKey(rowKind.leaseKey, 0) }
export const allLeasedKeys: RowRange = { from: newRowKey(rowKind.leaseKey, 0), to: newRowKey(rowKind.leaseKey + 1, 0) }

export function leaseRowKey(id: LeaseId): Buffer {
  const row = newRowKey(rowKind.lease, 8)
  writeLeaseId(row, rowKeyPrefixBytes, id)
  return row
}

export function writeLease(rowKey: Uint8Array, { ttlMs, deadline, bound }: LeaseRow): Uint8Array {
  return writePacked(rowKey, [ttlMs, deadline, bound ? 1 : 0])
}

/** For a lease whose row is lost: a holder that is still there can renew it, and no entry ends too early. */
export function writeEndlessLease(rowKey: Uint8Array): Uint8Array {
  return writeLease(rowKey, { ttlMs: ttlMsMax, deadline: ttlMsMax, bound: false })
}

/** @throws StrettoError CORRUPT */
export function readLease(rowKey: Uint8Array, row: Uint8Array): LeaseRow & { readonly id: LeaseId } {
  const numbers: unknown = unpack(verifyRow(rowKey, row))
  if (!isNumbers(numbers) || numbers.length !== 3 || rowKey.length !== rowKeyPrefixBytes + 8) throw corruptRow(rowKey)
  const [ttlMs, deadline, bound] = numbers as readonly [number, number, number]
  return { id: readLeaseIdBytes(rowKey, rowKeyPrefixBytes), ttlMs, deadline, bound: bound === 1 }
}

export function leasedKeyRowKey(id: LeaseId, key: string): Buffer {
  const row = newRowKey(rowKind.leaseKey, 8 + key.length)
  writeLeaseId(row, rowKeyPrefixBytes, id)
  row.write(key, rowKeyPrefixBytes + 8, 'latin1')
  return row
}

export function writeLeasedKey(rowKey: Uint8Array): Uint8Array {
  return withChecksum(rowKey, Buffer.alloc(2 + crcBytes))
}

/** @throws StrettoError CORRUPT */
export function readLeasedKey(rowKey: Uint8Array, row: Uint8Array): { readonly id: LeaseId; readonly key: string } {
  verifyRow(rowKey, row)
  if (rowKey.length <= rowKeyPrefixBytes + 8) throw corruptRow(rowKey)
  return { id: readLeaseIdBytes(rowKey, rowKeyPrefixBytes), key: keyText(rowKey.subarray(rowKeyPrefixBytes + 8)) }
}

export const leaseSumKey: Buffer = newRowKey(rowKind.leaseSum, 0)

export function writeLeaseSum({ count, sum }: LeaseChecksum): Uint8Array {
  return writePacked(leaseSumKey, [count, sum])
}

/** @throws StrettoError CORRUPT */
export function readLeaseSum(row: Uint8Array): LeaseChecksum {
  const numbers: unknown = unpack(verifyRow(leaseSumKey, row))
  if (!isNumbers(numbers) || numbers.length !== 2) throw corruptRow(leaseSumKey)
  const [count, sum] = numbers as readonly [number, number]
  return { count, sum }
}

export function readLeaseIdBytes(bytes: Uint8Array, at: number): LeaseId {
  const id = readU64(bytes, at)
  if (id <= Number.MAX_SAFE_INTEGER) return id
  return leaseIdOfBits((BigInt(readU32(bytes, at)) << 32n) | BigInt(readU32(bytes, at + 4)))
}

export function writeLeaseId(bytes: Uint8Array, at: number, id: LeaseId): void {
  if (typeof id === 'number') return writeU64(bytes, at, id)
  const value = BigInt(id)
  writeU32(bytes, at, Number(value >> 32n))
  writeU32(bytes, at + 4, Number(value & 0xffff_ffffn))
}
