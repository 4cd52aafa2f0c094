// Lets the leader refuse a record whose deletions would exhaust its heap.
//
// The machine must execute a deletion of up to 1,250 keys, however many index entries these have, and holds all changes
// of a record in memory until the next flush. A record that is too large for that would end every replica, and again at
// each restart. So it has to be refused before it enters the log.
//
// Puts and revocations remove entries too. The limits of a command bound these, but a record can have many commands. A
// client whose record is refused sends each of its commands alone.
//
// The definitions and sizes of the indexes show for nearly all records that they fit. For the others, the leader counts
// the entries. If that takes more than one turn, it asks the client to retry, and the next attempt gets the result.
import { crc32 } from '../../../base/checksum/crc32.ts'
import type { Env } from '../../../base/env.ts'
import { StrettoError } from '../../../base/errors/errors.ts'
import { inTurns } from '../../../base/in-turns.ts'
import { hasEffect } from '../../../protocol/kv/command-effects.ts'
import { type Command, type TxnCommand, type TxnOperation, touchedKeysMax } from '../../../protocol/kv/commands.ts'
import { keyText } from '../../../protocol/kv/key-text.ts'
import type { Caller } from '../../../protocol/record.ts'
import { textRangeOf } from '../auth/rights.ts'
import type { DeclaredIndex } from '../indexes/declared-index.ts'
import { noEntries } from '../indexes/index-rule.ts'
import { commandEntriesMax, commandEntryBytesMax, pagedDeletionKeysMax } from '../indexes/index-update.ts'
import { JsonDocument } from '../indexes/json-document.ts'
import { expiredBytesMax, expiredKeysMax } from '../leases/lease-table.ts'
import { visitRows } from '../table/cursor.ts'
import type { ReadView, StateTable } from '../table/state-table.ts'
import type { CommandSteps } from '../table/steps.ts'
import { unlessDeleted, type Version } from '../table/version.ts'
import { commandRefusal } from './command-table.ts'

/**
 * The heap for the deletion of one hidden key, beside the bytes of that key. It takes 520 bytes, and the rest is a
 * margin for caches and other changes.
 */
const heapBytesPerKey = 660
/** The heap of an idle node. */
const reservedHeapBytes = 30_000_000
const heapOfFullCommand = heapOf(commandEntriesMax, commandEntryBytesMax)
/** A count is used only for this long, because the records may change. */
const countValidMs = 10_000
const retryAfterMs = 10

type Operation = Command | TxnOperation

interface AdmissionParts {
  readonly table: StateTable
  readonly env: Env
  /** The reason why the machine has stopped; null while it runs. */
  readonly ended: () => Error | null
}

/** Decides on the leader whether the deletions of a record fit into the heap. */
export class DeletionAdmission {
  readonly #parts: AdmissionParts
  readonly #heapBytesMax: number
  /** The counts that no client has fetched yet, by the checksum of the commands. */
  readonly #counted = new Map<number, { readonly fits: boolean; readonly at: number }>()
  #isCounting = false

  constructor(parts: AdmissionParts, heapBytesMax: number) {
    this.#parts = parts
    this.#heapBytesMax = heapBytesMax
  }

  get #availableBytes(): number {
    return Math.max(this.#heapBytesMax - reservedHeapBytes, this.#heapBytesMax / 4)
  }

