// Chooses the next merge and what it reads, so that few tables are read for a key, little of the disk holds replaced
// rows, and no merge needs much room.
//
// A tree of large rows merges later than one of small rows. A merge costs by the byte, whereas its benefit is that a
// read searches fewer tables, and that search is cheap compared with the read of a large row. So the runs of such a
// tree may take more space, and are merged with each other only when there are `runsMax` of them.
import { type TreeLimits, treeLimits } from './limits.ts'
import type { MergeSection } from './section.ts'
import type { MergePlan, PartitionMerge, Run, TreePartition, TreeVersion } from './version.ts'

/**
 * When merges are behind, the next write waits until partition merges have read this multiple of the last
 * write's bytes. That is more than the base tables need for each new byte (state and runs, divided by
 * runs), so the runs shrink.
 */
const mergedPerWritten = 8
/** The runs take at most this part of a large state. */
const runsDivisor = 4
/** The runs of a tree of large rows may take this multiple of `runsBytesMin`, but not more than those rows take. */
const largeRowsFactor = 2
/** In a large state, one merge of runs reads at most this part of what they may take. */
const runMergeDivisor = 8
/** A run is merged with the newer ones once they have this part of its size together. */
const sizeRatio = 0.8

const firstKey = Buffer.alloc(0)

/** The merge policy of one tree. It only makes plans, which the tree carries out. */
export class MergePlanner {
  /** The runs have become too large, and are being brought into the base tables. */
  #draining = false
  /** What merges of partitions still have to read before the next write, if they are behind. */
  #owedBytes = 0
  /** The first key that a compaction has not yet reached; null at the end. */
  #compactFrom: Buffer | null = firstKey
  readonly #limits: TreeLimits

  constructor(limits: TreeLimits = treeLimits) {
    this.#limits = limits
  }

  /** Records that a write of this size begins. */
  writes(bytes: number): void {
    this.#owedBytes = mergedPerWritten * bytes
  }

  /** A merge begins. */
  merges({ partitions }: TreeVersion, plan: MergePlan): void {
    if (plan.kind === 'partitions') this.#owedBytes -= inputBytes(partitions.slice(plan.from, plan.to))
  }

