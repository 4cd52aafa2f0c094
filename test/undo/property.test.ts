// Checks the property of `undo --writes` with fresh seeds.
import { t } from 'tap'
import { dailySeeds } from '../helpers/daily.ts'
import { checkUndoProperty } from './undo-property.ts'

t.test('records, indexes and counters agree after any undo', async t => {
  let [undone, kept] = [0, 0]
  for (const seed of dailySeeds(6)) {
    const totals = await checkUndoProperty(seed)
    undone += totals.undone
    kept += totals.kept
  }
  t.ok(undone > 0 && kept > 0, `${undone} transactions were taken back, and ${kept} were kept`)
})