  /** True if the heap would suffice to remove all entries at once. */
  get holdsAllIndexes(): boolean {
    return sum(this.#parts.table.indexes.all, heapOfIndex) <= this.#availableBytes
  }

  /** The share of the available heap that the commands can need at most. */
  shareOf(commands: readonly Command[]): number {
    return this.#heapOfAll(commands) / this.#availableBytes
  }

  /** Returns TOO_LARGE, UNAVAILABLE while the entries are being counted, or null. `packed` encodes the commands. */
  refusalOf(
    packed: Uint8Array,
    commands: readonly Command[],
    caller: Caller | null,
    time: number
  ): StrettoError | null {
    const { table, env } = this.#parts
    const { auth } = table
    if (this.holdsAllIndexes || this.shareOf(commands) <= 1) return null
    for (const [id, { at }] of this.#counted) if (env.now() - at > countValidMs) this.#counted.delete(id)
    const id = crc32(packed)
    if (!this.#counted.has(id) && !this.#isCounting) {
      const rights = auth.enabled ? auth.rightsOf(caller, time) : null
      const isPermitted = (command: Command): boolean =>
        rights === null || commandRefusal(rights, command, table) === null
      this.#count(id, commands.filter(isPermitted))
    }
    const counted = this.#counted.get(id)
    if (counted === undefined) return countingError()
    this.#counted.delete(id)
    return counted.fits ? null : tooLargeError(this.#heapBytesMax)
  }

  /** The most that an operation can need, judged without reading a record. */
  #heapAtMost(operation: Operation): number {
    const { indexes, leases } = this.#parts.table
    if (hasEffect(operation, 'store') || hasEffect(operation, 'compute-bytes') || hasEffect(operation, 'delete'))
      return sum(indexes.covering(keyText(operation.key)), heapOfLargestRecord)
    if (hasEffect(operation, 'delete-range')) {
      const { from, to } = textRangeOf(operation)
      const met = indexes.all.filter(
        ({ recordRange }) => from < recordRange.to && (to === null || recordRange.from < to)
      )
      return met.length === 0 ? 0 : heapOfFullCommand + pagedDeletionKeysMax * sum(met, heapOfLargestRecord)
    }
    if (operation.op === 'revoke') {
      const ofRecord = sum(indexes.all, heapOfLargestRecord)
      return Math.min((leases.find(operation.leaseId)?.keyCount ?? 0) * ofRecord, heapOfFullCommand + ofRecord)
    }
    if (operation.op !== 'txn') return 0
    return Math.max(this.#heapOfAll(operation.onTrue), this.#heapOfAll(operation.onFalse))
  }

  #heapOfAll(operations: readonly Operation[]): number {
    return sum(operations, operation => this.#heapAtMost(operation))
  }

  #count(id: number, commands: readonly Command[]): void {
    const { table, env, ended } = this.#parts
    const view = table.openView()
    const count = new EntryCount(table, view, this.#availableBytes)
    const steps = count.addAll(commands)
    const step = (): boolean => ended() === null && steps.next().done !== true
    this.#isCounting = true
    // If a row cannot be read, the count so far decides, and the execution deals with that row.
    inTurns(env, step, () => {
      steps.return()
      table.closeView(view)
      this.#isCounting = false
      this.#counted.set(id, { fits: count.fits, at: env.now() })
    })
  }
}

/** What the commands so far remove. All but `heapBytes` concern only the current command. */
interface Removed {
  heapBytes: number
  records: number
  keys: number
  keyBytes: number
}

/** Adds up the heap that removed entries need, until it exceeds a limit. */
class EntryCount {
  readonly #table: StateTable
  readonly #view: ReadView
  readonly #heapBytesMax: number
  #removed: Removed = { heapBytes: 0, records: 0, keys: 0, keyBytes: 0 }

  constructor(table: StateTable, view: ReadView, heapBytesMax: number) {
    this.#table = table
    this.#view = view
    this.#heapBytesMax = heapBytesMax
  }

  get fits(): boolean {
    return this.#removed.heapBytes <= this.#heapBytesMax
  }

  get #isCommandFull(): boolean {
    return this.#removed.keys > commandEntriesMax || this.#removed.keyBytes > commandEntryBytesMax
  }

  *addAll(commands: readonly Command[]): CommandSteps {
    for (const command of commands) {
      this.#removed = { heapBytes: this.#removed.heapBytes, records: 0, keys: 0, keyBytes: 0 }
      yield* this.#add([command])
    }
  }

  /** Stops where the result is known, or where the machine would refuse or end the command. */
  *#add(operations: readonly Operation[]): CommandSteps {
    for (const operation of operations) if (!(yield* this.#addOperation(operation))) return
  }

  /** Returns the same as `#addRecord`. */
  *#addOperation(operation: Operation): CommandSteps<boolean> {
    const table = this.#table
    if (hasEffect(operation, 'delete')) return yield* this.#addKey(keyText(operation.key), null)
    if (hasEffect(operation, 'store')) {
      if (operation.keepsValue === true) return true
      return !this.#isCommandFull && (yield* this.#addKey(keyText(operation.key), operation.value))
    }
    // The result may not be JSON, and then has no entries.
    if (hasEffect(operation, 'compute-bytes'))
      return !this.#isCommandFull && (yield* this.#addKey(keyText(operation.key), null))
    if (hasEffect(operation, 'delete-range')) {
      const { from, to } = operation
      const rows = table.cursor(this.#view, table.indexes.visible({ from, to, reverse: false, keysOnly: false }))
      return yield* visitRows(rows, ({ version }) => this.#addRecord(version!, null))
    }
    if (operation.op === 'revoke') {
      for (const key of table.leases.find(operation.leaseId)?.keysAfter(null, expiredKeysMax, expiredBytesMax) ?? [])
        if (this.#isCommandFull || !(yield* this.#addKey(key, null))) break
    } else if (operation.op === 'txn') yield* this.#addLargerBranch(operation)
    return true
  }

  /** The comparisons are not evaluated, because other records may be applied first. */
  *#addLargerBranch({ onTrue, onFalse }: TxnCommand): CommandSteps {
    const before = { ...this.#removed }
    yield* this.#add(onTrue)
    const afterTrue = this.#removed
    this.#removed = before
    yield* this.#add(onFalse)
    if (afterTrue.heapBytes > this.#removed.heapBytes) this.#removed = afterTrue
  }

  /** Returns the same as `#addRecord`. */
  *#addKey(key: string, newValue: Uint8Array | null): CommandSteps<boolean> {
    const record = this.#table.indexes.covering(key).length === 0 ? null : unlessDeleted(this.#table.get(key))
    yield 1
    return record === null || (yield* this.#addRecord(record, newValue))
  }

  /** False if the result is known, or if the machine would refuse the command at this record. */
  *#addRecord({ key, value }: Version, newValue: Uint8Array | null): CommandSteps<boolean> {
    const removed = this.#removed
    if (!this.fits || removed.records >= (this.#isCommandFull ? pagedDeletionKeysMax : touchedKeysMax)) return false
    removed.records++
    const newDocument = newValue && new JsonDocument(keyText(newValue))
    let document: JsonDocument | undefined
    for (const { rule } of this.#table.indexes.covering(key)) {
      const { terms, bytes } = rule.entriesOf(key, (document ??= new JsonDocument(keyText(value))))
      const staying = newDocument === null ? noEntries : rule.entriesOf(key, newDocument)
      const lost = [...terms].filter(([term]) => !staying.terms.has(term))
      const keys = sum(lost, ([, isUnique]) => (isUnique ? 2 : 1))
      const keyBytes = lost.length === 0 ? 0 : (bytes * lost.length) / terms.size
      removed.keys += keys
      removed.keyBytes += keyBytes
      removed.heapBytes += heapOf(keys, keyBytes)
      yield terms.size + staying.terms.size
    }
    return true
  }
}

function heapOf(keys: number, keyBytes: number): number {
  return keys * heapBytesPerKey + keyBytes
}

function heapOfIndex({ rule, entries, bytes }: DeclaredIndex): number {
  return heapOf(rule.isUnique ? 2 * entries : entries, bytes)
}

function heapOfLargestRecord({ rule }: DeclaredIndex): number {
  return heapOf(rule.recordKeysMax, rule.recordKeyBytesMax)
}

function sum<Item>(items: readonly Item[], amountOf: (item: Item) => number): number {
  let total = 0
  for (const item of items) total += amountOf(item)
  return total
}

function countingError(): StrettoError {
  const text = 'the leader is counting the index entries of this deletion; retry shortly'
  return new StrettoError('UNAVAILABLE', text, { fate: 'not-applied', retryAfterMs })
}

function tooLargeError(heapBytesMax: number): StrettoError {
  const heap = `the leader's heap of ${Math.round(heapBytesMax / 1_048_576)} MiB`
  const remedy =
    'delete fewer records at once, as `atomic: false` and --paged do, or raise --max-old-space-size on all nodes'
  return new StrettoError('TOO_LARGE', `not applied: the deleted index entries would not fit into ${heap}; ${remedy}`, {
    fate: 'not-applied',
    reason: 'too-many-entries'
  })
}
