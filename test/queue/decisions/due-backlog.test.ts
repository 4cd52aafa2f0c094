// In which order a worker promotes the delayed jobs that are due.
import t from 'tap'
import type { Candidate } from '../../../lib/queue/store/job-table.ts'
import {
  dueJobsMax,
  mayFollowUnseen,
  needsPromotion,
  noBacklog,
  refreshBacklog,
  takePromotionBatch
} from '../../../lib/queue/worker/due-backlog.ts'
import { idsOf, inLine, noon, scheduled, several, timedTicket } from './entries.ts'

const backlogOf = (jobs: Candidate[], tickets: Candidate[] = [], earlier = noBacklog) =>
  refreshBacklog(earlier, { jobs, tickets }, { revision: 10, time: noon }, ({ id }) => id.startsWith('left'))

void t.test('a line has its retry first, and then goes by priority, due time and commit', async t => {
  const job = (id: string, time: number, modRevision = 1, terms = {}) => ({
    ...scheduled(id, { group: 'g', ...terms }, time),
    modRevision
  })
  const { lines } = backlogOf([
    job('last', noon),
    job('third', 5, 4),
    job('first', 5, 2),
    job('second', 5, 3),
    job('urgent', 5, 9, { priority: 1 }),
    job('retry', 7, 9, { group: undefined, holds: 'g' }),
    job('left', 1),
    job('not due', noon + 1)
  ])
  t.same(
    lines.get('g')!.map(({ id, tiesBehind }) => `${id} ${tiesBehind}`),
    ['retry 0', 'urgent 0', 'first 2', 'second 1', 'third 0', 'last 0']
  )
})

void t.test('the line that has been due longest comes first, and the jobs of 0.3.0 have one of their own', async t => {
  const jobs = [scheduled('a', {}, 1), scheduled('b', { priority: undefined }, 3), scheduled('c', { group: 'g' }, 2)]
  t.strictSame([...backlogOf(jobs).lines.keys()], [null, 'g', undefined])
})

void t.test('a batch has enough urgent jobs for the slots, and is shared evenly beyond that', async t => {
  const line = (group: string, priority: number) => several(300, id => scheduled(id, { group, priority }), group)
  const jobs = [...line('a', 0), ...line('b', 1)]
  const shares = (slots: number, backlog = backlogOf(jobs)) =>
    ['a', 'b'].map(group => takePromotionBatch(backlog, slots).batch.jobs.filter(({ id }) => id[0] === group).length)
  t.same(
    [shares(1), shares(100), shares(200)],
    [
      [64, 64],
      [28, 100],
      [0, 200]
    ]
  )
  const { rest } = takePromotionBatch(backlogOf(jobs), 200)
  t.same([rest.lines.get('a')!.length, rest.lines.get('b')![0]!.id], [300, 'b200'])
  t.same(shares(200, backlogOf(jobs, [], rest)), [200, 0], 'a line that has promoted jobs lets the others go first')
  t.same(shares(200, backlogOf(jobs, [], backlogOf([], [], rest))), [0, 200], 'which is forgotten with its last job')
})

void t.test('the most urgent tickets are promoted first, and the backlog ends with its last entry', async t => {
  const tickets = [
    timedTicket('left'),
    timedTicket('later', 0, noon + 1),
    ...several(130, (id, at) => timedTicket(id, at))
  ]
  const { batch, rest } = takePromotionBatch(backlogOf([scheduled('a', {})], tickets), 1)
  t.same([batch.tickets.length, idsOf(rest.tickets)], [128, ['1', '0']])
  t.same([needsPromotion(rest), needsPromotion(takePromotionBatch(rest, 1).rest)], [true, false])
})

void t.test('a job may follow an unseen one if it is newer than the read, or than what that has reached', async t => {
  const job = (time: number, modRevision = 1) => ({ ...inLine('a', 0, {}, time), modRevision })
  const answers = (due: Candidate[], ...jobs: Candidate[]) => jobs.map(each => mayFollowUnseen(backlogOf(due), each))
  t.same(answers([scheduled('b', {})], job(noon + 1, 11), job(noon, 11), job(noon + 1, 10)), [true, false, false])
  t.same(answers([scheduled('of 0.3.0', { priority: undefined }, 5)], job(5), job(6)), [false, true])
  const flood = several(dueJobsMax, (id, at) => scheduled(id, {}, at + 1), 'left')
  t.same(answers(flood.with(0, scheduled('b', {})), job(dueJobsMax), job(dueJobsMax + 1)), [false, true])
  t.same(answers(flood, job(dueJobsMax + 1)), [false])
})
