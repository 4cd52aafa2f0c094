// The files of a simulated LevelDB: sorted tables, a write-ahead file, and which of their data are durable. It follows
// measurements of LevelDB: a batch is there as a whole or not at all; a sync makes the earlier batches of the same
// write-ahead file durable, but not those of the file before; a power failure loses any of the others; opening
// makes everything durable that it finds.
import sortedBTree from 'sorted-btree'
import { compareText } from '../../storage/rows/memtable-keys.ts'

type Pair = [text: string, row: Row]

/** Sorted by the text of the key. */
export interface DatabaseRows {
  readonly size: number
  has(text: string): boolean
  get(text: string): Row | undefined
  set(text: string, row: Row): boolean
  delete(text: string): boolean
  keys(): IterableIterator<string>
  /** From `first` on. */
  entries(first?: string): IterableIterator<Pair>
  getPairOrNextHigher(text: string): Pair | undefined
  nextHigherPair(text: string): Pair | undefined
  nextLowerPair(text: string): Pair | undefined
  clone(): DatabaseRows
}

export interface Row {
  readonly key: Uint8Array
  readonly value: Uint8Array
}

export interface DatabaseWrite {
  /** The key as text with one character for each byte, which sorts like the bytes. */
  readonly text: string
  readonly key: Uint8Array
  /** Null for a deleted key. */
  readonly value: Uint8Array | null
}

export type Write = readonly DatabaseWrite[]

/** Called for each change of the durable data. */
export interface DatabaseObserver {
  /** Called in order, after `durable` has changed. */
  changed(operation: DatabaseWrite): void
  /** Everything may have changed, by a crash or corruption. */
  rebuilt(): void
}

/**
 * The outcome of a write. `lost`: not in the file. `hidden`: in the file, but invisible to readers until the database
 * is reopened.
 */
type WriteEnd = 'done' | 'lost' | 'hidden'

/** After this many bytes, LevelDB begins a new write-ahead file and makes a table of the last one. */
const walBytesMax = 33_554_432

/** The contents of one simulated LevelDB, which outlive the process that has it open. */
export class SimDatabase {
  /** The rows that a power failure would leave. */
  durable: DatabaseRows = noRows()
  /** The rows that readers see. */
  seen: DatabaseRows = noRows()
  /** The process that has opened it. */
  openedBy: object | null = null
  observer: DatabaseObserver | null = null
  /**
   * A failed append has left garbage in the file. Later writes succeed but are gone after the next opening, which
   * cannot read past it.
   */
  walCorrupt = false
  /** After a failed sync every write fails until the database is reopened. */
  syncFailed = false
  #tables: DatabaseRows = noRows()
  /** The durable part of the write-ahead file. */
  #wal: Write[] = []
  #walBytes = 0
  #unsynced: Write[] = []
  /** Unsynced writes of the last write-ahead file. No sync reaches them; they become durable only with their table. */
  #unsyncedBefore: Write[] = []
  /** The number of durable writes at the beginning of the current file. */
  #fileStart = 0
  #underWay: Write[] = []

  begin(write: Write): void {
    this.#underWay.push(write)
  }

  /** The oldest pending write has ended. */
  end(write: Write, end: WriteEnd, sync: boolean): void {
    this.#underWay.splice(this.#underWay.indexOf(write), 1)
    if (end === 'done') apply(this.seen, write)
    if (end === 'lost' || this.walCorrupt) return
    this.#unsynced.push(write)
    if (sync) this.#harden(this.#unsynced.splice(0))
  }

  /** True if a sync of the current file would make more than the requesting write durable. */
  get hasUnsynced(): boolean {
    return this.#unsynced.length > 0 && !this.walCorrupt
  }

  /**
   * Begins a new write-ahead file. LevelDB does not sync the last one but makes a table of it, which can take until the
   * next file is full.
   */
  beginFile(): void {
    this.#hardenFileBefore()
    this.#unsyncedBefore = this.#unsynced.splice(0)
    this.#fileStart = this.#wal.length
  }

