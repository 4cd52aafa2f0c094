// When a worker sleeps, reads, promotes and claims: the state machine of the dispatcher, without a cluster.
import t from 'tap'
import { groupOf, idsOf, inLine, noon, ready, scheduled, several, ticket, timed, timedTicket } from './entries.ts'
import { ScriptedWorker } from './scripted-worker.ts'

const jobs = (count: number) => several(count, id => ready(id))
const suspect = ready('suspect', 0, { losses: 1 })
const workerWith = (fields: Partial<ScriptedWorker>, slots = 1) => Object.assign(new ScriptedWorker(slots), fields)

void t.test('an idle worker lines up, and only the one that watches wakes for a delayed job', async t => {
  const worker = new ScriptedWorker()
  const later = [timed('a', noon + 12_000), timed('b', noon + 50_000)]
  t.equal(worker.finds(...later), 'line-up, sleep Infinity')
  worker.isWatching = true
  t.same([worker.send({ kind: 'changes-missed' }), worker.wakes()], ['wake', 'read-front 32'])
  t.equal(worker.finds(...later), 'line-up, sleep 10000')
  t.same([worker.wakes(10_000), worker.wakes(1999), worker.wakes(1)], ['sleep 2000', 'sleep 1', 'read-front 32'])
  t.equal(worker.finds(), 'line-up, sleep Infinity')
})

void t.test('a new job wakes the worker only if it is due before the first known one', async t => {
  const worker = workerWith({ isWatching: true })
  const added = (...times: number[]) =>
    worker.send({ kind: 'entries-added', entries: times.map(ms => timed('new', noon + ms)) })
  worker.finds(timed('a', noon + 500))
  t.same([added(500), worker.wakes()], ['', 'sleep 500'])
  t.same([added(900, 499), worker.wakes()], ['wake', 'read-front 32'])
  added(900)
  t.equal(worker.finds(), 'read-front 32', 'a job that is added during a read is not overlooked')
})

void t.test('a worker that has taken all jobs keeps watching with full slots, until another job comes', async t => {
  const worker = workerWith({ isWatching: true })
  t.equal(worker.finds(ready('a')), 'claim a')
  worker.free = 0
  t.equal(worker.claims(), 'sleep Infinity')
  worker.send({ kind: 'entries-added', entries: [ready('b')] })
  t.equal(worker.wakes(), 'leave-line, sleep Infinity')
})

void t.test('a worker that has taken all jobs reads again if there may be others', async t => {
  const next = (isWatching: boolean, count: number, mayWakeGroup = false): string => {
    const worker = workerWith({ isWatching, free: 40 })
    worker.finds(...jobs(count))
    worker.send({ kind: 'slot-freed', mayWakeGroup })
    return worker.claims()
  }
  t.equal(next(true, 31), 'sleep Infinity')
  t.same(
    [next(false, 31), next(true, 32), next(true, 31, true)],
    several(3, () => 'read-front 32')
  )
})

void t.test('what was read ahead serves for a quarter of a second', async t => {
  const worker = workerWith({ isWatching: true }, 2)
  t.equal(worker.finds(...jobs(9)), 'claim 0 1')
  t.equal(worker.send({ kind: 'slot-freed', mayWakeGroup: false }), 'wake')
  worker.ms = 249
  t.equal(worker.claims(), 'claim 2 3')
  worker.ms = 250
  t.equal(worker.claims(), 'read-front 32')
  worker.finds(...jobs(9))
  t.equal(worker.send({ kind: 'started' }), 'read-front 32', 'and not after an error')
})

