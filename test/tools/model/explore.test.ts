// Random behaviours of the model find each planted error, and nothing without one.
import { t } from 'tap'
import { explore } from './explore.ts'
import { type PlantedError, plantedErrors } from './planted.ts'
import { type Step, take } from './rules.ts'
import type { BrokenRule } from './safety.ts'
import { nobody, startState } from './state.ts'

/** A seed that comes to the error soon, and the rule that it breaks. */
const findings: Readonly<Record<PlantedError, readonly [seed: number, rule: BrokenRule]>> = {
  'votes-twice': [2, 'election safety'],
  'votes-for-an-older-log': [3, 'leader completeness'],
  'sends-votes-before-the-disk': [6, 'election safety'],
  'acknowledges-before-the-disk': [2, 'leader completeness'],
  'commits-earlier-terms-by-counting': [7, 'leader completeness'],
  'changes-voters-at-once': [1, 'leader completeness'],
  'changes-again-before-the-commit': [1, 'leader completeness'],
  'counts-former-acknowledgements': [36, 'leader completeness'],
  'acknowledges-with-an-untrusted-log': [17, 'a leader can be elected']
}

for (const [name, text] of Object.entries(plantedErrors)) {
  t.test(text, async t => {
    const planted = name as PlantedError
    const [seed, rule] = findings[planted]
    const { found } = explore({ seed, planted, behavioursMax: 20_000 })
    t.equal(found?.rule, rule)
    t.ok(found!.steps.length < 40, 'only the steps that the error needs are left')
  })
}

t.test('a vote that a restart has lost does not return with the next restart', async t => {
  const disk = { end: { term: 0, index: 0 }, commit: 0, isCorrupt: false }
  const steps: readonly Step[] = [
    ['campaign', 'a.1'],
    ['requestVotes', 'a.1'],
    ['grantVote', 'b.1', 1, 'a.1']
  ]
  const voted = steps.reduce((state, step) => take(state, step)!, startState(null, ['a.1', 'b.1', 'c.1']))
  const withVote: Step = ['restart', 'b.1', { ...disk, term: 1, vote: 'a.1' }]
  t.ok(take(take(voted, withVote)!, withVote), 'a vote that has reached the disk stays')
  const forgot = take(voted, ['restart', 'b.1', { ...disk, term: 1, vote: nobody }])!
  t.equal(take(forgot, withVote), undefined)
})

t.test('without a planted error, no rule is broken', async t => {
  const { steps, found } = explore({ seed: 1, behavioursMax: 2_000 })
  t.equal(found, null)
  t.ok(steps > 50_000, `${steps} steps`)
})
