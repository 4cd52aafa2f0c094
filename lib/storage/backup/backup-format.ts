// File format of a backup, version 1: a header, the snapshot of the state machine, and a checksum.
//
//    0  8 B  the text STRETTOB
//    8  u16  format, 1          (text, format, length and CRC keep their positions in every later format)
//   10  u16  zero
//   12  u32  length of the header, to the end of the membership
//   16  u32  CRC-32 of the header from byte 20 on
//   20  u64  when it was made, milliseconds since 1970
//   28  u64  index and
//   36  u32  term of the last record contained
//   40  u32  machine version
//   44  u64  length of the snapshot and
//   52  u32  CRC-32 of it
//   56  16 B cluster id
//   72       membership, as in its record
//
// Then the snapshot, and a u32 CRC-32 of all bytes before. Format 2 is such a file, encrypted (`encryption.ts`).

import {
  concatBytes,
  fromHex,
  readU16,
  readU32,
  readU64,
  toHex,
  writeU16,
  writeU32,
  writeU64
} from '../../base/bytes.ts'
import { crc32 } from '../../base/checksum/crc32.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import { readMembership, writeMembership } from '../../protocol/membership.ts'
import type { LogId, Membership } from '../../raft/types.ts'

const format = 1
export const encryptedFormat = 2
const magic = 'STRETTOB'
const headerOffset = {
  format: 8,
  length: 12,
  crc: 16,
  made: 20,
  index: 28,
  term: 36,
  version: 40,
  size: 44,
  hash: 52,
  cluster: 56,
  membership: 72
} as const
/** Bytes that contain the length of the header. */
export const backupPrefixBytes: number = headerOffset.made
export const backupTrailerBytes = 4
const headerBytesMax = 1_048_576

export interface BackupHeader {
  /** 32 hexadecimal digits. */
  readonly clusterId: string
  readonly last: LogId
  readonly membership: Membership
  readonly machineVersion: number
  /** Size of the snapshot in bytes. */
  readonly size: number
  /** CRC-32 of the snapshot. */
  readonly hash: number
  /** Wall clock, milliseconds since 1970. Only for information. */
  readonly madeAt: number
}

export function writeBackupHeader(header: BackupHeader): Uint8Array {
  const fields = new Uint8Array(headerOffset.membership)
  writeU64(fields, headerOffset.made, header.madeAt)
  writeU64(fields, headerOffset.index, header.last.index)
  writeU32(fields, headerOffset.term, header.last.term)
  writeU32(fields, headerOffset.version, header.machineVersion)
  writeU64(fields, headerOffset.size, header.size)
  writeU32(fields, headerOffset.hash, header.hash)
  fields.set(fromHex(header.clusterId)!, headerOffset.cluster)
  const bytes = concatBytes([fields, writeMembership(header.membership)])
  writeBackupPrefix(bytes, format, crc32(bytes.subarray(headerOffset.made)))
  return bytes
}

/** Fills in the fields that the headers of all formats have. */
export function writeBackupPrefix(header: Uint8Array, version: number, crc: number): void {
  for (let offset = 0; offset < magic.length; offset++) header[offset] = magic.charCodeAt(offset)
  writeU16(header, headerOffset.format, version)
  writeU32(header, headerOffset.length, header.length)
  writeU32(header, headerOffset.crc, crc)
}

/** Null unless the bytes begin like a backup. */
export function formatOfBackup(bytes: Uint8Array): number | null {
  const isBackup =
    bytes.length >= headerOffset.made && String.fromCharCode(...bytes.subarray(0, magic.length)) === magic
  return isBackup ? readU16(bytes, headerOffset.format) : null
}

/** The first bytes of compressed files, and the programs that read them. */
const unpackers = [
  ['\x1f\x8b', 'gunzip'],
  ['\x28\xb5\x2f\xfd', 'unzstd'],
  ['\xfd7zXZ', 'unxz'],
  ['BZh', 'bunzip2'],
  ['\x04\x22\x4d\x18', 'unlz4'],
  ['PK\x03\x04', 'unzip']
] as const

/**
 * Returns the length of the header. `bytes`: its first `backupPrefixBytes` bytes.
 * @throws StrettoError CORRUPT if it is not a backup, BAD_REQUEST if it is encrypted or of a newer release
 */
export function backupHeaderLength(bytes: Uint8Array): number {
  const version = formatOfBackup(bytes)
  if (version === null) {
    const begin = String.fromCharCode(...bytes.subarray(0, magic.length))
    const unpacker = unpackers.find(([signature]) => begin.startsWith(signature))?.[1]
    const remedy = unpacker === undefined ? '' : `, but a compressed file: unpack it with ${unpacker}`
    throw new StrettoError('CORRUPT', `this file is not a stretto backup${remedy}`)
  }
  if (version === encryptedFormat)
    throw new StrettoError(
      'BAD_REQUEST',
      "the backup is encrypted: check it with 'stretto snapshot verify' and its key"
    )
  if (version !== format) {
    throw new StrettoError('BAD_REQUEST', 'the backup was written by a newer version of stretto: use that version')
  }
  const length = readU32(bytes, headerOffset.length)
  if (length <= headerOffset.membership || length > headerBytesMax) throw corrupt()
  return length
}

/** @throws StrettoError CORRUPT */
export function readBackupHeader(bytes: Uint8Array): BackupHeader {
  if (crc32(bytes.subarray(headerOffset.made)) !== readU32(bytes, headerOffset.crc)) throw corrupt()
  let membership: Membership
  try {
    membership = readMembership(bytes.subarray(headerOffset.membership))
  } catch {
    throw corrupt()
  }
  return {
    clusterId: toHex(bytes.subarray(headerOffset.cluster, headerOffset.membership)),
    last: { index: readU64(bytes, headerOffset.index), term: readU32(bytes, headerOffset.term) },
    membership,
    machineVersion: readU32(bytes, headerOffset.version),
    size: readU64(bytes, headerOffset.size),
    hash: readU32(bytes, headerOffset.hash),
    madeAt: readU64(bytes, headerOffset.made)
  }
}

function corrupt(): StrettoError {
  return new StrettoError('CORRUPT', 'the header of the backup is corrupt')
}
