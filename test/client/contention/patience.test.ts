// A call ignores reservations once its own patience has ended. The impatience of other calls neither takes its
// reservations away for good, nor prolongs its wait. In virtual time.
import { t } from 'tap'
import type { Client } from '../../../lib/client/client.ts'
import { Crowd, never, raise, upTo } from './crowd.ts'

const raised = (value: string | null): string => String(Number(value ?? 0) + 1)

t.test('a slow call reserves again after it has lost a run that an impatient call has forced', async t => {
  const crowd = await Crowd.start()
  await crowd.hold(crowd.db(0), ['key'], crowd.sleep(680))
  let runs = 0
  const slow = crowd.db(1).transact(tx => (runs++, raise(tx, 'key').then(() => crowd.sleep(30))), { timeout: 20_000 })
  // The update ends its wait at 250 ms, and the put falls into the run that the slow call must make then.
  const impatient = crowd.sleep(100).then(() => crowd.db(1).update('key', raised, { timeout: 200 }))
  const put = crowd.sleep(265).then(() => crowd.db(2).put('key', '0'))
  await crowd.sim.end(put)
  await crowd.beside(() => crowd.db(0).update('key', raised, { timeout: 20_000 }), 5, Promise.all([slow, impatient]))
  t.equal(runs, 3)
})

t.test('a holder that hangs fails no call, also if the calls arrive one after the other', async t => {
  for (const isPipelined of [true, false]) {
    for (const everyMs of [3, 20, 70]) {
      const crowd = await Crowd.start()
      await crowd.hold(crowd.db(0), ['key'])
      const change = isPipelined ? raised : (value: string | null) => crowd.sleep(1).then(() => raised(value))
      const call = (db: Client): Promise<unknown> => db.update('key', change, { timeout: 500 })
      const calls = upTo(8).map(at => crowd.sleep((at >> 1) * everyMs).then(() => call(crowd.db(1 + (at % 2)))))
      const failed = (await crowd.sim.end(Promise.allSettled(calls))).filter(({ status }) => status === 'rejected')
      t.equal(failed.length, 0, `every ${everyMs} ms, ${isPipelined ? 'in pipelines' : 'alone'}`)
    }
  }
})

t.test(
  'a call whose own patience has ended does not begin its wait anew, although another call has got its turn',
  async t => {
    const crowd = await Crowd.start()
    const db = crowd.db(1)
    await crowd.hold(crowd.db(0), ['key'], crowd.sleep(800))
    let runs = 0
    const hurried = db.update(
      'key',
      async value => {
        await crowd.sleep(++runs === 2 ? 80 : 1)
        return raised(value)
      },
      { timeout: 500 }
    )
    // The second run lasts from 375 to 455 ms, and the holder commits at 400 ms. A call that ends its wait at 410 ms
    // clears the way for one with a reservation. Then another client reserves the key, and hangs.
    const clearing = crowd.sleep(335).then(() => db.update('key', raised, { timeout: 100 }))
    const orderly = crowd.sleep(340).then(() => db.update('key', value => crowd.sleep(1).then(() => raised(value))))
    let hangingRuns = 0
    const hang = (): Promise<string> => (++hangingRuns === 1 ? crowd.sleep(20).then(() => '0') : never)
    void crowd.sleep(405).then(() => crowd.db(2).update('key', hang))
    await crowd.sim.end(Promise.all([hurried, clearing, orderly]))
    t.strictSame([runs, hangingRuns], [3, 2])
  }
)

t.test('a slow call whose patience has ended commits beside quick ones once the hung reservation expires', async t => {
  const crowd = await Crowd.start()
  await crowd.hold(crowd.db(0), ['key'])
  const call = (db: Client, ms: number): Promise<void> =>
    db.transact(tx => raise(tx, 'key').then(() => crowd.sleep(ms)), { timeout: 1_250 })
  const quick = upTo(100).map(at => crowd.sleep(15 * at).then(() => call(crowd.db(1), 1)))
  await crowd.sim.end(Promise.all([call(crowd.db(2), 40), ...quick]))
  t.equal((await crowd.sim.end(crowd.db(1).get('key')))?.value, '101')
})

t.test('a call that has lost a run without a reservation keeps the time for its next run', async t => {
  const crowd = await Crowd.start()
  await crowd.hold(crowd.db(0), ['key'])
  // The second run begins at 310 ms and loses to the put. The third one fits only if it begins at once.
  let runs = 0
  const call = crowd.db(1).transact(tx => raise(tx, 'key').then(() => crowd.sleep(++runs === 1 ? 1 : 40)), {
    timeout: 408
  })
  await crowd.sim.end(Promise.all([call, crowd.sleep(330).then(() => crowd.db(2).put('key', '0'))]))
  t.equal(runs, 3)
})

t.test('calls that lose their patience in the backlog do not all run at once', async t => {
  const crowd = await Crowd.start()
  await crowd.hold(crowd.db(0), ['key'])
  let [runs, running, peak] = [0, 0, 0]
  const change = async (value: string | null): Promise<string> => {
    running++
    if (++runs > 50) peak = Math.max(peak, running)
    await crowd.sleep(1)
    running--
    return raised(value)
  }
  await crowd.sim.end(Promise.all(upTo(50).map(() => crowd.db(1).update('key', change, { timeout: 1_000 }))))
  t.equal(peak, 2, 'only a call whose patience ends in the schedule passes a running one')
})
