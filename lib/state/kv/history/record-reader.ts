// Loads the values of past versions from the log, or from recorded effects where the commands do not contain them.
import { isBytes, readU16 } from '../../../base/bytes.ts'
import type { EagerDone } from '../../../base/env.ts'
import { StrettoError } from '../../../base/errors/errors.ts'
import type { SharedTurn } from '../../../base/in-turns.ts'
import { recordOffsets } from '../../../protocol/block.ts'
import type { Command } from '../../../protocol/kv/commands.ts'
import { keyText } from '../../../protocol/kv/key-text.ts'
import { commandOffset, commandsIn } from '../../../protocol/record.ts'
import { type Block, type Index, lastIndexOf } from '../../../raft/types.ts'
import { effectsKey } from '../../../storage/rows/row-format.ts'
import type { RowStore } from '../../../storage/rows/row-store.ts'
import type { LogReader } from '../../state-machine.ts'
import { readCommands } from '../commands/command-table.ts'
import {
  changesPerStep,
  type EffectList,
  isChangeList,
  type RecordedChange,
  readEffects
} from '../table/effects-row.ts'
import type { StateTable } from '../table/state-table.ts'
import type { Version } from '../table/version.ts'

interface OpenBlock {
  readonly block: Block
  readonly offsets: readonly number[]
}

/** A list of changes, as far as it has been searched. */
interface SearchedChanges {
  readonly changes: Iterable<RecordedChange>
  readonly rest: Iterator<RecordedChange, unknown>
  /** Deletions are left out, because they have no value, and there may be a million of them. */
  readonly byKey: Map<string, RecordedChange>
}

/** A read from disk brings this much of the log if at least this many wanted versions lie within that many records. */
const readAhead = { bytes: 65_536, versions: 8, records: 64 } as const

/** The history's access to the records in the log. */
export class RecordReader {
  readonly #store: RowStore
  readonly #readTurn: SharedTurn
  readonly #table: StateTable
  #log: LogReader | null = null
  /** Least recently used first. */
  #blocks: OpenBlock[] = []
  #decoded: { readonly block: Block; readonly index: Index; readonly commands: readonly Command[] } | null = null
  /** The effects that were last read from disk. Effects in a memtable are not cached, because they may still grow. */
  #stored: { readonly index: Index; readonly each: EffectList } | null = null
  /** The last search is kept for the next version: a transaction may have changed thousands of keys. */
  #searched: SearchedChanges | null = null

  constructor(store: RowStore, readTurn: SharedTurn, table: StateTable) {
    this.#store = store
    this.#readTurn = readTurn
    this.#table = table
  }

  attachLog(log: LogReader): void {
    this.#log = log
  }

  /** The last record that the log has compacted. */
  get base(): Index {
    return this.#log?.base ?? 0
  }

  /** The last record to compact so that at most `bytes` of the log remain. */
  endBefore(bytes: number): Index {
    return this.#log?.endBefore(bytes) ?? 0
  }