  /** Opens the database: everything in its files becomes durable. */
  open(user: object): void {
    this.openedBy = user
    this.#hardenFileBefore()
    this.#harden(this.#unsynced.splice(0))
    this.#makeTable()
    this.walCorrupt = false
    this.syncFailed = false
    this.seen = this.durable.clone()
  }

  /**
   * After a killed process, the first of the pending writes may be there, and everything unsynced. After a power
   * failure, any part of both may be missing. Returns the number of lost writes that had ended.
   */
  crash(random: (below: number) => number, powerCut: boolean): number {
    const begun = this.walCorrupt || this.syncFailed ? [] : this.#underWay
    const before = this.#unsynced
    this.#underWay = []
    this.openedBy = null
    this.walCorrupt = false
    this.syncFailed = false
    if (!powerCut) {
      this.#unsynced = [...before, ...begun.slice(0, random(begun.length + 1))]
      return 0
    }
    const older = this.#unsyncedBefore
    const keptOlder = older.filter(() => random(2) === 0)
    this.#unsyncedBefore = keptOlder
    this.#hardenFileBefore()
    const kept = before.filter(() => random(2) === 0)
    this.#unsynced = []
    this.#harden([...kept, ...begun.filter(() => random(2) === 0)])
    return older.length - keptOlder.length + before.length - kept.length
  }

  get walLength(): number {
    return this.#wal.length
  }

  walWriteAt(at: number): Write {
    return this.#wal[at]!
  }

  /** Corruption: some writes of the file cannot be read. */
  loseWalWrites(from: number, count: number): void {
    this.#wal.splice(from, count)
    this.#fileStart -= Math.max(0, Math.min(count, this.#fileStart - from))
    this.durable = this.#tables.clone()
    for (const write of this.#wal) apply(this.durable, write)
    this.observer?.rebuilt()
  }

  /** Corruption: the value of this key changes. */
  alter(text: string, value: Uint8Array): void {
    const { key } = this.durable.get(text)!
    const at = this.#wal.findLastIndex(write => write.some(operation => operation.text === text))
    if (at === -1) this.#tables.set(text, { key, value })
    else this.#wal[at] = this.#wal[at]!.map(each => (each.text === text ? { text, key, value } : each))
    this.durable.set(text, { key, value })
    this.observer?.rebuilt()
  }

  #makeTable(): void {
    this.#tables = this.durable.clone()
    this.#wal = []
    this.#walBytes = 0
  }

  #harden(writes: readonly Write[]): void {
    for (const write of writes) {
      this.#wal.push(write)
      for (const operation of write) {
        this.#walBytes += operation.key.length + (operation.value?.length ?? 0)
        change(this.durable, operation)
        this.observer?.changed(operation)
      }
    }
    if (this.#walBytes <= walBytesMax) return
    this.#hardenFileBefore()
    this.#makeTable()
  }

  /** The table of the last file is complete. Later writes are newer. */
  #hardenFileBefore(): void {
    const writes = this.#unsyncedBefore
    if (writes.length === 0) return
    this.#unsyncedBefore = []
    const newer = new Set<string>()
    for (const write of this.#wal.slice(this.#fileStart)) for (const { text } of write) newer.add(text)
    this.#wal.splice(this.#fileStart, 0, ...writes)
    for (const operation of writes.flat()) {
      if (newer.has(operation.text)) continue
      change(this.durable, operation)
      this.observer?.changed(operation)
    }
  }
}

function noRows(): DatabaseRows {
  return new sortedBTree.default<string, Row>(undefined, compareText)
}

function apply(rows: DatabaseRows, write: Write): void {
  for (const operation of write) change(rows, operation)
}

function change(rows: DatabaseRows, { text, key, value }: DatabaseWrite): void {
  if (value === null) rows.delete(text)
  else rows.set(text, { key, value })
}