  /** The merge that comes before the next write; null for none. */
  urgent(version: TreeVersion): MergePlan | null {
    const plan = this.next(version)
    const isBehind = version.runs.length >= this.#limits.runsMax || this.#draining
    return !isBehind || (plan?.kind === 'partitions' && this.#owedBytes <= 0) ? null : plan
  }

  /**
   * The next merge of a compaction, which merges every partition once; null at its end. Partitions that get new runs
   * meanwhile are not merged again, or it would not end while writes continue.
   */
  compaction(version: TreeVersion): MergePlan | null {
    const { partitions } = version
    const first = this.#compactFrom === null ? partitions.length : version.partitionOf(this.#compactFrom)
    const from = partitions.findIndex(({ runs, corruption }, at) => at >= first && runs > 0 && corruption === null)
    if (from < 0) {
      this.endCompaction()
      return null
    }
    this.#compactFrom = partitions[from + 1]?.from ?? null
    return { kind: 'partitions', from, to: from + 1 }
  }

  /** The share of the partitions that the compaction has reached, from 0 to 1. */
  compactedShare(version: TreeVersion): number {
    return this.#compactFrom === null ? 1 : version.partitionOf(this.#compactFrom) / version.partitions.length
  }

  /** The next compaction begins at the first partition. */
  endCompaction(): void {
    this.#compactFrom = firstKey
  }

  next(version: TreeVersion): MergePlan | null {
    const { partitions, bytes } = version
    const limits = this.#limits
    const { runsMax, runsBytesMin, runMergeBytesMin, newerBytesMin } = limits
    const runs = mergeableRuns(version)
    const newerBytes = sum(partitions, newerWeight)
    const runsBytes = sum(runs, run => run.bytes)
    const largeBytes = largeRowBytes(partitions, limits)
    const allowedBytes = Math.max(runsBytesMin, Math.min(largeBytes, largeRowsFactor * runsBytesMin))
    const runsBytesMax = Math.max(allowedBytes, (bytes - runsBytes) / runsDivisor)
    this.#draining = runsBytes > runsBytesMax
    const runMergeBytesMax = Math.max(runMergeBytesMin, runsBytesMax / runMergeDivisor)
    const isGarbage = runsBytes > 2 * newerBytes + runsBytesMin
    // Merges of partitions leave out corrupt ones, which may need all runs for ever.
    const isStuck = mostRuns(partitions) < runs.length
    const all = isGarbage && (isStuck || (!this.#draining && newerBytes <= runMergeBytesMax))
    const isMostlyLarge = 2 * largeBytes > Math.max(runsBytesMin, bytes - runsBytes)
    const waits = isMostlyLarge && version.runs.length < runsMax
    const count = all && runs.length > 1 ? runs.length : waits ? 0 : runsToMerge(runs, runMergeBytesMax, limits)
    const ofRuns: MergePlan | null = count === 0 ? null : { kind: 'runs', count }
    // One merge of runs lets writes continue, while many partitions may be due, for example after many deletes.
    if (ofRuns !== null && version.runs.length >= runsMax) return ofRuns
    // Otherwise the partitions that get the most new rows would be merged repeatedly, while the rest kept
    // the oldest run alive.
    const heaviest = heaviestPartition(partitions, this.#draining ? mostRuns(partitions) : 1, limits)
    const partition = partitions[heaviest]
    if (partition !== undefined) {
      const due = newerWeight(partition) >= Math.max(newerBytesMin, partition.baseBytes)
      if (due || this.#draining) return growGroup(partitions, heaviest, limits)
    }
    return ofRuns
  }
}

/**
 * Bytes of the newer rows of a partition. A deletion counts twice as much as the row that it deletes: a merge is due
 * once half of the base table is gone, and then frees at least as much as it writes.
 */
function newerWeight({ newerBytes, newerDeletions, baseBytes, baseRows, corruption }: TreePartition): number {
  if (corruption !== null) return 0
  return newerBytes + (baseRows === 0 ? 0 : (2 * newerDeletions * baseBytes) / baseRows)
}

/** Returns the heaviest partition that a merge can read and that has the required number of runs; -1 for none. */
function heaviestPartition(
  partitions: readonly TreePartition[],
  runsMin: number,
  { newerBytesMin }: TreeLimits
): number {
  let heaviest = -1
  let most = -1
  for (const [number, partition] of partitions.entries()) {
    const weight = newerWeight(partition) / (partition.baseBytes + newerBytesMin)
    if (partition.runs < runsMin || partition.corruption !== null || weight <= most) continue
    heaviest = number
    most = weight
  }
  return heaviest
}

/** The size of the base tables whose rows fill at least half a block on average. */
function largeRowBytes(partitions: readonly TreePartition[], { blockBytes }: TreeLimits): number {
  return sum(partitions, ({ baseBytes, baseRows }) => (2 * baseBytes >= baseRows * blockBytes ? baseBytes : 0))
}

function mostRuns(partitions: readonly TreePartition[]): number {
  let most = 1
  for (const { runs, corruption } of partitions) if (corruption === null && runs > most) most = runs
  return most
}

/** Extends a merge to the following partitions that are small or have many newer rows, as long as it stays small. */
function growGroup(partitions: readonly TreePartition[], from: number, limits: TreeLimits): PartitionMerge {
  const { baseTableBytes, mergeBytesMax } = limits
  let to = from + 1
  let bytes = inputBytes([partitions[from]!])
  for (const partition of partitions.slice(to)) {
    bytes += inputBytes([partition])
    const small = partition.baseBytes < baseTableBytes / 4
    if (
      partition.corruption !== null ||
      bytes > mergeBytesMax ||
      (!small && newerWeight(partition) < partition.baseBytes / 4)
    )
      break
    to++
  }
  return { kind: 'partitions', from, to }
}

/** What a merge of these partitions reads, about. */
function inputBytes(partitions: readonly TreePartition[]): number {
  return sum(partitions, ({ newerBytes, baseBytes }) => newerBytes + baseBytes)
}

/** The runs above the newest corrupt one: to merge that one, all its rows have to be read. */
function mergeableRuns({ runs, partitions }: TreeVersion): readonly Run[] {
  let count = runs.length
  for (const { corruption } of partitions) {
    const at = corruption === null ? -1 : runs.findIndex(({ table }) => table.number === corruption.table)
    if (at >= 0) count = Math.min(count, at)
  }
  return runs.slice(0, count)
}

/** Returns how many runs to merge: as many as have together grown to the size of the next older one. */
function runsToMerge(runs: readonly Run[], bytesMax: number, { runsMergedMin }: TreeLimits): number {
  let newer = 0
  let count = 0
  for (const [number, { bytes }] of runs.entries()) {
    if (newer + bytes > bytesMax) break
    if (number + 1 >= runsMergedMin && newer >= sizeRatio * bytes) count = number + 1
    newer += bytes
  }
  return count
}

/** What a merge reads. */
export function sectionsOf(version: TreeVersion, plan: MergePlan): readonly MergeSection[] {
  const { runs, partitions } = version
  const chosen = plan.kind === 'runs' ? partitions : partitions.slice(plan.from, plan.to)
  const first = plan.kind === 'runs' ? 0 : plan.from
  const sections: MergeSection[] = []
  for (const [at, partition] of chosen.entries()) {
    const number = first + at
    const tables =
      plan.kind === 'runs'
        ? runs.slice(0, Math.min(plan.count, partition.runs)).map(run => run.table)
        : version.tablesOf(partition)
    sections.push({
      from: number === 0 ? null : partition.from,
      to: partitions[number + 1]?.from ?? null,
      tables: tables.map(table => table.number)
    })
  }
  return plan.kind === 'runs' ? joinSections(sections) : sections
}

/** Neighbours that read the same tables become one section. */
function joinSections(sections: readonly MergeSection[]): readonly MergeSection[] {
  const joined: MergeSection[] = []
  for (const section of sections) {
    const before = joined.at(-1)
    if (before?.tables.length === section.tables.length) joined.splice(-1, 1, { ...before, to: section.to })
    else joined.push(section)
  }
  return joined.filter(({ tables }) => tables.length > 0)
}

/** The size at which a merge begins the next table: all tables of one merge become about equal. */
export function tableBytesOf({ partitions }: TreeVersion, plan: MergePlan, { baseTableBytes }: TreeLimits): number {
  if (plan.kind === 'runs') return Number.POSITIVE_INFINITY
  const bytes = inputBytes(partitions.slice(plan.from, plan.to))
  return Math.ceil(bytes / Math.ceil(bytes / baseTableBytes))
}

function sum<T>(values: readonly T[], size: (value: T) => number): number {
  let total = 0
  for (const value of values) total += size(value)
  return total
}
