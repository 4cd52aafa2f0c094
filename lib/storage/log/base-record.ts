// The base record of a log: where it begins, the state directory that contains all earlier records, and the cluster id.
//
//    0  u32  CRC-32 of bytes 4 to the end
//    4  u16  format, 1 to 3     (every later format keeps CRC and format at these offsets)
//    6  u64  index
//   14  u32  term
//   18  u32  chain value at the index
//   22  u32  machine version
//   26  u32  number of the state directory
//   30  16 B cluster id
//   46       membership at the index
//
// All formats are the same but for their number. 2 says that the state is in tables, which programs that know only
// format 1 cannot read: they refuse the log. 3 says that the log is that of a defined machine, which `recover` must
// know even if the metadata and the state are lost.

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
import type { MachineMark } from '../../base/machine-mark.ts'
import { readMembership, writeMembership } from '../../protocol/membership.ts'
import type { LogStart, Membership } from '../../raft/types.ts'
import { OpenError } from './errors.ts'

export const definedMachineFormat = 3
const at = {
  crc: 0,
  format: 4,
  index: 6,
  term: 14,
  chain: 18,
  version: 22,
  state: 26,
  cluster: 30,
  membership: 46
} as const

export interface BaseRecord {
  readonly base: LogStart
  /** 32 hexadecimal digits. */
  readonly clusterId: string
  readonly format: number
}

/** Returns the format for the log of this machine. `usual` is the one that any other machine would need. */
export function baseFormatOf({ isDefinedMachine }: MachineMark, usual: number): number {
  return isDefinedMachine === true ? definedMachineFormat : usual
}

export function writeBase({ base, clusterId, format }: BaseRecord): Uint8Array {
  const header = new Uint8Array(at.membership)
  writeU16(header, at.format, format)
  writeU64(header, at.index, base.index)
  writeU32(header, at.term, base.term)
  writeU32(header, at.chain, base.chain)
  writeU32(header, at.version, base.machineVersion)
  writeU32(header, at.state, base.state)
  header.set(fromHex(clusterId)!, at.cluster)
  const bytes = concatBytes([header, writeMembership(base.membership)])
  writeU32(bytes, at.crc, crc32(bytes.subarray(at.format)))
  return bytes
}

/** Returns an OpenError `corrupt` or `newer-format` if the bytes are not a base record of this version. */
export function readBase(bytes: Uint8Array): BaseRecord | OpenError {
  if (bytes.length < at.membership || crc32(bytes.subarray(at.format)) !== readU32(bytes, at.crc)) {
    return new OpenError('corrupt', 'the base record of the log is corrupt')
  }
  const format = readU16(bytes, at.format)
  if (format > definedMachineFormat) {
    return new OpenError('newer-format', 'the log was written by a newer version of stretto')
  }
  const membership = membershipIn(bytes.subarray(at.membership))
  if (membership === null) return new OpenError('corrupt', 'the base record of the log names no membership')
  const base = {
    index: readU64(bytes, at.index),
    term: readU32(bytes, at.term),
    chain: readU32(bytes, at.chain),
    machineVersion: readU32(bytes, at.version),
    state: readU32(bytes, at.state),
    membership
  }
  return { base, clusterId: toHex(bytes.subarray(at.cluster, at.membership)), format }
}

function membershipIn(bytes: Uint8Array): Membership | null {
  try {
    return readMembership(bytes)
  } catch {
    return null
  }
}

const stateName = /^state-[1-9][0-9]*$/

export function stateDirectoryName(number: number): string {
  return `state-${number}`
}

export function isStateDirectoryName(name: string): boolean {
  return stateName.test(name)
}