void t.test('a slow read goes with a claim if the next round would have to wait for it', async t => {
  const first = (ms: number, count: number, left: string[] = []) => workerWith({ ms, left }).finds(...jobs(count))
  t.equal(first(67, 2), 'claim 0 and read 32')
  t.equal(first(66, 2), 'claim 0', 'not while the last read stays fresh')
  t.equal(first(150, 1), 'claim 0', 'not after the last job')
  t.equal(first(150, 3, ['2']), 'claim 0', 'not beside jobs that the worker leaves to others')
  const reads = (ms: number, free: number): boolean =>
    workerWith({ ms, free })
      .finds(...jobs(32))
      .includes('read')
  t.strictSame([reads(20, 32), reads(20, 31), reads(19, 32)], [true, false, false], 'when a long front is used up')
  const worker = workerWith({ ms: 150 })
  worker.finds(...jobs(3))
  t.strictSame(
    [worker.claims(false), worker.send({ kind: 'workers-counted', count: 2 })],
    ['count-workers', 'read-front 2']
  )
  worker.ms += 150
  t.equal(worker.finds(...jobs(2)), 'claim 1', 'not after a collision')
})

void t.test('a front that comes with a claim serves the next round if it has only jobs to claim', async t => {
  const backlog = jobs(3)
  const claiming = (): ScriptedWorker => {
    const worker = workerWith({ ms: 150, isWatching: true, left: ['left'] })
    worker.finds(...backlog)
    return worker
  }
  for (const front of [backlog, backlog.slice(1)]) t.equal(claiming().claimsAndFinds(front, 150), 'claim 1 and read 32')
  t.equal(claiming().claimsAndFinds([ready('urgent', 1), ...backlog], 150), 'claim urgent and read 32')
  t.equal(claiming().claimsAndFinds(backlog, 1), 'claim 1', 'reads have become quick')
  for (const entry of [ticket('g'), scheduled('due', {}), ready('left')])
    t.equal(claiming().claimsAndFinds([entry, ...backlog], 150), 'read-front 32')
  t.equal(claiming().claimsAndFinds([timed('later', 2 * noon)], 150), 'read-front 32', 'no worker sleeps on it')
  const worker = claiming()
  worker.send({ kind: 'slot-freed', mayWakeGroup: true })
  t.equal(worker.claimsAndFinds(backlog, 150), 'read-front 32', 'a group may have got a ticket meanwhile')
})

void t.test('a front that comes with a claim expires, also while that claim is held up', async t => {
  const backlog = jobs(2)
  const next = (readMs: number, claimMs: number, jobMs: number): string => {
    const worker = workerWith({ ms: 150 })
    worker.finds(...backlog)
    worker.free = 0
    worker.claimsAndFinds(backlog, readMs, claimMs)
    worker.free = 1
    return worker.wakes(jobMs)
  }
  for (const [readMs, claimMs, jobMs] of [
    [150, 150, 99],
    [300, 300, 49],
    [150, 349, 0]
  ] as const)
    t.strictSame([next(readMs, claimMs, jobMs), next(readMs, claimMs, jobMs + 1)], ['claim 1', 'read-front 32'])
})

void t.test('the slot that a group frees goes to no job that was read before', async t => {
  const worker = new ScriptedWorker(2)
  worker.finds(...jobs(9))
  worker.free = 1
  t.equal(worker.send({ kind: 'slot-freed', mayWakeGroup: true }), 'forget-left-tickets, wake')
  t.equal(worker.claims(), 'read-front 32')
  worker.free = 2
  worker.send({ kind: 'slot-freed', mayWakeGroup: true })
  t.same([worker.finds(...jobs(9)), worker.claims()], ['claim 0', 'read-front 32'])
  worker.free = 3
  t.equal(worker.finds(...jobs(9)), 'claim 0 1 2', 'other slots that become free during a read are filled')
})

void t.test('a read is long only if it can serve further rounds, and passes the groups that are running', async t => {
  const worker = new ScriptedWorker(50)
  t.same(worker.request, { kind: 'read-front', limit: 100 })
  worker.finds(ready('a'))
  t.equal(worker.claims(), 'read-front 400')
  worker.finds(ready('b'), ticket('g'))
  worker.findsGroups(groupOf(ticket('g'), [inLine('c')]))
  worker.running.set('g', 1).set('h', 5)
  t.equal(worker.claims(), 'read-front 102')
})

