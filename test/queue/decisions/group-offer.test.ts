// Which jobs of its line a group can start.
import t from 'tap'
import { encodeText } from '../../../lib/client/values/encoding.ts'
import type { Terms } from '../../../lib/queue/format/job-record.ts'
import type { Candidate } from '../../../lib/queue/store/job-table.ts'
import type { GroupState } from '../../../lib/queue/worker/group-state.ts'
import { offerOf, type VisitView } from '../../../lib/queue/worker/group-visit.ts'
import { groupOf, idsOf, inLine, noon, scheduled, several, stored, ticket } from './entries.ts'

/** The ids of the offered jobs, and what the offer says about the jobs behind them. */
function offer(line: Candidate[], state: Partial<GroupState> = {}, view: Partial<VisitView> = {}): string {
  const { jobs, beyond, isLeft, awaitsPromotion } = offerOf(groupOf(ticket('g'), line, state), {
    now: noon,
    unpromoted: undefined,
    mayFollowUnseen: ({ id }) => id === 'new',
    isLeft: ({ id }) => id === 'left',
    ...view
  })
  const notes = [beyond >= 0 && `(then ${beyond})`, isLeft && '(left)', awaitsPromotion && '(promote)']
  return [...idsOf(jobs), ...notes.filter(Boolean)].join(' ')
}
const lineOf = (ids: string, terms: Terms = {}) => ids.split(' ').map(id => inLine(id, 0, terms))
const claim = (id: string, version = 1) => stored(`running/g\0worker.1/${id}`, null, version)
const ordered = { concurrency: 1 }

void t.test('a group offers what its concurrency, its rate and its pause allow', async t => {
  t.equal(offer(lineOf('a b c', { concurrency: 3 }), { running: [claim('x')] }), 'a b')
  t.equal(
    offer(lineOf('a b c', { rateMax: 3, ratePerMs: 1000 }), { rate: encodeText(`[[${noon + 1},1],[${noon},5]]`) }),
    'a b'
  )
  t.equal(offer(lineOf('a'), { settings: { isPaused: true } }), '')
  t.equal(offer(lineOf('a'), { status: null }), '')
})

void t.test('a job that waits for room counts only in an ordered group', async t => {
  t.equal(offer(lineOf('a b', { concurrency: 2 }), { running: [claim('x', 2), claim('y')] }), 'a')
  t.equal(offer(lineOf('a b', ordered), { running: [claim('x', 2)] }), '')
  t.equal(
    offer(lineOf('a', { concurrency: 2 }), { running: several(1000, id => claim(id, 2)) }),
    '',
    'or among too many'
  )
})

void t.test('an ordered group waits for its retry, unless an operator has raised its concurrency', async t => {
  const retry = scheduled('retry', { holds: 'g', priority: 2, ...ordered }, 9)
  const holder = stored(retry.key, encodeText(''))
  t.same(
    [{}, ordered, { concurrency: 2 }].map(settings => offer(lineOf('a'), { holder, settings })),
    ['', '', 'a']
  )
  t.equal(offer([inLine('a', 5, ordered)], { holder }, { unpromoted: retry }), '(then 2) (promote)')
})

void t.test('only a group that is not ordered passes over a job', async t => {
  t.same([offer(lineOf('left a')), offer(lineOf('left')), offer(lineOf('left a', ordered))], ['a', '(left)', '(left)'])
  t.same(
    [offer(lineOf('new')), offer(lineOf('new a', ordered)), offer([inLine('new', 255, ordered)])],
    ['new', '', 'new']
  )
  t.equal(offer(lineOf('left'), {}, { unpromoted: scheduled('due', {}, 9) }), '(then 0) (promote)')
})

void t.test('the runs of one schedule do not overlap', async t => {
  const [run, dead] = [{ isRun: true }, { isRun: true, isDeadRun: true }]
  t.equal(offer([...lineOf('a', run), ...lineOf('a@1 b@1 b@2', dead)]), 'a b@1')
  t.equal(offer(lineOf('a b', run), { running: [claim('a@1')] }), 'b')
  t.equal(offer(lineOf('a@1@2', dead), { running: [claim('a@1')] }), '(left)')
  t.equal(offer(lineOf('a a@1', run)), 'a a@1', 'the id of another schedule may look like that of a dead run')
  t.equal(offer(lineOf('a'), { running: [claim('a@1')] }), 'a', 'and so may that of an ordinary job')
  t.equal(offer([inLine('a'), ...lineOf('a@1', dead)]), 'a a@1')
})

void t.test('a visit takes a suspect alone, at most 32 jobs, and not the last known one of a longer line', async t => {
  const [suspect, other] = [inLine('suspect', 0, { losses: 1 }), inLine('a')]
  t.same([offer([suspect, other]), offer([other, suspect])], ['suspect (then 0)', 'a (then 0)'])
  t.match(offer(several(40, id => inLine(id))), / 31 \(then 0\)$/)
  t.equal(offer(lineOf('a b c'), { isCut: true }), 'a b (then 0)')
})

void t.test('the offer ends where a delayed job belongs that is not promoted yet', async t => {
  const line = [inLine('a', 2, {}, 9), inLine('b', 1, {}, 5), inLine('c', 1, {}, 6)]
  const beside = (id: string, priority: number, state = {}) =>
    offer(line, state, { unpromoted: scheduled(id, { priority }, 5) })
  t.same(
    [3, 1, 0].map(priority => beside('due', priority)),
    ['(then 3) (promote)', 'a b (then 1) (promote)', 'a b c (then 0) (promote)']
  )
  t.equal(beside('b', 1), 'a b c', 'another worker has promoted it')
  t.equal(beside('due', 0, { status: null }), '(then 0) (promote)')
  t.equal(beside('due', 3, { settings: ordered, running: [claim('x')] }), '')
  t.equal(offer(lineOf('left a'), { isCut: true }, { unpromoted: scheduled('due', {}, 9) }), 'a')
})
