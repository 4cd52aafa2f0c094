// The versions of the tree, which say which tables hold the rows of each part of the key space.
//
// A version never changes. A write or a merge creates a new one, and readers keep the one that they began with.
//
// Newer rows are in runs, which are tables over the whole key space. Older rows are in base tables, one for each
// partition. A merge folds the runs into the base table of one partition and marks them as read there. A run stays on
// disk until all partitions have read it.
import type { Done } from '../../base/env.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import type { BlockCache } from './block-cache.ts'
import { hashKey } from './bloom-filter.ts'
import { type JobResult, type PartitionShare, runToEnd } from './jobs.ts'
import {
  isTreeFile,
  loadManifest,
  manifestName,
  type PartitionRecord,
  type RunRecord,
  type TreeManifest,
  writeManifest
} from './manifest.ts'
import { compareSlices } from './row.ts'
import { type CorruptRange, overlaps } from './section.ts'
import { SortedTable } from './table.ts'
import type { TableDirectory } from './table-directory.ts'
import { tableName } from './table-format.ts'
import type { WrittenTable } from './table-writer.ts'

export interface Run {
  readonly table: SortedTable
  readonly bytes: number
}

export interface TreePartition {
  readonly from: Buffer
  readonly base: SortedTable | null
  readonly baseBytes: number
  readonly baseRows: number
  /** How many runs, from the newest on, are newer than the base. */
  readonly runs: number
  readonly newerBytes: number
  readonly newerDeletions: number
  /** Rows that cannot be read, as a merge or a check has found: merges leave the partition alone. Null for none. */
  readonly corruption: PartitionCorruption | null
}

interface PartitionCorruption {
  /** A corrupt table: it and older runs are not merged. A merge that meets a newer corrupt one notes that instead. */
  readonly table: number
  readonly error: StrettoError
}

/** Bring the runs of partitions `from` up to but not including `to` into their base tables. */
export interface PartitionMerge {
  readonly kind: 'partitions'
  readonly from: number
  readonly to: number
}

/** Merge the newest runs into one. */
interface RunMerge {
  readonly kind: 'runs'
  readonly count: number
}

export type MergePlan = PartitionMerge | RunMerge

/** The runs and partitions of the tree at one moment. */
export class TreeVersion {
  /** Newest first. */
  readonly runs: readonly Run[]
  readonly partitions: readonly TreePartition[]
  #users = 1

