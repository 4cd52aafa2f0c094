// Writes and reads the row with the effects of a record (layout: `row-format.ts`), which may list a million changes.
import { concatBytes, isBytes } from '../../../base/bytes.ts'
import { keyBytes } from '../../../protocol/kv/key-text.ts'
import { arrayAt, type MsgpackValue, pack, skipValues, unpack } from '../../../protocol/msgpack.ts'
import type { RowBatch } from '../../../storage/lsm/batch.ts'
import { corruptRow, crcBytes, effectsKey, verifyRow, withChecksum } from '../../../storage/rows/row-format.ts'
import type { EffectChange, RecordEffects } from './memtable.ts'

export const changesPerStep = 256
/** A row up to this size is decoded at once, which is faster if it has many short lists. */
const shortRowBytes = 65_536

/** One of several changes by a command. Its key is text in a memtable, and bytes in a row. */
export type RecordedChange = readonly MsgpackValue[]
/** The effects of the commands of a record, in order; missing ones at the end changed nothing. */
export type EffectList = readonly (number | Uint8Array | Iterable<RecordedChange>)[]

/** Encodes the row in parts, and pauses between them. */
export function* addEffectsRow(batch: RowBatch, effects: RecordEffects): Generator<undefined, void> {
  const { index, revisionBefore, each } = effects
  const parts = [packArrayHeader(2), pack(revisionBefore), packArrayHeader(each.length)]
  /** Values of the row that follow the parts. */
  let values: MsgpackValue[] = []
  let changes = 0
  const endPart = (): void => {
    parts.push(pack(values).subarray(packArrayHeader(values.length).length))
    values = []
    changes = 0
  }
  for (const effect of each) {
    if (typeof effect === 'number' || isBytes(effect)) values.push(effect)
    else if (effect.length <= changesPerStep) {
      values.push(effect.map(packChange))
      changes += effect.length
    } else {
      endPart()
      parts.push(packArrayHeader(effect.length))
      for (let at = 0; at < effect.length; at += changesPerStep) {
        values = effect.slice(at, at + changesPerStep).map(packChange)
        endPart()
        yield
      }
    }
    if (changes < changesPerStep) continue
    endPart()
    yield
  }
  endPart()
  const rowKey = effectsKey(index)
  const row = batch.allocate(
    rowKey,
    parts.reduce((sum, { length }) => sum + length, crcBytes)
  )
  let at = 0
  for (const part of parts) {
    row.set(part, at)
    at += part.length
  }
  withChecksum(rowKey, row)
  yield
}

/**
 * The changes of a long row are decoded only while they are iterated, and are not kept. A million of them would
 * otherwise take as long as an election timeout.
 * @throws StrettoError CORRUPT
 */
export function readEffects(rowKey: Uint8Array, row: Uint8Array): EffectList {
  const bytes = verifyRow(rowKey, row)
  const fields = arrayAt(bytes, 0)
  const effects = fields && arrayAt(bytes, skipValues(bytes, fields.first, 1))
  if (effects === null) throw corruptRow(rowKey)
  if (bytes.length <= shortRowBytes) return (unpack(bytes) as readonly MsgpackValue[])[1] as EffectList
  let end = effects.first
  return Array.from({ length: effects.length }, () => {
    const at = end
    end = skipValues(bytes, at, 1)
    const changes = arrayAt(bytes, at)
    if (changes === null) return unpack(bytes.subarray(at, end)) as number | Uint8Array
    return { [Symbol.iterator]: () => unpackChanges(bytes, changes.first, changes.length) }
  })
}

function* unpackChanges(bytes: Uint8Array, first: number, length: number): Generator<RecordedChange, void> {
  let at = first
  for (let left = length; left > 0; left -= changesPerStep) {
    const count = Math.min(left, changesPerStep)
    const end = skipValues(bytes, at, count)
    yield* unpack(concatBytes([packArrayHeader(count), bytes.subarray(at, end)])) as readonly RecordedChange[]
    at = end
  }
}

export function isChangeList(effect: EffectList[number]): effect is Iterable<RecordedChange> {
  return typeof effect !== 'number' && !isBytes(effect)
}

function packChange(change: EffectChange): MsgpackValue {
  const key = keyBytes(change[0])
  return change.length === 2 ? [key, change[1]] : [key, change[1], change[2]]
}

/** The bytes with which msgpack begins an array of this length. */
function packArrayHeader(length: number): Uint8Array {
  if (length < 16) return Uint8Array.of(0x90 + length)
  if (length < 0x1_0000) return Uint8Array.of(0xdc, length >>> 8, length)
  return Uint8Array.of(0xdd, length >>> 24, length >>> 16, length >>> 8, length)
}
