// Reads the whole state that the base record names: its files, and every row with its CRC.
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { readU32, readU64, toHex } from '../base/bytes.ts'
import { crc32 } from '../base/checksum/crc32.ts'
import { StrettoError } from '../base/errors/errors.ts'
import { nullIfAbsent } from '../base/process/absent-files.ts'
import { type LogId, logOrigin } from '../raft/types.ts'
import { isStateFile, stateFileFormat } from '../state/application/memory-machine-adapter.ts'
import { applicationMarkName, memoryStateName } from '../state/application/state-file.ts'
import { newerFormatError } from '../state/format-error.ts'
import { hiddenPrefix } from '../state/kv/indexes/hidden-keys.ts'
import { LeaseTable } from '../state/kv/leases/lease-table.ts'
import { readEntryRow } from '../state/kv/table/entry-row.ts'
import { readLease, readLeasedKey, readLeaseSum } from '../state/kv/table/lease-rows.ts'
import { decodeSidecar, newerSidecar, type Sidecar } from '../state/sidecar.ts'
import { isConversionDue } from '../storage/files/compat/convert-state.ts'
import { FlushChain } from '../storage/files/compat/flush-chain.ts'
import { createStateDatabase, toStateError } from '../storage/files/compat/state-database.ts'
import { FileTableDirectory } from '../storage/files/file-table-directory.ts'
import { checkLevelFiles } from '../storage/leveldb/check-files.ts'
import { checkTreeFiles } from '../storage/lsm/check-files.ts'
import { isTreeFile, type TreeManifest } from '../storage/lsm/manifest.ts'
import { RangeCursor } from '../storage/lsm/range-cursor.ts'
import type { TableDirectory } from '../storage/lsm/table-directory.ts'
import { versionOf } from '../storage/lsm/version.ts'
import { entryKeyText, readStateHeader, rowKind, stateHeaderKey, verifyRow } from '../storage/rows/row-format.ts'
import { asDataFault, linkDatabase, linkTree } from './temporary-directory.ts'

/** `other`: written by a machine of the application, which alone can read it. */
type StateKind = 'empty' | 'key-value' | 'embedded' | 'other'

export interface StateCheck {
  readonly name: string
  readonly kind: StateKind
  /** The last record that the state contains; null if it cannot be read. */
  readonly applied: LogId | null
  readonly revision: number
  readonly compactedRevision: number
  readonly sidecar: Sidecar | null
  /** Number of rows of each kind; only for a key-value state. */
  readonly rows: Readonly<Record<string, number>>
  readonly bytes: number
  readonly findings: readonly string[]
  /** All rows can be read. A copy may have replaced what is corrupt. */
  readonly isSound: boolean
  /** Written by a later version, which is no corruption. */
  readonly newer: boolean
}

/** The names of the kinds of rows, as reports print them. */
const kindNames: Readonly<Record<keyof typeof rowKind, string>> = {
  header: 'head',
  entry: 'entries',
  history: 'history',
  effects: 'effects',
  flush: 'generations',
  lease: 'leases',
  leaseKey: 'leaseKeys',
  leaseSum: 'leaseSum',
  requestedCompaction: 'order',
  auth: 'users',
  quotas: 'quotas',
  indexes: 'indexes'
}
const nameOfKind = new Map<number | undefined, string>(
  (Object.keys(kindNames) as (keyof typeof rowKind)[]).map(name => [rowKind[name], kindNames[name]])
)
const kindAt = 2
const pageBytesMax = 1_048_576
/** Corruption of one table can spoil many rows. */
const rowFindingsMax = 8

export async function checkState(directory: string, name: string, scratch: string): Promise<StateCheck> {
  const stateDirectory = join(directory, name)
  const empty = { ...blank, name }
  const names = await nullIfAbsent(readdir(stateDirectory))
  if (names === null) return { ...empty, findings: [`the directory ${name} is missing`], isSound: false }
  if (names.includes(memoryStateName)) return readEmbedded(name, await readFile(join(stateDirectory, memoryStateName)))
  const isMarked = names.includes(applicationMarkName)
  if (isMarked && names.length === 1) return { ...empty, kind: 'embedded' }
  const copy = join(scratch, name)
  if (names.some(isTreeFile) && !(await isConversionDue(stateDirectory))) {
    await linkTree(stateDirectory, copy)
    const check = checkTables(new FileTableDirectory(copy), name)
    return isMarked ? { ...check, kind: 'embedded' } : check
  }
  const files = await checkLevelFiles(stateDirectory)
  if (!files.isLevel) return { ...empty, kind: names.length === 0 ? 'empty' : 'other', applied: emptyOr(names) }
  const findings = files.faults.map(({ text }) => `${name}/${text}`)
  if (files.faults.some(({ kind }) => kind === 'structure')) {
    findings.push('the state cannot be read')
    return { ...empty, kind: 'key-value', bytes: files.bytes, applied: null, findings, isSound: false }
  }
  await linkDatabase(stateDirectory, copy, files)
  return { ...(await readState(copy, name, findings)), bytes: files.bytes }
}

