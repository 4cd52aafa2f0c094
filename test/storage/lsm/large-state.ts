// A tree whose tables exist as numbers of bytes only, so that a test can merge a state of many gigabytes in a moment.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Env } from '../../../lib/base/env.ts'
import { toPromise } from '../../../lib/base/process/to-promise.ts'
import { FileTableDirectory } from '../../../lib/storage/files/file-table-directory.ts'
import { RowBatch } from '../../../lib/storage/lsm/batch.ts'
import {
  type Job,
  type JobResult,
  type JobRunner,
  type MergeJob,
  noResult,
  runToEnd
} from '../../../lib/storage/lsm/jobs.ts'
import { treeLimits } from '../../../lib/storage/lsm/limits.ts'
import { writeManifest } from '../../../lib/storage/lsm/manifest.ts'
import type { WrittenTable } from '../../../lib/storage/lsm/table-writer.ts'
import { Tree } from '../../../lib/storage/lsm/tree.ts'

const mebibyte = 1_048_576
const rowBytes = 256
const { baseTableBytes } = treeLimits
const slicesOfBase = baseTableBytes / mebibyte

/** The bytes that a table holds of each slice of the key space, from the slice `first` on. */
interface ModelTable {
  readonly bytes: number
  readonly first: number
  readonly slices: readonly number[]
}

/**
 * The share of a write that belongs to a slice, given where the slice lies between 0 and 1.
 * All shares together are 1 on average.
 */
export type Spread = (position: number) => number

export interface Costs {
  /** Most bytes that merges have read while one write waited. */
  waited: number
  /** Most bytes that the new tables of one merge have needed. */
  merged: number
  /** Most runs at one time. */
  runs: number
  /** Largest size of all tables on disk. */
  bytes: number
}

export class LargeState implements JobRunner {
  readonly tree: Tree
  /** What has been measured since the start. */
  readonly costs: Costs = { waited: 0, merged: 0, runs: 0, bytes: 0 }
  /** Merges fail for lack of space. */
  isFull = false
  /** How many have. */
  refused = 0
  /** What the tree does later. */
  readonly timers: (() => void)[] = []
  readonly #path = mkdtempSync(join(tmpdir(), 'stretto-lsm-'))
  readonly #slices: number
  readonly #tables = new Map<number, ModelTable>()
  readonly #runs = new Set<number>()
  #spread: Spread = () => 1
  #writeBytes = 0
  #isWaiting = false
  #waited = 0