void t.test('after a collision a worker picks at random from a wider part, and then returns to the order', async t => {
  const worker = new ScriptedWorker()
  const round = (hasAll: boolean): string => (worker.finds(...jobs(2)), worker.claims(hasAll))
  t.same([round(false), worker.send({ kind: 'workers-counted', count: 1 })], ['count-workers', 'read-front 32'])
  t.same([round(false), worker.send({ kind: 'workers-counted', count: 2 })], ['count-workers', 'read-front 2'])
  t.same([worker.finds(...jobs(2)), worker.claims(false)], ['claim 1', 'read-front 4'])
  t.same(
    several(5, () => round(false)),
    [8, 16, 32, 64, 64].map(limit => `read-front ${limit}`)
  )
  t.same([worker.finds(ready('urgent', 1), ...jobs(2)), worker.claims()], ['claim urgent', 'read-front 61'])
  t.equal(worker.finds(ticket('a'), ticket('b')), 'read-groups b to depth 2')
  worker.send({ kind: 'started' })
  t.equal(several(81, () => round(true)).at(-1), 'claim 0', 'it reads ahead again')
})

void t.test('a worker reads past the jobs that it leaves, polls for them, and lets others look', async t => {
  const worker = workerWith({ left: ['0', 'later'] })
  t.same([worker.finds(ready('0')), worker.wakes(1000)], ['line-up, sleep 1000', 'read-front 34'])
  worker.isWatching = true
  t.equal(worker.finds(...jobs(2), timed('later', 2 * noon)), 'pass-on 0, claim 1')
  t.equal(worker.claims(), 'sleep 1000')
  const flooded = workerWith({ left: idsOf(jobs(2000)) })
  t.same(
    [32, 96, 224, 480, 992, 2000].map(limit => flooded.finds(...jobs(limit))),
    [...[96, 224, 480, 992, 2000].map(limit => `read-front ${limit}`), 'line-up, sleep 1000']
  )
  Object.assign(flooded, { left: flooded.left.slice(1), isWatching: true }).wakes(1000)
  flooded.finds(...jobs(2000))
  t.equal(flooded.claims(), 'read-front 2000', 'a claim makes room for a further job in the longest read')
})

void t.test('promotions and claims alternate', async t => {
  const worker = workerWith({ left: ['left'] })
  const front = [
    scheduled('a', {}),
    scheduled('left', {}),
    scheduled('later', {}, 2 * noon),
    timedTicket('g'),
    ready('b', 1)
  ]
  for (const _ of [1, 2])
    t.same(
      [worker.finds(...front), worker.promotes(), worker.finds(...front), worker.claims()],
      ['promote a g', 'read-front 34', 'claim b', 'read-front 34']
    )
  worker.afterPromotion(front[0]!).finds()
  worker.wakes()
  t.equal(worker.finds(...front), 'promote a g', 'after a sleep, the promotion comes first')
})

void t.test('if due entries fill a section, all of them are read, at most four times a second', async t => {
  const flood = several(500, id => scheduled(id, {}))
  const front = flood.slice(0, 32)
  t.match(new ScriptedWorker().finds(...front.slice(1), scheduled('later', {}, 2 * noon)), /^promote/)
  t.equal(new ScriptedWorker().finds(...several(32, id => timedTicket(id))), 'read-delayed')
  const worker = new ScriptedWorker()
  t.equal(worker.finds(...front), 'read-delayed')
  t.match(worker.findsDelayed(flood), /^promote 0 1 .* 127$/)
  worker.promotes()
  t.same([worker.finds(...front, ready('a')), worker.claims()], ['claim a', 'read-front 32'])
  worker.ms = 249
  t.match(worker.finds(...front), /^promote 128 .* 255$/)
  worker.promotes()
  worker.ms = 250
  t.equal(worker.finds(...front), 'read-delayed')
  worker.findsDelayed(flood)
  worker.send({ kind: 'started' })
  t.equal(worker.finds(...front), 'read-delayed', 'an error may have lost a batch')
})

