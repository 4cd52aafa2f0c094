// The list of recent deletions gives the keys that a model gives, within its memory.
import fc from 'fast-check'
import { t } from 'tap'
import { type Deletion, RecentDeletions } from '../../../lib/state/kv/history/recent-deletions.ts'
import { stateLimits } from '../../../lib/storage/rows/limits.ts'

const key = fc.nat(9).map(String)

t.test('a reader gets each key that has lost its life of that revision once, in order', async t => {
  const range = fc.record({ from: key, to: fc.option(key), reverse: fc.boolean() })
  const changes = fc.array(fc.uniqueArray(key), { maxLength: 30, size: 'max' })
  const { failed, counterexample } = fc.check(
    fc.property(changes, range, fc.integer({ min: 1, max: 5 }), (revisions, range, deletionsPerRun) => {
      const list = new RecentDeletions({ ...stateLimits, deletionsPerRun }, 2_000)
      const created = new Map<string, number>()
      const all: Deletion[] = []
      for (const [at, keys] of revisions.entries()) {
        for (const key of keys) {
          const createRevision = created.get(key)
          if (createRevision === undefined) created.set(key, at + 1)
          else list.add(all[all.push({ key, createRevision, revision: at + 1 }) - 1]!)
          if (createRevision !== undefined) created.delete(key)
        }
      }
      for (let revision = 0; revision <= revisions.length; revision++) {
        const later = all.filter(each => each.revision > revision)
        const deleted = list.since(revision, revisions.length, range)
        // About twenty deletions fit into the memory, beside those that are not in a run yet.
        if (deleted === null ? later.length < 15 : later.length > 25) return false
        if (deleted === null) continue
        const found: string[] = []
        for (let next = deleted.key; next !== null; next = deleted.key) if (deleted.take()) found.push(next)
        const expected = later
          .filter(
            ({ key, createRevision }) => createRevision <= revision && key >= range.from && key < (range.to ?? 'z')
          )
          .map(({ key }) => key)
          .toSorted()
        if (found.join() !== (range.reverse ? expected.toReversed() : expected).join()) return false
      }
      return true
    }),
    { numRuns: 500 }
  )
  t.notOk(failed, 'the model agrees', { counterexample })
})

t.test('a reader passes none of the newest deletions that came before its revision', async t => {
  const list = new RecentDeletions(stateLimits, 2_000)
  for (const revision of [2, 3, 4]) list.add({ key: String(revision), createRevision: 1, revision })
  t.equal(list.since(3, 4, { from: '', to: null, reverse: false })!.key, '4')
})