const blank: Omit<StateCheck, 'name'> = {
  kind: 'empty',
  applied: logOrigin,
  revision: 1,
  compactedRevision: 0,
  sidecar: null,
  rows: {},
  bytes: 0,
  findings: [],
  isSound: true,
  newer: false
}

function emptyOr(names: readonly string[]): LogId | null {
  return names.length === 0 ? logOrigin : null
}

/** Checks the state in tables: all bytes, then every row. */
function checkTables(directory: TableDirectory, name: string): StateCheck {
  const { manifest, bytes, faults, harmless } = checkTreeFiles(directory)
  if (manifest === null || faults.length > 0) {
    const findings = faults.map(({ message }) => `${name}: ${message}`)
    const newer = faults.some(({ code }) => code === 'BAD_REQUEST')
    return { ...blank, name, kind: 'key-value', bytes, applied: null, findings, isSound: false, newer }
  }
  const notes = harmless.map(({ message }) => `${name}: ${message}; it can be read from its copy`)
  const check = checkRows(directory, manifest, name)
  return { ...check, findings: [...notes, ...check.findings], bytes }
}

/** Checks every row that belongs to the state; unused blocks may be corrupt. */
export function checkRows(directory: TableDirectory, manifest: TreeManifest, name: string): StateCheck {
  const reading = new StateReader([])
  const version = versionOf(directory, manifest)
  const rows = new RangeCursor(version, { from: null, to: null }, false)
  while (rows.next()) reading.take(rows.key, rows.value)
  version.release()
  return reading.end(name)
}

/** Reads every row of the database of an older release in `copy`. */
async function readState(copy: string, name: string, found: readonly string[]): Promise<StateCheck> {
  const reading = new StateReader(found)
  const level = createStateDatabase(copy)
  try {
    await level.open()
    const rows = level.iterator({ fillCache: false, highWaterMarkBytes: pageBytesMax })
    for await (const [key, row] of rows) reading.take(key, row)
  } catch (error) {
    reading.addFinding(asDataFault(toStateError(error as Error)).message)
  } finally {
    if (level.status !== 'closed') await level.close()
  }
  return reading.end(name)
}

class StateReader {
  readonly #findings: string[]
  readonly #rows: Record<string, number> = {}
  #count = 0
  #corrupt = 0
  #newer = false
  #header: ReturnType<typeof readStateHeader> | null = null
  #headerSeen = false
  readonly #flushChain = new FlushChain()
  readonly #leases = new LeaseTable()
  #leaseSum: LeaseTable['sum'] = { count: 0, sum: 0 }
  #strayLeaseKeys = 0
  #keysWithHiddenPrefix = 0
  #revisionMax = 0
  #indexMax = 0

  constructor(found: readonly string[]) {
    this.#findings = [...found]
  }

  addFinding(finding: string): void {
    this.#findings.push(finding)
  }

