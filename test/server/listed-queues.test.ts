// Which queues get series of their own in the metrics, while queues come and go and time passes.
import assert from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { ListedQueues, listedQueuesMax, listsMax, placeKeptMs } from '../../lib/server/http/queues/listed-queues.ts'
import type { QueueSummary } from '../../lib/server/http/queues/queue-census.ts'
import { nodeItself } from '../../lib/state/kv/auth/rights.ts'

function queueOf(number: number): QueueSummary {
  const stats = { waiting: number, delayed: 2 * number, active: 1, dead: number % 3, oldestWaitingMs: number % 170 }
  return { prefix: `\0jobqueue\0q${number}\0`, ...stats, paused: number === 160 }
}

const queuesFrom = (first: number, count: number): QueueSummary[] =>
  Array.from({ length: count }, (_, at) => queueOf(first + at))

function start() {
  const clock = { now: 0 }
  const lists = new ListedQueues({ ...realEnv(), now: () => clock.now })
  const select = (queues: readonly QueueSummary[], user = 'root') => lists.select(queues, { ...nodeItself, user })
  return { clock, select }
}

void t.test('totals are exact, a listed queue stays listed, and an hour has a limited number of names', async t => {
  const scrape = fc.record({
    first: fc.nat(300),
    count: fc.nat(260),
    isReversed: fc.boolean(),
    passesMs: fc.constantFrom(15_000, placeKeptMs / 2, placeKeptMs + 1)
  })
  const holds = fc.asyncProperty(fc.array(scrape, { maxLength: 8 }), async scrapes => {
    const { clock, select } = start()
    const history: { at: number; listed: readonly string[] }[] = []
    for (const { first, count, isReversed, passesMs } of scrapes) {
      clock.now += passesMs
      const queues = isReversed ? queuesFrom(first, count).toReversed() : queuesFrom(first, count)
      const { listed, unlisted, unlistedCount } = await select(queues)
      const others = queues.filter(queue => !listed.includes(queue))
      const sum = (field: 'waiting' | 'delayed' | 'active' | 'dead'): number =>
        others.reduce((total, queue) => total + queue[field], 0)
      assert.deepEqual(unlisted, {
        waiting: sum('waiting'),
        delayed: sum('delayed'),
        active: sum('active'),
        dead: sum('dead'),
        oldestWaitingMs: Math.max(0, ...others.map(({ oldestWaitingMs }) => oldestWaitingMs)),
        paused: others.some(({ paused }) => paused)
      })
      assert.deepEqual([unlistedCount, listed.length], [others.length, count - others.length])
      const before = history.at(-1)?.listed ?? []
      assert.ok(!others.some(({ prefix }) => before.includes(prefix)), 'no queue has lost its place')
      history.push({ at: clock.now, listed: listed.map(({ prefix }) => prefix) })
      const names = new Set(history.filter(({ at }) => clock.now - at <= placeKeptMs).flatMap(each => each.listed))
      assert.ok(names.size <= listedQueuesMax, 'the last hour has no more names than the limit')
      assert.ok(others.length === 0 || names.size === listedQueuesMax, 'no queue is left out while a place is free')
    }
  })
  await t.resolves(fc.assert(holds, { numRuns: 100 }))
})

void t.test('each user has a list of its own, and the node keeps those of the latest users', async t => {
  const { select } = start()
  const queues = queuesFrom(0, 2 * listedQueuesMax)
  const hasKeptList = async (user: string): Promise<boolean> =>
    (await select(queues.toReversed(), user)).listed.includes(queues[0]!)
  for (let user = 0; user < listsMax; user++) await select(queues, `user${user}`)
  t.ok(await hasKeptList('user0'))
  t.notOk(await hasKeptList('new'))
  t.ok(await hasKeptList('user0'), 'its last scrape is recent')
  t.notOk(await hasKeptList('user1'))
})

void t.test('concurrent scrapes of one user list the same queues', async t => {
  const { select } = start()
  const queues = queuesFrom(0, 150)
  const [first, second] = await Promise.all([select(queues), select(queues)])
  t.equal(first.listed.length, listedQueuesMax)
  t.same(second, first)
})
