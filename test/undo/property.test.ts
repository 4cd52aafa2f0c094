// Checks the properties of `undo --writes` with fresh seeds.
import { t } from 'tap'
import { freshSeeds } from '../helpers/seeds.ts'
import { checkReplayProperty } from './replay-property.ts'
import { checkUndoProperty } from './undo-property.ts'

t.test('the keys are as in a replay without the chosen transactions, or the report names the difference', async t => {
  const outcomes = new Set<string>()
  // The fixed seeds make sure that the common outcomes occur.
  const common = [1, 4, 7]
  // These have a promotion that keeps a counter, a refused removal of a job, and the removal of a job that has run.
  const rare = [62_709, 62_499, 63_042]
  for (const seed of [...common, ...rare, ...freshSeeds(3)])
    for (const each of await checkReplayProperty(seed)) outcomes.add(each)
  for (const each of ['conflict', 'counterInUse', 'subtracted', 'returned', 'ran', 'changed', 'removedWithRun'])
    t.ok(outcomes.has(each), each)
})

t.test('records, indexes and counters agree after any undo, also if it or the leader is killed', async t => {
  let [undone, kept] = [0, 0]
  for (const seed of freshSeeds(4)) {
    const totals = await checkUndoProperty(seed)
    undone += totals.undone
    kept += totals.kept
  }
  t.ok(undone > 0 && kept > 0, `${undone} transactions were taken back, and ${kept} were kept`)
})
