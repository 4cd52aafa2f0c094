// Which groups a worker reads in a round, and which jobs it claims, without a cluster.
import fc from 'fast-check'
import t from 'tap'
import type { Terms } from '../../../lib/queue/format/job-record.ts'
import { chooseNextJobs, noJob } from '../../../lib/queue/worker/next-jobs.ts'
import { groupOf, idsOf, inLine, noon, ready, scheduled, several, ticket, timed, timedTicket } from './entries.ts'
import { ScriptedWorker } from './scripted-worker.ts'

const [a, b, c] = [ticket('a', 0, 1, 5), ticket('b', 0, 2, 1), ticket('c', 0, 2, 2)]
const plain = several(6, id => ready(id))
const lineOf = (prefix: string, length: number, terms: Terms = {}) =>
  several(length, id => inLine(id, 0, terms), prefix)
const choosing = (slots: number) => new ScriptedWorker(slots).afterPromotion(timedTicket('x'))

void t.test('the slots go to the highest priorities, and within one to the groups with the fewest jobs', async t => {
  const priorities = fc.array(fc.constantFrom(0, 0, 1, 5), { maxLength: 6 }).map(list => list.toSorted((x, y) => y - x))
  const group = fc.record({ running: fc.nat(3), offer: fc.record({ priorities, beyond: fc.constant(noJob) }) })
  const property = fc.property(fc.array(group, { maxLength: 5 }), fc.nat(12), (groups, slots) => {
    const counts = chooseNextJobs(slots, groups)
    const ranks = groups.map(({ offer, running }) =>
      offer.priorities.map((priority, at) => running + at - 100 * priority)
    )
    const sorted = (lists: number[][]): number[] => lists.flat().toSorted((x, y) => x - y)
    const started = sorted(ranks.map((list, at) => list.slice(0, counts.get(groups[at]!) ?? 0)))
    const total = [...counts.values()].reduce((sum, count) => sum + count, 0)
    return total === started.length && started.join() === sorted(ranks).slice(0, slots).join()
  })
  t.doesNotThrow(() => fc.assert(property))
})

void t.test('among equals, the group that was served last goes last', async t => {
  const groups = [0, 1].map(running => ({ running, offer: { priorities: [0, 0, 0], beyond: noJob } }))
  const served = (slots: number) =>
    Array.from(chooseNextJobs(slots, groups), ([{ running }, count]) => [running, count])
  t.same(served(2), [
    [0, 1],
    [1, 1]
  ])
  t.same(served(3), [
    [1, 1],
    [0, 2]
  ])
})

void t.test('only the groups that would get a slot are read, and only as deep as their shares', async t => {
  t.equal(new ScriptedWorker(2).finds(c, b, a), 'read-groups a b to depth 2')
  t.equal(new ScriptedWorker(7).finds(a, b, c), 'read-groups a b c to depth 4')
  t.equal(new ScriptedWorker(99).finds(a, ticket('urgent', 1, 9)), 'read-groups urgent to depth 33')
  t.equal(new ScriptedWorker(1).finds(a, ready('urgent', 1)), 'claim urgent')
  t.equal(new ScriptedWorker(1).finds(ticket('x', 255), ticket('y', 255), a), 'read-groups x y to depth 2')
  const worker = new ScriptedWorker(3)
  worker.running.set('a', 3).set(null, 3)
  t.equal(worker.finds(a, b, ...plain), 'read-groups b to depth 4')
})

void t.test('if the groups can start nothing, further ones are read, five times at most', async t => {
  const worker = new ScriptedWorker()
  const tickets = several(200, (id, at) => ticket(id, Math.max(0, 2 - at), at < 2 ? 9 : 1))
  worker.finds(...tickets)
  const reads: (readonly string[])[] = []
  while (worker.request?.kind === 'read-groups') {
    reads.push(worker.request.groups)
    worker.findsGroups(...worker.request.groups.map(id => groupOf(tickets[Number(id)]!, [])))
  }
  t.same(
    reads.map(groups => [groups[0], groups.length]),
    [
      ['0', 1],
      ['1', 32],
      ['33', 32],
      ['65', 32],
      ['97', 32]
    ]
  )
})

