// Writes the row with the effects of a record (layout: `row-format.ts`), which may list a million changes.
import { isBytes } from '../../../base/bytes.ts'
import { keyBytes } from '../../../protocol/kv/key-text.ts'
import { type MsgpackValue, pack } from '../../../protocol/msgpack.ts'
import type { RowBatch } from '../../../storage/lsm/batch.ts'
import { crcBytes, effectsKey, withChecksum } from '../../../storage/rows/row-format.ts'
import type { EffectChange, RecordEffects } from './memtable.ts'

const changesPerStep = 256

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