  take(key: Uint8Array, row: Uint8Array): void {
    this.#count++
    const kind = key[kindAt]
    const kindName = nameOfKind.get(kind) ?? (kind === undefined ? 'unknown' : `kind${kind}`)
    this.#rows[kindName] = (this.#rows[kindName] ?? 0) + 1
    if (kind === rowKind.header) this.#headerSeen = true
    try {
      if (Buffer.compare(key, stateHeaderKey) === 0) this.#header = readStateHeader(row)
      else if (kind === rowKind.entry && this.#header?.isApplication !== true) this.#takeEntry(key, row)
      else if (kind === rowKind.flush) this.#flushChain.take(key, row)
      else if (kind === rowKind.lease) this.#takeLease(key, row)
      else if (kind === rowKind.leaseKey) this.#takeLeaseKey(key, row)
      else if (kind === rowKind.leaseSum) this.#leaseSum = readLeaseSum(row)
      else verifyRow(key, row, this.#header?.isApplication)
    } catch (error) {
      if (!(error instanceof StrettoError)) throw error
      if (error.code === 'BAD_REQUEST') this.#newer = true
      this.#corrupt++
      const where = error.code === 'CORRUPT' ? ` (key ${toHex(key.subarray(0, 64))})` : ''
      if (this.#corrupt <= rowFindingsMax) this.addFinding(error.message + where)
    }
  }

  #takeEntry(key: Uint8Array, row: Uint8Array): void {
    verifyRow(key, row)
    const version = readEntryRow(entryKeyText(key), row)
    if (version.key >= hiddenPrefix) this.#keysWithHiddenPrefix++
    this.#revisionMax = Math.max(this.#revisionMax, version.modRevision)
    this.#indexMax = Math.max(this.#indexMax, version.index)
  }

  #takeLease(key: Uint8Array, row: Uint8Array): void {
    const { id, ...lease } = readLease(key, row)
    this.#leases.load(id, lease)
  }

  /** The rows of leases come before those of their keys. */
  #takeLeaseKey(rowKey: Uint8Array, row: Uint8Array): void {
    const { id, key } = readLeasedKey(rowKey, row)
    if (!this.#leases.loadKey(id, key)) this.#strayLeaseKeys++
  }

  #findLeaseFaults(): void {
    const { count, sum } = this.#leases.sum
    if (count !== this.#leaseSum.count || sum !== this.#leaseSum.sum || this.#strayLeaseKeys > 0)
      this.addFinding('the leases differ from those of the last flush')
  }

  /** Only the row of the indexes, which follows all entries, shows that the keys with their prefix are no user's. */
  #countIndexKeysApart(): void {
    if (this.#rows[kindNames.indexes] === undefined || this.#keysWithHiddenPrefix === 0) return
    this.#rows[kindNames.entry]! -= this.#keysWithHiddenPrefix
    this.#rows['indexKeys'] = this.#keysWithHiddenPrefix
  }

  end(name: string): StateCheck {
    this.#countIndexKeysApart()
    const header = this.#header
    if (this.#corrupt > rowFindingsMax) this.addFinding(`${this.#corrupt} rows of the state are corrupt in total`)
    if (this.#count > 0 && this.#corrupt === this.#count && !this.#headerSeen) {
      return { ...blank, name, kind: 'other', applied: null }
    }
    if (header === null && this.#count > 0 && !this.#headerSeen) this.addFinding('the state has lost its header row')
    if (header === null) {
      const isSound = this.#findings.length === 0
      const applied = isSound ? logOrigin : null
      const newer = this.#newer
      return { ...blank, name, kind: 'key-value', applied, rows: this.#rows, findings: this.#findings, isSound, newer }
    }
    const isApplication = header.isApplication === true
    const hole = isApplication ? null : this.#flushChain.check(header)
    if (hole !== null) this.addFinding(hole.message)
    if (!isApplication) this.#findLeaseFaults()
    const sidecar = decodeSidecar(header.sidecar)
    const later = newerSidecar(header.sidecar)
    if (later !== null) this.addFinding(later.message)
    else if (
      sidecar === null ||
      sidecar.applied.index !== header.applied.index ||
      sidecar.applied.term !== header.applied.term
    )
      this.addFinding('the sessions do not belong to the state')
    if (this.#revisionMax > header.revision || this.#indexMax > header.applied.index)
      this.addFinding('the state holds entries that are newer than its revision')
    return {
      name,
      kind: isApplication ? 'embedded' : 'key-value',
      applied: header.applied,
      revision: header.revision,
      compactedRevision: header.compacted,
      sidecar,
      rows: this.#rows,
      bytes: 0,
      findings: this.#findings,
      isSound: this.#findings.length === 0,
      newer: this.#newer || later !== null
    }
  }
}

/** The saved state of an embedded machine (layout: docs/reference/file-formats.md, "The state"). */
function readEmbedded(name: string, bytes: Uint8Array): StateCheck {
  const corrupt = (text: string): StateCheck => ({
    ...blank,
    name,
    kind: 'embedded',
    applied: null,
    bytes: bytes.length,
    findings: [text],
    isSound: false
  })
  const value = bytes.subarray(4)
  if (bytes.length < 32 || crc32(value) !== readU32(bytes, 0)) return corrupt('the saved machine is corrupt')
  const later = newerFormatError('the saved machine is', value, stateFileFormat.overlaps)
  if (later !== null) return { ...corrupt(later.message), newer: true }
  const sidecarBytes = readU32(value, 24)
  if (!isStateFile(value) || 28 + sidecarBytes > value.length)
    return corrupt('the file machine does not contain a saved machine')
  const applied = { term: readU32(value, 4), index: readU64(value, 8) }
  const sidecar = decodeSidecar(value.subarray(28, 28 + sidecarBytes))
  if (sidecar === null || sidecar.applied.index !== applied.index)
    return corrupt('the sessions do not belong to the saved machine')
  const revision = readU64(value, 16)
  return { ...blank, name, kind: 'embedded', applied, revision, sidecar, bytes: bytes.length }
}
