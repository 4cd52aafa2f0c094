// What a visit makes of the ticket of a group, also if the group changes between its read and its commit.
import t, { type Test } from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { orderOf, parseWaiting, sectionOf } from '../../lib/queue/format/queue-keys.ts'
import type { JobGroupLimits } from '../../lib/queue/queue-options.ts'
import { readGroups } from '../../lib/queue/worker/group-state.ts'
import { readQueueFront } from '../../lib/queue/worker/queue-front.ts'
import { jobTableOf, visitGroup } from '../helpers/sim/group-visits.ts'
import { SimQueue } from '../helpers/sim/sim-queues.ts'

/** A group with jobs of these priorities, whose ids count from 0. */
async function groupWith(t: Test, priorities: number[], limits: JobGroupLimits = {}) {
  const q = await SimQueue.start(t)
  const raw = q.db.namespace('\0jobqueue\0jobs\0')
  let serial = 0
  const add = (priority: number) => q.queue.add(0, { id: `${serial++}`, group: { name: 'g', ...limits }, priority })
  for (const priority of priorities) await q.sim.end(add(priority))
  const status = async (): Promise<string> => (await q.sim.end(raw.get('turn/g')))?.value ?? ''
  const state = async (): Promise<string> => {
    const key = await status()
    return key === '' ? 'closed' : key.startsWith('~') ? 'rests' : `${sectionOf(key)} ${parseWaiting(key).priority}`
  }
  return { q, raw, add, status, state }
}

void t.test('the ticket gets the priority of the next job, unless a more urgent one has been added', async t => {
  const { q, add, state } = await groupWith(t, [9, 5, 0])
  await visitGroup(q, 1, () => add(6))
  t.equal(await state(), 'ticket 9')
  await visitGroup(q, 1, () => add(5))
  t.equal(await state(), 'ticket 5')
  await visitGroup(q, 3, () => add(0))
  t.equal(await state(), 'ticket 5', 'and the group is not closed over a new job')
  await visitGroup(q, 1)
  t.same([await state(), await visitGroup(q, 0)], ['closed', false])
})

void t.test('a visit that starts nothing corrects the ticket, and keeps its place', async t => {
  const { q, status, state } = await groupWith(t, [9, 5, 5])
  const place = async () => [parseWaiting(await status()).time, orderOf(await status())]
  const before = await place()
  await q.sim.end(q.queue.remove('0'))
  t.same([await visitGroup(q, 0), await state(), await place()], [true, 'ticket 5', before])
  t.equal(await visitGroup(q, 0), false, 'a right ticket is not written again')
  const { revision } = await q.sim.end(q.db.read('-'))
  await visitGroup(q, 1)
  t.ok((await place())[0]! >= revision, 'a start puts the group behind the others')
})

void t.test('a full group rests, unless a job has ended or the settings have changed meanwhile', async t => {
  const { q, state } = await groupWith(t, [0, 0, 0, 0], { concurrency: 2 })
  await visitGroup(q, 1)
  await visitGroup(q, 1, () => q.queue.remove('0', { force: true }))
  t.equal(await state(), 'ticket 0')
  t.equal(await visitGroup(q, 1, () => q.queue.group('g').setLimits({ concurrency: 1 })), false)
  await visitGroup(q, 0)
  t.same([await state(), (await q.keys()).includes('rate/g')], ['rests', false])
})

void t.test('a start counts towards the rate even beside a job without one', async t => {
  const { q, add, state } = await groupWith(t, [1], { rate: { max: 1, per: '1h' } })
  await q.sim.end(Promise.all([q.queue.add(0, { group: 'g', priority: 1 }), add(0)]))
  await visitGroup(q, 2)
  t.equal(await state(), 'timedTicket 0')
})

void t.test('a line is read to a depth, and an ordered one is sorted by priority and commit', async t => {
  const { q, raw } = await groupWith(t, [])
  const ordered = '{"concurrency":1}'
  const positions = [
    ['ff', 5, 'first', ordered],
    ['ff', 1, 'second', ordered],
    ['fe', 9, 'urgent', ordered],
    ['ff', 2, 'delayed', '{"concurrency":1,"wasDelayed":true}'],
    ['ff', 3, 'unordered', '']
  ] as const
  for (const [rank, time, id, terms] of positions)
    await q.sim.end(raw.put(`line/g\0#${rank}0000000000${time}000!${id}`, terms))
  await q.sim.end(raw.put('held/g', 'a position that a client of 0.2.1 has removed'))
  await q.sim.end(readQueueFront(jobTableOf(q), 1, {}))
  for (const groups of [['g'], ['other', 'g']]) {
    const read = async (depth: number) => (await q.sim.end(readGroups(jobTableOf(q), groups, depth))).at(-1)!
    const [{ line, isCut, holder }, part] = [await read(9), await read(2)]
    t.same(
      [line.map(({ id }) => id), isCut, holder],
      [['urgent', 'delayed', 'unordered', 'first', 'second'], false, null]
    )
    t.same([part.line.length, part.isCut], [2, true])
  }
})

void t.test('a single group is read without a log entry, and several are if they are too large together', async t => {
  const { q, raw } = await groupWith(t, [0])
  await q.sim.end(raw.put('held/g', 'position'))
  const readDespite = (method: string, code: StrettoError['code'], ...groups: string[]) => {
    const jobs = jobTableOf(q)
    const fail = (): never => {
      throw new StrettoError(code, 'planted')
    }
    Object.assign(jobs.store, { [method]: fail })
    return q.sim.end(
      readGroups(jobs, groups, 2).then(
        states => states.map(({ group }) => group),
        () => code
      )
    )
  }
  t.same(await readDespite('txn', 'TIMED_OUT', 'g'), ['g'])
  t.same(await readDespite('txn', 'TOO_LARGE', 'g', 'h'), ['g', 'h'])
  t.same([await readDespite('page', 'COMPACTED', 'g'), await readDespite('get', 'COMPACTED', 'g', 'h')], [[], ['h']])
  t.equal(await readDespite('txn', 'TIMED_OUT', 'g', 'h'), 'TIMED_OUT')
  for (const method of ['page', 'get']) t.equal(await readDespite(method, 'TIMED_OUT', 'g'), 'TIMED_OUT')
})

void t.test('the front has the first entries of each section, and needs no more reads than that takes', async t => {
  const { q, raw } = await groupWith(t, [0])
  const kinds = { s: { delay: '1h', priority: 1 }, r: {}, t: { delay: '1h' } }
  for (const [kind, options] of Object.entries(kinds))
    for (const at of [1, 2, 3]) await q.sim.end(q.queue.add(0, { ...options, id: kind + at }))
  await q.sim.end(Promise.all(['active/worker/a', 'dead/b'].map(key => raw.put(key, ''))))
  const jobs = jobTableOf(q)
  const ranges = t.capture(jobs.store, 'range', jobs.store.range)
  const front = async (limit: number): Promise<string> => {
    const { entries } = await q.sim.end(readQueueFront(jobs, limit, {}))
    return `${entries.map(({ id }) => id).join(' ')} in ${ranges().length}`
  }
  const all = 's1 s2 s3 g r1 r2 r3 t1 t2 t3'
  t.same([await front(11), await front(5), await front(2)], [`${all} in 1`, `${all} in 3`, 's1 s2 g r1 r2 t1 t2 in 6'])
  await q.sim.end(raw.put('due-unknown', ''))
  t.equal(await front(12), `${all} in 1`)
  await q.sim.end(q.queue.pause())
  t.equal(await front(2), ' in 1')
})
