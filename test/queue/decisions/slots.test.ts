// How long a job keeps its slot, and how long a worker leaves a job to others.
import t from 'tap'
import type { Terms } from '../../../lib/queue/format/job-record.ts'
import { LeftJobs } from '../../../lib/queue/worker/left-jobs.ts'
import { type Occupant, Slots } from '../../../lib/queue/worker/slots.ts'
import { ready, several, ticket, timed } from './entries.ts'

function start(slots: Slots, group: string | null = null, terms: Terms = {}): Occupant {
  const job = { group, terms }
  slots.occupy(job)
  return job
}

void t.test('a slot is free when its handler ends, while at most one outcome for each slot is on its way', async t => {
  const slots = new Slots(2)
  const jobs = several(4, (_, at) => {
    const job = start(slots)
    t.same([slots.free, slots.endHandler(job, false), slots.free], [[1, 1, 1, 0][at], true, [2, 2, 1, 0][at]])
    return job
  })
  t.same([slots.isEmpty, slots.countByGroup().size], [false, 0])
  for (const job of jobs) slots.end(job)
  t.same([slots.isEmpty, slots.free], [true, 2])
})

void t.test('a job keeps its slot if the next job of its group may depend on its outcome', async t => {
  const frees = (terms: Terms, isCompleted = true): boolean => {
    const slots = new Slots(4)
    const [job] = ['g', 'g', null].map(group => start(slots, group, terms))
    t.same(
      [...slots.countByGroup()],
      [
        ['g', 2],
        [null, 1]
      ]
    )
    return slots.endHandler(job!, isCompleted)
  }
  t.same([frees({}), frees({ concurrency: 3 })], [true, true])
  t.same([frees({}, false), frees({ concurrency: 2 }), frees({ isRun: true })], [false, false, false])
})

void t.test('beyond a thousand jobs that wait for room, each keeps its slot for one pause, which grows', async t => {
  const slots = new Slots(3)
  const jobs = several(1000, () => start(slots))
  t.equal(slots.roomPauseMs, 1000)
  t.ok(jobs.every(job => slots.waitForRoom(job, false)))
  t.same([slots.free, slots.isEmpty, slots.waitForRoom(jobs[1]!, true), slots.roomPauseMs], [3, true, false, 5000])
  const further = start(slots)
  t.same([slots.waitForRoom(further, false), slots.free], [false, 2])
  t.same([slots.waitForRoom(further, true), slots.free, slots.roomPauseMs], [true, 3, 5005])
  slots.end(jobs[0]!)
  t.same([slots.waitForRoom(jobs[0]!, true), slots.free], [false, 3])
})

void t.test('a worker leaves a retry for 2 s, twice as long with each failure in a row, up to 5 minutes', async t => {
  const left = new LeftJobs()
  const endsAt = (id: string, time: number): boolean =>
    left.has(timed(id, 100), time - 1) && !left.has(timed(id, 100), time)
  let wakes = 0
  left.onLeave = () => wakes++
  several(10, id => left.leaveAfterFailure(timed(id, 100), 0, id !== '2'))
  t.ok(endsAt('0', 2100) && endsAt('1', 4100) && endsAt('9', 300_100) && wakes === 10)
  left.succeeded()
  t.ok(endsAt('9', 2100) && endsAt('2', 8100), 'a success shortens the wait, except for data that it cannot decode')
  left.leaveAfterFailure(timed('next', 100), 500, true)
  t.ok(endsAt('next', 2500))
  t.notOk(left.has(timed('next', 101), 0), 'a later attempt is not left')
})

void t.test('another worker is woken once for each job that is left', async t => {
  const left = new LeftJobs()
  let wakes = 0
  left.onLeave = () => wakes++
  const counts = ['a', 'a', 'b'].map(id => {
    left.leave(ready(id), 9)
    left.announce(['a', 'b', 'c'].map(each => ready(each)))
    return wakes
  })
  t.same(counts, [1, 1, 2])
})

void t.test('a worker forgets the tickets, the oldest of too many jobs, or everything', async t => {
  const left = new LeftJobs()
  const known = () => [ticket('g'), ready('0'), ready('1')].map(entry => left.has(entry, 0))
  several(9999, id => left.leave(ready(id), 9))
  left.leaveTickets([ticket('g')], 9)
  t.same(known(), [true, true, true])
  left.leave(ready('one more'), 9)
  left.forgetTickets()
  t.same(known(), [false, false, true])
  left.clear()
  t.same(known(), [false, false, false])
})
