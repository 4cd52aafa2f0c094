// The row with the effects of a record is written in short steps, and has the bytes that one call of `pack` gives.
import { t } from 'tap'
import { pack } from '../../../lib/protocol/msgpack.ts'
import { addEffectsRow } from '../../../lib/state/kv/table/effects-row.ts'
import type { EffectChange } from '../../../lib/state/kv/table/memtable.ts'
import { RowBatch } from '../../../lib/storage/lsm/batch.ts'
import { effectsKey, verifyRow } from '../../../lib/storage/rows/row-format.ts'

class RecordingBatch extends RowBatch {
  row: Uint8Array = new Uint8Array(0)

  override allocate(key: Uint8Array, valueLength: number): Uint8Array {
    return (this.row = super.allocate(key, valueLength))
  }
}

for (const [commands, changes] of [
  [1, 65_535],
  [1, 65_536],
  [1_000, 4]
] as const) {
  t.test(`${commands} commands with ${changes} changes each`, async t => {
    const keys = Array.from({ length: changes }, (_, at) => String(at))
    const deletions = keys.map((key): EffectChange => [key, null])
    const each = Array.from({ length: commands }, () => deletions)
    const batch = new RecordingBatch()
    const steps = [...addEffectsRow(batch, { index: 7, revisionBefore: 3, each })].length
    const expected = pack([3, each.map(() => keys.map(key => [Buffer.from(key), null]))])
    t.equal(Buffer.compare(verifyRow(effectsKey(7), batch.row), expected), 0)
    t.ok(steps >= (commands * changes) / 256, `${steps} steps`)
  })
}