  /** Retains its tables. */
  constructor(runs: readonly Run[], partitions: readonly TreePartition[]) {
    this.runs = runs
    this.partitions = partitions
    for (const table of this.#tables()) table.retain()
  }

  /** Size of all tables. */
  get bytes(): number {
    let bytes = 0
    for (const run of this.runs) bytes += run.bytes
    for (const partition of this.partitions) bytes += partition.baseBytes
    return bytes
  }

  /** Roughly the size of the rows in [from, to). Runs often repeat the same keys, so only the largest counts. */
  estimateBytes(from: Buffer, to: Buffer): number {
    const [first, last] = [this.partitionOf(from), this.partitionOf(to)]
    let bytes = 0
    for (let at = first; at <= last; at++) {
      const { base, baseBytes } = this.partitions[at]!
      bytes += at > first && at < last ? baseBytes : (base?.bytesBetween(from, to) ?? 0)
    }
    return Math.max(bytes, ...this.runs.map(({ table }) => table.bytesBetween(from, to)))
  }

  /** The size of each table, by its number. */
  get tableSizes(): ReadonlyMap<number, number> {
    const sizes = new Map<number, number>()
    for (const { table, bytes } of this.runs) sizes.set(table.number, bytes)
    for (const { base, baseBytes } of this.partitions) if (base !== null) sizes.set(base.number, baseBytes)
    return sizes
  }

  /** Why some rows cannot be read, as far as that is known; null if all can be. */
  get unreadable(): StrettoError | null {
    return this.partitions.find(({ corruption }) => corruption !== null)?.corruption?.error ?? null
  }

  /** Corruption in one of the tables that a copy has made good; null for none. */
  get copied(): StrettoError | null {
    for (const { corruption } of this.#tables()) if (corruption !== null) return corruption
    return null
  }

  retain(): this {
    this.#users++
    return this
  }

  /** Returns the tables that no version uses any more. */
  release(): readonly number[] {
    this.#users--
    if (this.#users > 0) return []
    return [...this.#tables()].filter(table => table.release()).map(({ number }) => number)
  }

  /** The value of the key, copied. With `cache` the blocks that are read for it are kept there. */
  get(key: Buffer, cache: BlockCache | null = null): Buffer | undefined {
    const partition = this.partitions[this.partitionOf(key)]!
    const hash = hashKey(key, 0, key.length)
    for (let run = 0; run < partition.runs; run++) {
      const value = this.runs[run]!.table.get(key, hash, cache)
      if (value !== undefined) return value ?? undefined
    }
    return partition.base?.get(key, hash, cache) ?? undefined
  }

  /** Number of the partition that the key belongs to. */
  partitionOf(key: Buffer): number {
    let low = 1
    let high = this.partitions.length
    while (low < high) {
      const middle = (low + high) >>> 1
      const { from } = this.partitions[middle]!
      if (compareSlices(from, 0, from.length, key, 0, key.length) <= 0) low = middle + 1
      else high = middle
    }
    return low - 1
  }

  /** The tables that hold the rows of a partition, newest first. */
  tablesOf({ runs, base }: TreePartition): readonly SortedTable[] {
    const tables = this.runs.slice(0, runs).map(({ table }) => table)
    if (base !== null) tables.push(base)
    return tables
  }

  *#tables(): Generator<SortedTable, void> {
    for (const { table } of this.runs) yield table
    for (const { base } of this.partitions) if (base !== null) yield base
  }
}

export function versionOf(directory: TableDirectory, manifest: TreeManifest): TreeVersion {
  const runs = manifest.runs.map(({ table, bytes }) => ({ table: new SortedTable(directory, table), bytes }))
  const partitions = manifest.partitions.map(({ from, base, ...rest }) => {
    return {
      ...rest,
      from: Buffer.from(from, 'hex'),
      base: base === 0 ? null : new SortedTable(directory, base),
      corruption: null
    }
  })
  return new TreeVersion(runs, partitions)
}

function manifestOf({ runs, partitions }: TreeVersion, next: number): TreeManifest {
  return {
    next,
    runs: runs.map(({ table, bytes }): RunRecord => ({ table: table.number, bytes })),
    partitions: partitions.map((partition): PartitionRecord => {
      const { from, base, baseBytes, baseRows, runs, newerBytes, newerDeletions } = partition
      const identity = { from: from.toString('hex'), base: base?.number ?? 0 }
      return { baseBytes, baseRows, runs, newerBytes, newerDeletions, ...identity }
    })
  }
}

/** The version with a new run on top. */
export function withRun(directory: TableDirectory, version: TreeVersion, { tables, shares }: JobResult): TreeVersion {
  const partitions = version.partitions.map((partition, number) => addShare(partition, shares[number]!))
  return new TreeVersion([...tables.map(written => runOf(directory, written)), ...version.runs], partitions)
}

function addShare(partition: TreePartition, { bytes, deletions }: PartitionShare): TreePartition {
  // A partition without newer rows need not look into a run that has none for it either.
  if (partition.runs === 0 && bytes === 0) return partition
  return {
    ...partition,
    runs: partition.runs + 1,
    newerBytes: partition.newerBytes + bytes,
    newerDeletions: partition.newerDeletions + deletions
  }
}

/** The version after a merge. */
export function withMerge(
  directory: TableDirectory,
  version: TreeVersion,
  plan: MergePlan,
  { tables }: JobResult
): TreeVersion {
  return plan.kind === 'runs'
    ? withMergedRuns(directory, version, plan.count, tables)
    : withMergedPartitions(directory, version, plan, tables)
}

function withMergedRuns(
  directory: TableDirectory,
  version: TreeVersion,
  count: number,
  tables: readonly WrittenTable[]
): TreeVersion {
  const merged = tables.map(written => runOf(directory, written))
  const partitions = version.partitions.map(partition => {
    const { runs } = partition
    return runs === 0 ? partition : { ...partition, runs: Math.max(0, runs - count) + merged.length }
  })
  return withoutUnusedRuns([...merged, ...version.runs.slice(count)], partitions)
}

function withMergedPartitions(
  directory: TableDirectory,
  { runs, partitions }: TreeVersion,
  { from, to }: { readonly from: number; readonly to: number },
  tables: readonly WrittenTable[]
): TreeVersion {
  const start = partitions[from]!.from
  const merged = tables.map((written, at) =>
    basePartition(directory, at === 0 ? start : copy(written.firstKey), written)
  )
  const before = partitions.slice(0, from)
  // Nothing is left here: the partition before also covers this part, unless it has newer rows of its own.
  if (merged.length === 0 && before.at(-1)?.runs !== 0) merged.push(emptyPartition(start))
  return withoutUnusedRuns(runs, [...before, ...merged, ...partitions.slice(to)])
}

/** Leaves out the runs that have been merged into the base tables of all partitions. */
function withoutUnusedRuns(runs: readonly Run[], partitions: readonly TreePartition[]): TreeVersion {
  let used = 0
  for (const partition of partitions) used = Math.max(used, partition.runs)
  return new TreeVersion(runs.slice(0, used), partitions)
}

function runOf(directory: TableDirectory, { number, bytes }: WrittenTable): Run {
  return { table: new SortedTable(directory, number), bytes }
}

function basePartition(directory: TableDirectory, from: Buffer, { number, bytes, rows }: WrittenTable): TreePartition {
  return { ...emptyPartition(from), base: new SortedTable(directory, number), baseBytes: bytes, baseRows: rows }
}

function emptyPartition(from: Buffer): TreePartition {
  return { from, base: null, baseBytes: 0, baseRows: 0, runs: 0, newerBytes: 0, newerDeletions: 0, corruption: null }
}

function copy(key: Uint8Array): Buffer {
  return Buffer.from(key)
}

/** The version that readers see, how the next one takes its place, and the tables that no version uses any more. */
export class VersionSet {
  readonly #directory: TableDirectory
  #current: TreeVersion
  /** The version whose manifest is being saved. */
  #installing: TreeVersion | null = null
  #nextTable: number
  /** The size of each table that is no longer in the current version, but that a reader still needs. */
  readonly #replaced = new Map<number, number>()
  /** Tables that no version uses any more. */
  #unused: number[] = []
  /** Tables of versions whose manifest could not be saved: it may be on disk all the same, until the next one is. */
  #doubtful: number[] = []
  #closed = false

  /**
   * Loads the version in the directory, or begins an empty one, and removes the files that it does not use.
   * @throws StrettoError CORRUPT; BAD_REQUEST if a newer release has written it
   */
  constructor(directory: TableDirectory) {
    this.#directory = directory
    const names = directory.names()
    const manifest = loadManifest(directory)
    const used = new Set<string>([manifestName])
    for (const { table } of manifest.runs) used.add(tableName(table))
    for (const { base } of manifest.partitions) used.add(tableName(base))
    // A killed process may leave a manifest that is not durable. Sync it, because readers rely on it from now on, and
    // the files that only its predecessor lists are removed.
    if (names.includes(manifestName)) directory.sync()
    // Once there are tables, a missing manifest is corruption.
    else runToEnd(directory, { kind: 'save', manifest: writeManifest(manifest) })
    // A crash leaves files that no manifest lists.
    for (const name of names) if (isTreeFile(name) && !used.has(name)) directory.remove(name)
    this.#current = versionOf(directory, manifest)
    this.#nextTable = manifest.next
  }

  get current(): TreeVersion {
    return this.#current
  }

  get nextTable(): number {
    return this.#nextTable
  }

  /** Size of the tables that are kept only for readers of earlier versions. */
  get replacedBytes(): number {
    let sum = 0
    for (const bytes of this.#replaced.values()) sum += bytes
    return sum
  }

  /** The tables that are not in the current version, and whose removal has not begun. */
  get obsoleteTables(): ReadonlySet<number> {
    return new Set([...this.#replaced.keys(), ...this.#unused, ...this.#doubtful])
  }

  /** Removes the files that a failed removal or a failed job has left, and returns the first error. No job may run. */
  removeLeftovers(): Error | null {
    const known = new Set([
      manifestName,
      ...[...this.#current.tableSizes.keys(), ...this.obsoleteTables].map(tableName)
    ])
    return this.#removeFiles(name => isTreeFile(name) && !known.has(name))
  }

  get hasUnused(): boolean {
    return this.#unused.length > 0
  }

  /** Returns the tables that can be removed. */
  takeUnused(): readonly number[] {
    return this.#unused.splice(0)
  }

  /** Ends one use of a version. */
  release(version: TreeVersion): void {
    const unused = version.release().filter(table => this.#replaced.delete(table))
    if (!this.#closed) this.#unused.push(...unused)
    else if (unused.length > 0) {
      const names = new Set(unused.map(tableName))
      this.#removeFiles(name => names.has(name))
    }
  }

  /**
   * Removes the files that neither the manifest nor a reader needs, also those of an abandoned job; the tables of a
   * reader follow when it ends. The next opening would remove them too, but on a full disk it waits for their space.
   */
  close(): void {
    const versions = this.#installing === null ? [this.#current] : [this.#current, this.#installing]
    const tables = [...versions.flatMap(version => [...version.tableSizes.keys()]), ...this.#doubtful]
    const needed = new Set([manifestName, ...[...tables, ...this.#replaced.keys()].map(tableName)])
    this.#removeFiles(name => isTreeFile(name) && !needed.has(name))
    this.#closed = true
    for (const version of versions) this.release(version)
  }

  /** Saves the manifest of a version that has `tables` new tables, then makes the version visible to readers. */
  install(version: TreeVersion, tables: number, save: (manifest: Uint8Array, saved: Done) => void, done: Done): void {
    const next = this.#nextTable + tables
    this.#installing = version
    save(writeManifest(manifestOf(version, next)), error => {
      this.#installing = null
      this.#nextTable = next
      if (error !== null) {
        this.#doubtful.push(...version.release())
        return done(error)
      }
      this.#replaceCurrent(version)
      this.#unused.push(...this.#doubtful.splice(0))
      done(null)
    })
  }

  /** Notes which partitions have corrupt rows. `checked`: the one that was read completely; absent: none was. */
  markCorruption(ranges: readonly CorruptRange[], checked = -1): void {
    const { runs, partitions } = this.#current
    if (ranges.length === 0 && (partitions[checked]?.corruption ?? null) === null) return
    const marked = partitions.map((partition, at) => {
      const range = ranges.find(each => overlaps(each, partition.from, partitions[at + 1]?.from ?? null))
      if (range === undefined) return at === checked ? { ...partition, corruption: null } : partition
      return { ...partition, corruption: { table: range.table, error: new StrettoError('CORRUPT', range.message) } }
    })
    this.#replaceCurrent(new TreeVersion(runs, marked))
  }

  #replaceCurrent(version: TreeVersion): void {
    const before = this.#current
    this.#current = version
    const { tableSizes } = version
    for (const [table, bytes] of before.tableSizes) if (!tableSizes.has(table)) this.#replaced.set(table, bytes)
    this.release(before)
  }

  /** Looks for the files first: the directory may be in use by the next tree, which has removed them. */
  #removeFiles(isUnused: (name: string) => boolean): Error | null {
    try {
      for (const name of this.#directory.names()) if (isUnused(name)) this.#directory.remove(name)
      return null
    } catch (error) {
      // What is left is removed when the tree is opened again.
      return error as Error
    }
  }
}
