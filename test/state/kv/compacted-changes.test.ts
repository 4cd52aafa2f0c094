// The changes of the compaction revision itself are returned completely or refused, whatever has happened to the log.
import { deepStrictEqual } from 'node:assert'
import { t } from 'tap'
import { Random } from '../../../lib/base/random.ts'
import { HistoryHarness } from '../../helpers/machine/kv-history-model.ts'
import { del, increment, put } from './harness.ts'

t.test('amid flushes, compactions and crashes, the changes equal those of the model or are refused', async t => {
  const counts = { deletions: 0, refusals: 0 }
  for (let seed = 1; seed <= 12; seed++) {
    const random = new Random(seed)
    const story = new HistoryHarness(seed)
    const command = () => [put('a', `${random.below(99)}`), del('a'), increment('n'), del('n')][random.below(4)]!
    const cut = (): void => {
      const ends = story.log.ends.filter(end => end <= story.flushed.index)
      if (ends.length > 0) story.cut(ends[random.below(ends.length)]!)
    }
    const compact = () => story.order(Math.max(1, story.model.revision - random.below(3)))
    const steps = [compact, cut, () => story.flush(), () => story.crash()]
    for (let round = 0; round < 40; round++) {
      if (random.chance(0.7)) story.apply([command(), command()])
      steps[random.below(steps.length)]!()
      story.settle()
      const { compactedRevision: upTo, hasCompactedChanges } = story.machine
      if (upTo < 2) continue
      const changes = story.expectedChanges.filter(({ revision }) => revision === upTo)
      const expected = hasCompactedChanges ? changes.map(change => ({ ...change, before: null })) : 'COMPACTED'
      deepStrictEqual(story.changes({ after: upTo - 1, upTo, includesCompacted: true }), expected, `seed ${seed}`)
      deepStrictEqual(story.changes({ after: upTo - 2, upTo, includesCompacted: true }), 'COMPACTED')
      deepStrictEqual(story.changes({ after: upTo - 1, upTo }), 'COMPACTED')
      if (!hasCompactedChanges) counts.refusals++
      else if (changes[0]!.now === null) counts.deletions++
    }
  }
  t.ok(counts.deletions > 20 && counts.refusals > 20, JSON.stringify(counts))
})