void t.test('a suspect waits for the other jobs, runs alone, and is followed by as much time for them', async t => {
  const worker = workerWith({ isEmpty: false }, 2)
  const front = [suspect, ready('a')]
  t.same([worker.finds(...front), worker.wakes(400)], ['leave-line, sleep 1000', 'read-front 32'])
  worker.isEmpty = true
  t.same([worker.finds(...front), worker.claims()], ['claim-suspect suspect', 'leave-line, sleep 10000'])
  worker.ms = 1000
  t.same([worker.endsSuspect(), worker.wakes(999)], ['wake', 'read-front 32'])
  for (const _ of [1, 2]) t.same([worker.finds(...front), worker.claims()], ['claim a', 'read-front 34'])
  worker.ms = 2000
  t.equal(worker.finds(...front), 'claim-suspect suspect')
})

void t.test('the time for ordinary jobs ends early if there are none', async t => {
  const worker = new ScriptedWorker(2)
  worker.finds(suspect)
  worker.claims()
  worker.endsSuspect()
  worker.wakes(249)
  t.equal(worker.finds(scheduled('next', { losses: 1 })), 'promote next')
  worker.promotes()
  worker.isEmpty = false
  t.equal(worker.finds(suspect), 'line-up, sleep 1000')
  worker.isEmpty = true
  worker.wakes()
  t.same(
    [worker.finds(suspect), worker.finds(suspect)],
    ['forget-left-tickets, read-front 34', 'claim-suspect suspect']
  )
})

void t.test('a suspect waits for endless jobs for 5 s or the ttl, counted from the last ordinary start', async t => {
  for (const [ttlMs, waitMs] of [
    [30_000, 5000],
    [2000, 2000]
  ] as const) {
    const worker = workerWith({ isEmpty: false, ttlMs })
    worker.finds(suspect)
    worker.wakes(1000)
    worker.finds(ready('a'))
    worker.claims()
    worker.finds(suspect)
    worker.wakes(waitMs - 1)
    t.equal(worker.finds(suspect), 'leave-line, sleep 1000')
    worker.wakes(1)
    worker.finds(ticket('g'))
    t.equal(worker.findsGroups(groupOf(ticket('g'), [])), 'claim (visit g)')
    worker.claims()
    t.equal(worker.finds(suspect), 'claim-suspect suspect')
    worker.endsSuspect(false)
    worker.claims(false)
    worker.send({ kind: 'workers-counted', count: 2 })
    t.equal(worker.finds(suspect, ready('a')), 'claim-suspect suspect', 'a collision does not waste the wait')
  }
})

void t.test('no suspect starts while another queue of the client runs one', async t => {
  const worker = new ScriptedWorker()
  const recent = { ...suspect, time: noon }
  worker.finds(ready('a'), recent)
  worker.isolatedUntil = Infinity
  worker.left = ['left']
  t.same([worker.claims(), worker.finds(recent, ready('left'), ready('b'))], ['read-front 32', 'claim b'])
})

void t.test(
  'a suspect waits for other queues and runs alone only so long, and longer after several losses',
  async t => {
    for (const [losses, waitMs, aloneMs] of [
      [1, 10_000, 150_000],
      [2, 300_000, 3_000_000]
    ] as const) {
      const job = ready('suspect', 0, { losses }, noon)
      const worker = workerWith({ isolatedUntil: Infinity, ms: waitMs - 1 }, 2)
      t.equal(worker.finds(job), 'line-up, sleep 1000')
      worker.wakes(1)
      t.equal(worker.finds(job), 'claim-suspect suspect')
      worker.claims()
      t.same([worker.wakes(aloneMs - 1), worker.wakes(1)], ['leave-line, sleep 1', 'read-front 32'])
      t.equal(worker.finds(job, ready('a')), 'claim a')
      worker.claims()
      worker.ms += aloneMs
      t.equal(worker.finds(job), 'claim-suspect suspect')
      worker.claims()
      worker.endsSuspect()
      t.equal(worker.wakes(), 'leave-line, sleep 10000', 'the late end of the first does not concern the second')
    }
  }
)

void t.test('an answer to a request that was not made is a bug', async t => {
  const worker = new ScriptedWorker()
  worker.finds()
  for (const send of [() => worker.finds(), () => worker.findsDelayed([]), () => worker.findsGroups()])
    t.throws(send, { name: 'AssertionError' })
})