void t.test('the jobs without a group take their turn like one group', async t => {
  const worker = new ScriptedWorker()
  t.same([worker.finds(a, ...plain), worker.claims()], ['claim 0', 'read-front 32'])
  worker.revision = 200
  for (const earlier of [a, b, ticket('c', 0, 100, 0)]) {
    worker.finds(earlier, ...plain)
    t.equal(worker.findsGroups(groupOf(earlier, [inLine('grouped')])), 'claim grouped')
    worker.claims()
  }
  t.equal(worker.finds(ticket('a', 0, 100, 2), ...plain), 'claim 0')
})

void t.test('jobs without a group start by priority and due time, even if a clock is ahead', async t => {
  const front = [ready('urgent', 1, {}, 9), ready('second', 0, {}, 5), ready('ahead', 0, {}, 2 * noon)]
  t.equal(
    new ScriptedWorker(5).finds(...front, timed('first', 4), timed('now', noon)),
    'claim urgent first second ahead now'
  )
})

void t.test(
  'a group with two tickets has the higher priority and the earlier place, and loses the obsolete one',
  async t => {
    const worker = new ScriptedWorker()
    const valid = ticket('a', 1, 9)
    t.equal(worker.finds(ticket('b', 1, 5), valid, a), 'read-groups a to depth 2')
    t.equal(worker.findsGroups(groupOf(valid, [inLine('job', 1)])), 'claim job (remove a)')
    t.match(worker.request, { plans: [Object, { entries: [a] }] })
  }
)

void t.test('no job takes the slot of one that stands behind the front', async t => {
  const wide = (left: string[] = []) => Object.assign(new ScriptedWorker(), { free: 80, left })
  const urgent = several(32, (id, at) => ready(id, at < 5 ? 9 : 1))
  t.match(wide().finds(a, ...urgent, timed('lesser', 1)), /^claim 0 .* 31$/)
  t.match(wide().finds(a, ...urgent.slice(1)), /^read-groups a/)
  t.match(wide().finds(ticket('a', 2), ...urgent), /^read-groups a/)
  t.equal(wide(idsOf(urgent)).finds(...urgent, timed('lesser', 1)), 'claim lesser', 'unless it cannot be reached')
  const sharing = Object.assign(wide(idsOf(urgent.slice(1))), { free: 8 })
  t.equal(sharing.finds(a, ...several(32, id => timed(id, 1))), 'read-groups a to depth 5')

  const tickets = several(32, id => ticket(id, 1))
  const worker = wide()
  worker.finds(...tickets, ready('lesser'))
  t.notMatch(worker.findsGroups(...tickets.map(each => groupOf(each, []))), /lesser/)
})

void t.test('the groups behind the front get a slot before a running one, unless all are running', async t => {
  const tickets = several(32, id => ticket(id))
  const worker = new ScriptedWorker()
  for (const { id } of tickets) worker.running.set(id, 1)
  t.equal(worker.finds(...tickets), 'read-groups 0 to depth 2')
  const other = new ScriptedWorker(2)
  for (const { id } of tickets.slice(1)) other.running.set(id, 5)
  t.equal(other.finds(...tickets), 'read-groups 0 to depth 2')
})

void t.test('no job overtakes a delayed one that is not promoted yet', async t => {
  const front = [ready('higher', 2, {}, 9), ready('same', 1, {}, 5), ready('later', 1, {}, 6), ready('lower', 0)]
  t.equal(choosing(9).finds(scheduled('due', { priority: 1 }, 5), a, ...front), 'claim higher same')
  t.equal(choosing(9).finds(timedTicket('g', 1), ...plain), 'claim')
  for (const tickets of [[], [a]]) {
    const worker = choosing(9)
    t.equal(
      worker.finds(scheduled('due', { group: 'a', priority: 1 }), ...tickets, ...plain),
      'read-groups a to depth 10'
    )
    t.equal(
      worker.findsGroups(tickets.length === 0 ? groupOf(a, [], { status: null }) : groupOf(a, lineOf('a', 1))),
      'claim'
    )
  }
})

