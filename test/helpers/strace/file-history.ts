// Derives from system calls when each change of a file became durable, and checks the rules that hold for all files.
import { dirname, relative } from 'node:path'
import { batchesIn, type WrittenBatch } from './streams.ts'
import type { SystemCall } from './system-calls.ts'

/** A write, or a new name in a directory. */
interface Change {
  readonly call: SystemCall
  readonly path: string
}

/** LevelDB decides when to sync its files. Only the batches in its write-ahead files are our concern. */
const levelFile = /\/(LOG(\.old)?|LOCK|CURRENT|MANIFEST-\d+|\d+\.(log|ldb|dbtmp))$/
const writeAheadFile = /\/log\/\d+\.log$/

export const isWithin = (path: string, directory: string): boolean => `${path}/`.startsWith(`${directory}/`)

/** Returns the writes to each file or socket whose path matches. */
export function writesByPath(calls: readonly SystemCall[], pattern: RegExp): SystemCall[][] {
  const writes = new Map<string, SystemCall[]>()
  for (const call of calls.filter(({ kind, path }) => kind === 'write' && pattern.test(path))) {
    if (!writes.has(call.path)) writes.set(call.path, [])
    writes.get(call.path)!.push(call)
  }
  return [...writes.values()]
}

/**
 * The changes below one directory. A write is durable after a sync of its file that began after it, or at its own end
 * with `O_DSYNC`. A name is durable after such a sync of its directory. The rules are:
 *
 * 1. A file or directory gets another name only when all its content is durable.
 * 2. That name is durable before it is replaced again.
 * 3. A batch that adds to the log is synced before the next batch.
 * 4. Everything that a command leaves is durable when it exits.
 */
export class FileHistory {
  readonly violations: string[] = []
  readonly calls: readonly SystemCall[]
  readonly batches: WrittenBatch[] = []
  readonly #root: string
  readonly #durableAt = new Map<SystemCall, number>()
  /** The changes that are neither durable nor removed. */
  #pending: Change[] = []
  /** The descriptors with `O_DSYNC`, each with its path, because other processes use the same numbers. */
  readonly #syncing = new Set<string>()

  constructor(root: string, calls: readonly SystemCall[], end: 'exited' | 'killed') {
    this.#root = root
    this.calls = calls.filter(({ path }) => isWithin(path, root))
    // A rename is checked at its beginning, so a sync that is still running then does not count.
    const momentOf = (call: SystemCall): number => (call.target === '' ? call.ended : call.began)
    for (const call of this.calls.toSorted((a, b) => momentOf(a) - momentOf(b))) this.#apply(call)
    if (end === 'exited') this.#requireDurable('at the end', () => true)
    const lastDue = end === 'exited' ? Number.MAX_VALUE : Number.POSITIVE_INFINITY
    for (const writes of writesByPath(this.calls, writeAheadFile)) this.#checkBatches([...batchesIn(writes)], lastDue)
  }

  /** Returns the line of the trace from which the effect of the call is durable; infinite if it never is. */
  durableAt(call: SystemCall): number {
    return this.#durableAt.get(call) ?? Number.POSITIVE_INFINITY
  }

  /** Lists the calls of these kinds as text, with relative paths. */
  steps(...kinds: readonly SystemCall['kind'][]): string[] {
    return this.calls
      .filter(({ kind }) => kinds.includes(kind))
      .map(({ kind, path, target }) => `${kind} ${this.#nameOf(path)}${target && ` ${this.#nameOf(target)}`}`)
  }

  #nameOf(path: string): string {
    return relative(this.#root, path) || '.'
  }

  #apply(call: SystemCall): void {
    const { kind, path, flags } = call
    const descriptor = `${call.descriptor} ${path}`
    if (kind === 'open') {
      if (flags.includes('O_DSYNC') || flags.includes('O_SYNC')) this.#syncing.add(descriptor)
      else this.#syncing.delete(descriptor)
      if (flags.includes('O_CREAT')) this.#pending.push({ call, path })
    } else if (kind === 'write' && this.#syncing.has(descriptor)) this.#durableAt.set(call, call.ended)
    else if (kind === 'write' || kind === 'mkdir') this.#pending.push({ call, path })
    else if (kind === 'sync') this.#sync(call)
    else if (kind === 'remove') this.#forget(path)
    else this.#rename(call)
  }

  #sync(sync: SystemCall): void {
    for (const { call, path } of this.#pending) {
      const holder = call.kind === 'write' ? path : dirname(path)
      if (holder === sync.path && call.ended < sync.began) this.#durableAt.set(call, sync.ended)
    }
    this.#pending = this.#pending.filter(({ call }) => !this.#durableAt.has(call))
  }

  #rename(rename: SystemCall): void {
    const { path: from, target } = rename
    this.#requireDurable(`when ${this.#nameOf(from)} becomes ${this.#nameOf(target)}`, ({ call, path }) =>
      path === from ? call.kind === 'write' : isWithin(path, from) || path === target
    )
    // LevelDB replaces this file when it opens, after it has copied its write-ahead files into a synced table.
    if (target.endsWith('/log/CURRENT')) {
      const copied = this.#pending.filter(({ path }) => writeAheadFile.test(path) && isWithin(path, dirname(target)))
      for (const { path } of copied) this.#sync({ ...rename, path })
    }
    if (rename.kind === 'rename') this.#forget(from)
    this.#pending.push({ call: rename, path: target })
  }

  #forget(removed: string): void {
    this.#pending = this.#pending.filter(({ path }) => !isWithin(path, removed))
  }

  #requireDurable(moment: string, isNeeded: (change: Change) => boolean): void {
    const missing = this.#pending
      .filter(change => isNeeded(change) && !levelFile.test(change.path))
      .map(({ call, path }) => `the ${call.kind === 'write' ? 'content' : 'name'} of ${this.#nameOf(path)}`)
    for (const what of new Set(missing)) this.violations.push(`${what} is not durable ${moment}`)
  }

  #checkBatches(batches: readonly WrittenBatch[], lastDue: number): void {
    this.batches.push(...batches)
    for (const [number, { rows, write }] of batches.entries()) {
      const next = batches[number + 1]?.write.began ?? lastDue
      if (rows.some(({ value }) => value !== null) && this.durableAt(write) > next)
        this.violations.push(`a batch of ${rows.length} rows in ${this.#nameOf(write.path)} is not synced`)
    }
  }
}
