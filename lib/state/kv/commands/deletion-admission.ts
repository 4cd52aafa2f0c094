// Lets the leader refuse a record whose deletions would exhaust its heap.
//
// The machine must execute a deletion of up to 1,250 keys, however many index entries these have, and holds all changes
// of a record in memory until the next flush. A record that is too large for that would end every replica, and again at
// each restart. So it has to be refused before it enters the log.
//
// The definitions and sizes of the indexes show for nearly all records that they fit. For the others, the leader counts
// the entries. If that takes more than one turn, it asks the client to retry, and the next attempt gets the result.

import { crc32 } from '../../../base/checksum/crc32.ts'
import type { Env } from '../../../base/env.ts'
import { StrettoError } from '../../../base/errors.ts'
import { inTurns } from '../../../base/in-turns.ts'
import { hasEffect, type WithEffect } from '../../../protocol/kv/command-effects.ts'
import { type Command, type TxnOperation, touchedKeysMax } from '../../../protocol/kv/commands.ts'
import { keyText } from '../../../protocol/kv/key-text.ts'
import type { Caller } from '../../../protocol/record.ts'
import { textRangeOf } from '../auth/rights.ts'
import type { DeclaredIndex } from '../indexes/declared-index.ts'
import { commandEntriesMax, commandEntryBytesMax, pagedDeletionKeysMax } from '../indexes/index-update.ts'
import { JsonDocument } from '../indexes/json-document.ts'
import { visitRows } from '../table/cursor.ts'
import type { ReadView, StateTable } from '../table/state-table.ts'
import type { CommandSteps } from '../table/steps.ts'
import { unlessDeleted, type Version } from '../table/version.ts'
import { commandRefusal } from './command-table.ts'

/**
 * The heap for the deletion of one hidden key, beside the bytes of that key. It takes 520 bytes, and the rest is a
 * margin for caches and other changes. Release 0.5.0 took 800, so no deletion is refused that it could execute.
 */
const heapBytesPerKey = 660
/** The heap of an idle node. */
const reservedHeapBytes = 30_000_000
/** A count is used only for this long, because the records may change. */
const countValidMs = 10_000
const retryAfterMs = 10

type Deletion = WithEffect<'delete' | 'delete-range'>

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

  /** Returns TOO_LARGE, UNAVAILABLE while the entries are being counted, or null. `packed` encodes the commands. */
  refusalOf(
    packed: Uint8Array,
    commands: readonly Command[],
    caller: Caller | null,
    time: number
  ): StrettoError | null {
    const { table, env } = this.#parts
    const { auth, indexes } = table
    if (sum(indexes.all, heapOfIndex) <= this.#availableBytes) return null
    if (sum(commands, command => this.#heapAtMost(command)) <= this.#availableBytes) return null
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

  /** The most that the deletions of a command can need, judged by the definitions alone. */
  #heapAtMost(command: Command): number {
    const { indexes } = this.#parts.table
    return sum(deletionsOf(command), deletion => {
      if (deletion.op === 'delete') return sum(indexes.covering(keyText(deletion.key)), heapOfLargestRecord)
      const { from, to } = textRangeOf(deletion)
      const met = indexes.all.filter(
        ({ recordRange }) => from < recordRange.to && (to === null || recordRange.from < to)
      )
      if (met.length === 0) return 0
      return heapOf(commandEntriesMax, commandEntryBytesMax) + pagedDeletionKeysMax * sum(met, heapOfLargestRecord)
    })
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

/** Adds up the heap that deletions need, until it exceeds a limit. */
class EntryCount {
  readonly #table: StateTable
  readonly #view: ReadView
  #bytesLeft: number
  /** What the current command deletes. */
  #ofCommand = { records: 0, keys: 0, bytes: 0 }

  constructor(table: StateTable, view: ReadView, bytesMax: number) {
    this.#table = table
    this.#view = view
    this.#bytesLeft = bytesMax
  }

  get fits(): boolean {
    return this.#bytesLeft >= 0
  }

  *addAll(commands: readonly Command[]): CommandSteps {
    for (const command of commands) {
      this.#ofCommand = { records: 0, keys: 0, bytes: 0 }
      for (const deletion of deletionsOf(command)) if (!(yield* this.#addDeletion(deletion))) break
    }
  }

  /** Returns the same as `#addRecord`. */
  *#addDeletion(deletion: Deletion): CommandSteps<boolean> {
    const table = this.#table
    if (deletion.op === 'delete') {
      const record = unlessDeleted(table.get(keyText(deletion.key)))
      yield 1
      return record === null || (yield* this.#addRecord(record))
    }
    const range = table.indexes.visible({ from: deletion.from, to: deletion.to, reverse: false, keysOnly: false })
    return yield* visitRows(table.cursor(this.#view, range), ({ version }) => this.#addRecord(version!))
  }

  /** False if the result is known, or if the machine would refuse the command at this record. */
  *#addRecord({ key, value }: Version): CommandSteps<boolean> {
    const own = this.#ofCommand
    const isFull = own.keys > commandEntriesMax || own.bytes > commandEntryBytesMax
    if (!this.fits || own.records >= (isFull ? pagedDeletionKeysMax : touchedKeysMax)) return false
    own.records++
    let document: JsonDocument | undefined
    for (const { rule } of this.#table.indexes.covering(key)) {
      const { terms, bytes } = rule.entriesOf(key, (document ??= new JsonDocument(keyText(value))))
      const keys = terms.size + [...terms.values()].filter(isUnique => isUnique).length
      own.keys += keys
      own.bytes += bytes
      this.#bytesLeft -= heapOf(keys, bytes)
      yield keys
    }
    return true
  }
}

/** The comparisons of a transaction are not evaluated, so its branch with more deletions stands for both. */
function deletionsOf(operation: Command | TxnOperation): Deletion[] {
  if (hasEffect(operation, 'delete') || hasEffect(operation, 'delete-range')) return [operation]
  if (operation.op !== 'txn') return []
  const [onTrue, onFalse] = [operation.onTrue.flatMap(deletionsOf), operation.onFalse.flatMap(deletionsOf)]
  return onTrue.length >= onFalse.length ? onTrue : onFalse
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
