// One version of a key: its metadata, and a reference to its value, which is not copied.
import { assert } from '../../../base/assert.ts'
import type { LeaseId } from '../../../protocol/kv/fields.ts'
import { packEntry } from '../../../protocol/kv/queries.ts'
import type { MsgpackValue } from '../../../protocol/msgpack.ts'
import type { Index } from '../../../raft/types.ts'

/** The length of a deletion. */
const deletedLength = -1

const nowhere = new Uint8Array(0)

/** What one revision did to one key: a put or a deletion. */
export class Version {
  /** The key as latin1 text, one character per byte: text order is byte order. */
  readonly key: string
  /** The buffer that holds the value at offset `at`: a block or a segment of the cache. */
  bytes: Uint8Array
  at: number
  /** Bytes of the value; -1 for a deletion. */
  length: number
  /** 0 for a deletion, as are `version` and `leaseId`. */
  createRevision = 0
  readonly modRevision: number
  /** Number of writes since the key was created, from 1. */
  version = 0
  leaseId: LeaseId = 0
  /** The record that wrote it, and the number of the command in the record. */
  readonly index: Index
  readonly command: number
  /** Number of the memtable that has to flush it; 0 if an earlier flush has written it. */
  memtableNumber = 0
  /**
   * In a memtable: the version that it has replaced, also if an earlier flush has written that one. Only versions that
   * an open scan reads keep their values: the others are in the log.
   */
  older: Version | null = null

  /** A deletion until `setValue` is called. */
  constructor(key: string, revision: number, index: Index, command: number) {
    this.key = key
    this.bytes = nowhere
    this.at = 0
    this.length = deletedLength
    this.modRevision = revision
    this.index = index
    this.command = command
  }

  /** Returns a copy that is not linked to older versions. */
  copy(): Version {
    const copy = new Version(this.key, this.modRevision, this.index, this.command)
    copy.createRevision = this.createRevision
    copy.version = this.version
    copy.leaseId = this.leaseId
    copy.setValue(this.bytes, this.at, this.length)
    return copy
  }

  setValue(bytes: Uint8Array, at: number, length: number): void {
    this.bytes = bytes
    this.at = at
    this.length = length
  }

  get deleted(): boolean {
    return this.length === deletedLength
  }

  get value(): Uint8Array {
    assert(this.holdsValue, 'a value is read only where it was loaded')
    return this.bytes.subarray(this.at, this.at + this.length)
  }

  /** False after `dropValue`. */
  get holdsValue(): boolean {
    return this.at + this.length <= this.bytes.length
  }

  /** Drops the reference to the value where only the metadata is needed. */
  dropValue(): void {
    this.bytes = nowhere
    // Behind the end: an empty value is not there either.
    this.at = 1
  }
}

/** Null for a deletion. */
export function unlessDeleted(version: Version | null): Version | null {
  return version === null || version.deleted ? null : version
}

/** The entry as queries and failed conditions return it; null if the key does not exist. */
export function packVersion(version: Version | null, key: Uint8Array, keysOnly = false): MsgpackValue {
  if (version === null || version.deleted) return null
  const { createRevision, modRevision, leaseId } = version
  const value = keysOnly ? null : version.value
  return packEntry({ key, value, createRevision, modRevision, version: version.version, leaseId })
}
