// Checks the properties of `undo --writes` with fresh seeds.
import { t } from 'tap'
import { dailySeeds } from '../helpers/daily.ts'
import { checkReplayProperty } from './replay-property.ts'
import { checkUndoProperty } from './undo-property.ts'

t.test('the keys are as in a replay without the chosen transactions, or the report names the difference', async t => {
  const outcomes = new Set<string>()
  // The fixed seeds make sure that the common outcomes occur.
  for (const seed of [1, 4, 7, ...dailySeeds(3)]) for (const each of await checkReplayProperty(seed)) outcomes.add(each)
  for (const each of ['conflict', 'counterInUse', 'subtracted', 'returned', 'ran', 'changed'])
    t.ok(outcomes.has(each), each)
})

t.test('records, indexes and counters agree after any undo, also if it or the leader is killed', async t => {
  let [undone, kept] = [0, 0]
  for (const seed of dailySeeds(4)) {
    const totals = await checkUndoProperty(seed)
    undone += totals.undone
    kept += totals.kept
  }
  t.ok(undone > 0 && kept > 0, `${undone} transactions were taken back, and ${kept} were kept`)
})