void t.test('at equal priority, only as many slots wait for a promotion as can be used', async t => {
  t.equal(choosing(6).finds(timedTicket('g'), ...plain), 'claim 0 1 2 3 4')
  const grouped = choosing(6)
  grouped.finds(scheduled('due', { group: 'a' }, 5), a, ...plain)
  t.equal(grouped.findsGroups(groupOf(a, lineOf('a', 1))), 'claim 0 1 2 3 a0')
  t.equal(choosing(8).finds(scheduled('due', {}, 5), a, ready('0')), 'read-groups a to depth 7')
  const cut = new ScriptedWorker(8)
  cut.finds(a, ...plain)
  t.equal(
    cut.findsGroups(groupOf(a, lineOf('a', 2), { isCut: true })),
    'claim 0 1 2 3 a0',
    'a long line keeps its share'
  )
})

void t.test('the next promotion prefers a line only if it has run out of jobs', async t => {
  for (const [group, hasRunOut] of [
    ['a', true],
    ['a', false],
    [undefined, true],
    [undefined, false]
  ] as const) {
    const worker = new ScriptedWorker()
    const flood = several(300, id => scheduled(id, { group: id }))
    const urgent = several(9, id => scheduled(id, { group, priority: 1 }, 5), 'urgent')
    const front = flood.slice(0, 32)
    worker.finds(...front)
    t.match(worker.findsDelayed([...flood, ...urgent]), /^promote urgent0 \d/)
    worker.promotes()
    worker.finds(...front, ...(hasRunOut || group !== undefined ? [] : [ready('urgent0', 1)]))
    if (group !== undefined)
      worker.findsGroups(groupOf(a, hasRunOut ? [] : several(3, id => inLine(id, 1)), { isCut: !hasRunOut }))
    worker.claims()
    t.equal(worker.finds(...front).includes('urgent1'), hasRunOut)
  }
})

void t.test('a whole window of a line is read if its jobs may be sorted again or skipped', async t => {
  const next = (line: ReturnType<typeof lineOf>, isCut = true): string => {
    const worker = Object.assign(new ScriptedWorker(2), { left: ['left'] })
    worker.finds(a, b)
    return worker.findsGroups(groupOf(a, [inLine('first'), ...line], { isCut }), groupOf(b, lineOf('b', 1)))
  }
  const ordered = { concurrency: 1 }
  for (const line of [lineOf('a', 1, ordered), lineOf('a', 62, { isRun: true }), [inLine('left')]])
    t.equal(next(line), 'read-groups a to depth 64')
  for (const text of [next(lineOf('a', 1)), next(lineOf('a', 63, ordered)), next(lineOf('a', 1, ordered), false)])
    t.equal(text, 'claim first b0')
})

void t.test('after groups that were all ordered, the next ones are read with their windows at once', async t => {
  for (const [concurrency, depth] of [
    [1, 64],
    [2, 2]
  ]) {
    const worker = new ScriptedWorker(2)
    const line = lineOf('a', 2, { concurrency: 1 })
    worker.finds(a, b)
    worker.findsGroups(groupOf(a, line, { isCut: true }), groupOf(b, [line[0]!, inLine('b', 0, { concurrency })]))
    worker.findsGroups(groupOf(a, line))
    worker.claims()
    t.equal(worker.finds(b, c), `read-groups b c to depth ${depth}`)
  }
})

void t.test('a group whose jobs the worker leaves is passed over for a second', async t => {
  const worker = Object.assign(new ScriptedWorker(2), { left: ['a0'] })
  worker.finds(a, b)
  t.equal(
    worker.findsGroups(groupOf(a, lineOf('a', 1)), groupOf(b, lineOf('b', 2))),
    'leave-tickets a until 1000, claim b0 b1'
  )
})

void t.test('an ordered group does not start a job that is newer than the read of the delayed ones', async t => {
  const worker = new ScriptedWorker()
  worker.finds(a)
  t.equal(
    worker.findsGroups(groupOf(a, [{ ...inLine('new', 0, { concurrency: 1 }, noon + 1), modRevision: 101 }])),
    'claim'
  )
})