  /**
   * Reads blocks from the one that holds `from`; null if the log has compacted it. `done` is never called inside the
   * call.
   */
  blocks(from: Index, bytesMax: number, done: EagerDone<readonly Block[] | null>): void {
    if (this.#log === null)
      done(
        new StrettoError('UNAVAILABLE', 'the history is not available: no log is attached', { fate: 'not-applied' }),
        null
      )
    else this.#log.read(from, bytesMax, done)
  }

  /**
   * The recorded effects of a record, as far as it has been applied; undefined if its commands did what they say.
   * @throws StrettoError CORRUPT
   */
  effects(index: Index): EffectList | undefined {
    const unflushed = this.#table.effects(index)
    if (unflushed !== undefined) return unflushed.each
    if (this.#stored?.index !== index) {
      const key = effectsKey(index)
      const row = this.#store.get(key)
      if (row === undefined) return undefined
      this.#stored = { index, each: readEffects(key, row) }
    }
    return this.#stored.each
  }

  /**
   * Loads the values of the versions, which are sorted by `byLogPosition`, until `take` returns false. `gone`: the log
   * has compacted the record.
   */
  loadValues(versions: readonly Version[], take: (version: Version, gone: boolean) => boolean, done: EagerDone): void {
    let at = 0
    let unread: Index | null = null
    let ahead: readonly Block[] = []
    let filling: Iterator<undefined, void> | null = null
    const load = (): boolean => {
      const version = versions[at]
      if (version === undefined) return false
      // The effects of compacted records may be deleted, too.
      const gone = filling === null && version.index <= this.base
      if (filling === null && !gone) {
        const open = this.#find(version.index) ?? this.#keep(ahead.find(holding(version.index)))
        if (open === null) {
          unread = version.index
          return false
        }
        filling = this.#fill(version, open)
      }
      if (filling?.next().done === false) return true
      filling = null
      at++
      return take(version, gone)
    }
    const run = (error: Error | null): void => {
      if (error !== null) return done(error)
      this.#readTurn.run(load, error => {
        const index = unread
        unread = null
        if (error !== null || index === null) return done(error)
        const isDense =
          (versions[at + readAhead.versions]?.index ?? Number.POSITIVE_INFINITY) < index + readAhead.records
        this.#read(index, isDense, (error, blocks) => {
          ahead = blocks ?? []
          run(error)
        })
      })
    }
    run(null)
  }

  #find(index: Index): OpenBlock | null {
    const at = this.#blocks.findLastIndex(({ block }) => holding(index)(block))
    if (at === -1) return null
    const [open] = this.#blocks.splice(at, 1)
    this.#blocks.push(open!)
    return open!
  }

  /** A later block that cannot be read must not fail the read of this one. */
  #read(index: Index, readsAhead: boolean, done: EagerDone<readonly Block[] | null>): void {
    this.blocks(index, readsAhead ? readAhead.bytes : 0, (error, blocks) => {
      if (error !== null && readsAhead) this.#read(index, false, done)
      else done(error, blocks)
    })
  }

  #keep(block: Block | undefined): OpenBlock | null {
    if (block === undefined) return null
    const open = { block, offsets: recordOffsets(block) }
    if (this.#blocks.push(open) > this.#store.limits.openBlocksMax) this.#blocks.shift()
    return open
  }

  *#fill(version: Version, { block, offsets }: OpenBlock): Generator<undefined, void> {
    const { index, command: number } = version
    const at = offsets[index - block.first]!
    const effects = this.effects(index)
    const effect = effects === undefined ? 1 : (effects[number] ?? 0)
    let value: Uint8Array | null = null
    if (effect === 1) {
      const command = this.#commandsAt(block, at, index)[number]
      if (command?.op === 'put') value = command.value
    } else if (isBytes(effect)) value = effect
    else if (isChangeList(effect)) {
      const change = yield* this.#search(effect, version.key)
      if (change !== undefined) value = valueStoredBy(change, block.bytes, at)
    }
    if (value === null)
      throw new StrettoError('CORRUPT', `record ${index} does not contain the value that the history refers to`)
    // Copied, so that a small value does not keep its block alive.
    version.setValue(new Uint8Array(value), 0, value.length)
  }

  #commandsAt(block: Block, at: number, index: Index): readonly Command[] {
    if (this.#decoded?.block !== block || this.#decoded.index !== index) {
      this.#decoded = { block, index, commands: commandsOf(block.bytes, at) }
    }
    return this.#decoded.commands
  }

  /** Finds the change that has stored the key's value. Entries of indexes come last, so few searches reach them. */
  *#search(changes: Iterable<RecordedChange>, key: string): Generator<undefined, RecordedChange | undefined> {
    if (this.#searched?.changes !== changes)
      this.#searched = { changes, rest: changes[Symbol.iterator](), byKey: new Map() }
    const { rest, byKey } = this.#searched
    for (let passed = 1; !byKey.has(key); passed++) {
      const next = rest.next()
      if (next.done === true) break
      if (next.value[1] !== null) byKey.set(keyOfChange(next.value), next.value)
      if (passed % changesPerStep === 0) yield
    }
    return byKey.get(key)
  }
}

function holding(index: Index): (block: Block) => boolean {
  return block => block.first <= index && index <= lastIndexOf(block)
}

export function byLogPosition(a: Version, b: Version): number {
  return a.index - b.index || a.command - b.command
}

/** Decodes the commands of the applied record at `at`. */
export function commandsOf(bytes: Uint8Array, at: number): readonly Command[] {
  return readCommands(commandsIn(bytes, at), readU16(bytes, at + commandOffset.count))
}

/** The key as text; effects read from disk hold it as bytes. */
export function keyOfChange(change: RecordedChange): string {
  const [key] = change
  return typeof key === 'string' ? key : keyText(key as Uint8Array)
}

/** The value that one change stores (`row-format.ts`); null for a deletion. `at`: offset of the record in `bytes`. */
export function valueStoredBy(change: RecordedChange, bytes: Uint8Array, at: number): Uint8Array | null {
  const [, value, length] = change
  if (typeof value === 'number') return bytes.subarray(at + value, at + value + (length as number))
  return isBytes(value) ? value : null
}
