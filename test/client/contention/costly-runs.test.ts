// A rush of transactions whose functions compute for long. The first runs must leave the CPU time for the commits.
import { t } from 'tap'
import type { Transaction } from '../../../lib/client/client.ts'
import { createCollection } from '../../../lib/collection/collection.ts'
import { VirtualCpu } from '../../tools/scoreboard/testbed/cpu.ts'
import { Crowd, never, plusOne, raise, upTo } from './crowd.ts'

const timeout = 1_000
const runMs = 4
/** So many calls can commit within a timeout, because each runs twice. */
const capacity = timeout / (2 * runMs)
type Work = (tx: Transaction<string>) => Promise<unknown>

/** All calls of `wrapped` have the same function. */
async function start(delayMs = 1) {
  const crowd = await Crowd.start({ delayMsMin: delayMs, delayMsMax: delayMs })
  const { world } = crowd.sim.cluster
  const { db, processRun } = crowd.clients[0]!
  const cpu = new VirtualCpu(world)
  const compute = (): void => cpu.spend(runMs, processRun)
  const wrapped = (work: Work, ms = timeout) => db.transact(tx => work(tx), { timeout: ms })
  const sell: Work = tx => raise(tx, 'sold').then(compute)
  /** Makes the calls in the client's process, so that they wait while it computes. Returns when each has committed. */
  const offer = async (times: readonly number[], call: (id: number) => Promise<unknown>): Promise<number[]> => {
    const [begunAt, commits] = [world.now, [] as number[]]
    const visit = (id: number) => call(id).then(() => commits.push(world.now - begunAt))
    const visitAt = (time: number, id: number) =>
      new Promise(resolve => void world.after(time, processRun, () => resolve(visit(id))))
    await crowd.sim.end(Promise.allSettled(times.map(visitAt)))
    return commits
  }
  return { crowd, db, compute, wrapped, sell, offer }
}

const together = (count: number, time = 0): number[] => Array<number>(count).fill(time)
const arrivals = (multiple: number, ms: number): number[] =>
  upTo((multiple * capacity * ms) / timeout).map(at => (at * timeout) / (multiple * capacity))
const shareBetween = (commits: readonly number[], from: number, to: number): number =>
  commits.filter(time => time >= from && time < to).length / ((capacity * (to - from)) / timeout)

for (const multiple of [3, 10]) {
  void t.test(`${multiple} times the capacity keep four fifths of it, also while the overload is detected`, async t => {
    const { wrapped, sell, offer } = await start()
    const commits = await offer(arrivals(multiple, 2.5 * timeout), () => wrapped(sell))
    const share = shareBetween(commits, 0.5 * timeout, 2.5 * timeout)
    t.ok(share >= 0.8, `${share} of the capacity`)
  })
}

t.test('a burst whose first runs alone would exceed the timeout still commits', async t => {
  const { crowd, db, compute, wrapped, sell, offer } = await start()
  const items = createCollection<{ sku: string; sold: number }>(db, 'items/', 'json', { unique: { sku: ['sku'] } })
  await crowd.sim.end(items.ready().then(() => items.put('1', { sku: 'A', sold: 0 })))
  const sellItem: Work = async tx => {
    const { key, value } = (await tx.in(items.by['sku']!).get({ sku: 'A' }))!
    compute()
    tx.in(items).put(key, { ...value, sold: value.sold + 1 })
  }
  const calls = {
    transact: () => wrapped(sell),
    update: () => db.update('likes', likes => (compute(), plusOne(likes)), { timeout }),
    lookup: () => wrapped(sellItem)
  }
  for (const [name, call] of Object.entries(calls)) {
    const { length } = await offer(together(3 * capacity), call)
    t.ok(length >= capacity / 2, `${name}: ${length} commits`)
    await crowd.sim.rest(timeout)
  }
})

t.test('a crowd that only reads one key takes no longer than a single reader', async t => {
  const { crowd, wrapped } = await start(20)
  const read = (count: number) => crowd.timed(Promise.all(upTo(count).map(() => wrapped(tx => tx.get('sold')))))
  const singleMs = await read(1)
  t.ok((await read(300)) < 1.25 * singleMs)
})

for (const [name, hasResult] of [
  ['hang', false],
  ['await a nested call', true]
] as const) {
  void t.test(`functions that ${name} after their stop leave their places to other calls`, async t => {
    const { wrapped, sell, offer } = await start()
    const wait: Work = tx => tx.get('sold').then(() => (hasResult ? wrapped(inner => inner.get('sold')) : never))
    const [first, waiting, last] = [60, 60, 10]
    const times = [...together(first), ...together(waiting + last, timeout / 4)]
    const commits = await offer(times, id => wrapped(id >= first && id < first + waiting ? wait : sell))
    t.equal(commits.length, times.length - (hasResult ? 0 : waiting))
  })
}

t.test('a stopped read that a failed function has left behind ends with its call', async t => {
  const { crowd, wrapped, sell, offer } = await start()
  const reads: Promise<unknown>[] = []
  const fail: Work = async tx => {
    reads.push(tx.get('sold'))
    throw new Error('invalid')
  }
  await offer([...together(60), timeout / 4], id => wrapped(id < 60 ? sell : fail))
  t.ok((await crowd.timed(Promise.all(reads))) < timeout / 10)
})

t.test('the first runs of a burst do not use up the time of its pipelines', async t => {
  const { wrapped, sell, offer } = await start(20)
  const commits = await offer(together(300), () => wrapped(sell, 10 * timeout))
  const rounds = new Set(commits.map(Math.round)).size
  t.equal(commits.length, 300)
  t.ok(rounds <= 26, `${rounds} rounds, each of which has time for 13 runs`)
})