  /** Begins with base tables only, and each slice of a MiB of the key space full. */
  constructor(bytes: number) {
    const bases = Math.ceil(bytes / baseTableBytes)
    this.#slices = bases * slicesOfBase
    const partitions = Array.from({ length: bases }, (_, at) => {
      this.#tables.set(at + 1, {
        bytes: baseTableBytes,
        first: at * slicesOfBase,
        slices: Array(slicesOfBase).fill(mebibyte)
      })
      const from = at === 0 ? '' : keyOf(at * slicesOfBase).toString('hex')
      const base = { base: at + 1, baseBytes: baseTableBytes, baseRows: baseTableBytes / rowBytes }
      return { from, ...base, runs: 0, newerBytes: 0, newerDeletions: 0 }
    })
    const directory = new FileTableDirectory(this.#path)
    runToEnd(directory, { kind: 'save', manifest: writeManifest({ next: bases + 1, runs: [], partitions }) })
    const after: Env['after'] = (ms, run) => {
      if (ms === 0) setImmediate(run)
      else this.timers.push(run)
      return () => {}
    }
    this.tree = new Tree({ directory, runner: this, env: { after } })
  }

  /** Overwrites rows of so many bytes. */
  async write(bytes: number, spread: Spread = () => 1): Promise<void> {
    const batch = new RowBatch()
    batch.put(keyOf(0), keyOf(0))
    // It counts as much as many rows would: like those of the tables they exist as a number only.
    Object.defineProperty(batch, 'bytes', { value: bytes })
    this.#writeBytes = bytes
    this.#spread = spread
    this.#isWaiting = true
    this.#waited = 0
    await toPromise(done => this.tree.write(batch, true, done))
  }

  run(job: Job, done: (error: Error | null, result: JobResult) => void): void {
    if (job.kind === 'merge' && this.isFull) {
      this.refused++
      return void setImmediate(() => done(Object.assign(new Error('no space left'), { code: 'ENOSPC' }), noResult))
    }
    const result = this.#resultOf(job)
    this.costs.bytes = Math.max(this.costs.bytes, sum(Array.from(this.#tables.values(), ({ bytes }) => bytes)))
    this.costs.runs = Math.max(this.costs.runs, this.#runs.size)
    setImmediate(() => done(null, result))
  }

  close(done: () => void): void {
    setImmediate(done)
  }

  async end(): Promise<void> {
    await toPromise(done => this.tree.close(done))
    rmSync(this.#path, { recursive: true, force: true })
  }

  #resultOf(job: Job): JobResult {
    if (job.kind === 'merge') return this.#merge(job)
    if (job.kind === 'remove') {
      for (const table of job.tables) {
        this.#tables.delete(table)
        this.#runs.delete(table)
      }
    }
    if (job.kind !== 'write') return noResult
    this.#isWaiting = false
    this.costs.waited = Math.max(this.costs.waited, this.#waited)
    const slices = Array.from(
      { length: this.#slices },
      (_, slice) => (this.#writeBytes / this.#slices) * this.#spread(slice / this.#slices)
    )
    this.#runs.add(job.table)
    const ends = [...job.boundaries.map(sliceOf), this.#slices]
    const shares = ends.map((end, at) => ({ bytes: sum(slices.slice(ends[at - 1] ?? 0, end)), deletions: 0 }))
    return { ...noResult, tables: [this.#add(job.table, 0, slices)], shares }
  }

  #merge({ table, sections, tableBytes, deletions }: MergeJob): JobResult {
    const first = sliceOf(sections[0]!.from)
    const tables: WrittenTable[] = []
    let slices: number[] = []
    let start = first
    let size = 0
    let read = 0
    const end = (next: number): void => {
      if (size > 0) tables.push(this.#add(table + tables.length, start, slices))
      slices = []
      size = 0
      start = next
    }
    for (const section of sections) {
      const to = section.to === null ? this.#slices : sliceOf(section.to)
      for (let slice = sliceOf(section.from); slice < to; slice++) {
        if (size >= tableBytes) end(slice)
        while (start + slices.length < slice) slices.push(0)
        const bytes = sum(section.tables.map(number => this.#bytesOf(number, slice)))
        read += bytes
        // Each row replaces an older one of its key.
        slices.push(Math.min(bytes, mebibyte))
        size += slices.at(-1)!
      }
    }
    end(0)
    if (deletions) for (const { number } of tables) this.#runs.add(number)
    if (this.#isWaiting) this.#waited += read
    this.costs.merged = Math.max(this.costs.merged, sum(tables.map(({ bytes }) => bytes)))
    return { ...noResult, tables }
  }

  #bytesOf(number: number, slice: number): number {
    const { first, slices } = this.#tables.get(number)!
    return slices[slice - first] ?? 0
  }

  #add(number: number, first: number, slices: readonly number[]): WrittenTable {
    const bytes = Math.round(sum(slices))
    this.#tables.set(number, { bytes, first, slices })
    return { number, bytes, rows: Math.ceil(bytes / rowBytes), deletions: 0, firstKey: keyOf(first) }
  }
}

function keyOf(slice: number): Buffer {
  const key = Buffer.alloc(4)
  key.writeUInt32BE(slice)
  return key
}

function sliceOf(key: Uint8Array | null): number {
  return key === null || key.length === 0 ? 0 : Buffer.from(key).readUInt32BE(0)
}

function sum(values: readonly number[]): number {
  let total = 0
  for (const value of values) total += value
  return total
}
