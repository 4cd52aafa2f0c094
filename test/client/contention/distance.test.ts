// Calls that compete for a key far from the leader: no time limit of a turn assumes that the leader is near.
import { t } from 'tap'
import type { StrettoError } from '../../../lib/base/errors/errors.ts'
import { contentionOf } from '../../../lib/client/contention/contention.ts'
import { depthMax } from '../../../lib/client/contention/schedule.ts'
import { Crowd, plusOne, raise, upTo } from './crowd.ts'

const roundTripMs = 300
const startFar = (): Promise<Crowd> => Crowd.start({ delayMsMin: roundTripMs / 2, delayMsMax: roundTripMs / 2 })
const fateOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'applied',
    ({ fate }: StrettoError) => fate
  )

/** Resolves when so many updates wait that a further one has no first run, from which to predict its turn. */
async function startCrowded(): Promise<Crowd> {
  const crowd = await startFar()
  const calls = upTo(4 * depthMax + 1).map(() => crowd.db(0).update('sold', plusOne))
  // The first call wins, and the others need four pipelines. Three of them are left, which take six round trips.
  await crowd.sim.end(calls[depthMax]!)
  return crowd
}

t.test('updates without a first run share a pipeline, and keep its reservation until they have committed', async t => {
  const crowd = await startCrowded()
  let runs = 0
  const calls = upTo(20).map(() => crowd.db(0).update('sold', value => (runs++, plusOne(value))))
  const rival = crowd.sleep(roundTripMs).then(() => crowd.db(1).update('sold', plusOne))
  const ms = await crowd.timed(Promise.all(calls))
  t.ok(ms < 9 * roundTripMs, `four pipelines take ${ms} ms`)
  t.equal(runs, 20)
  t.equal((await crowd.sim.end(rival)).value, String(4 * depthMax + 22))
})

t.test('a call that has no time for a read and a commit gets no turn', async t => {
  const crowd = await startCrowded()
  let runs = 0
  const calls = [6.5, 7.5, 8.5].map(roundTrips =>
    crowd.db(0).update('sold', value => (runs++, plusOne(value)), { timeout: roundTrips * roundTripMs })
  )
  t.strictSame(await crowd.sim.end(Promise.all(calls.map(fateOf))), ['not-applied', 'not-applied', 'applied'])
  t.equal(runs, 1)
})

t.test('a slow turn sends its commit only if the answer can arrive in time', async t => {
  const crowd = await startFar()
  const fateWith = (roundTripsLeft: number): Promise<string> => {
    const timeout = 10 * roundTripMs
    const returnsAt = crowd.sim.now + timeout - roundTripsLeft * roundTripMs
    let runs = 0
    const change = async (): Promise<string> => {
      await (++runs === 1 ? crowd.db(1).put('sold', '0') : crowd.sleep(returnsAt - crowd.sim.now))
      return '1'
    }
    return crowd.sim.end(fateOf(crowd.db(0).update('sold', change, { timeout })))
  }
  t.strictSame([await fateWith(0.8), await fateWith(1.2)], ['not-applied', 'applied'])
})

t.test('a call that runs again without a turn sends its commit only if the answer can arrive in time', async t => {
  const fateWith = async (roundTripsLeft: number): Promise<string> => {
    const crowd = await startFar()
    const timeout = 10 * roundTripMs
    const returnsAt = crowd.sim.now + timeout - roundTripsLeft * roundTripMs
    let runs = 0
    // The first run takes more than half of the time, so the call gets no turn.
    const change = async (): Promise<string> => {
      if (++runs === 1) await Promise.all([crowd.db(1).put('sold', '0'), crowd.sleep(4 * roundTripMs)])
      else await crowd.sleep(returnsAt - crowd.sim.now)
      return '1'
    }
    return await crowd.sim.end(fateOf(crowd.db(0).update('sold', change, { timeout })))
  }
  t.strictSame([await fateWith(0.8), await fateWith(1.2)], ['not-applied', 'applied'])
})

t.test('slow commits of the past withhold neither a first commit nor that of a quick turn', async t => {
  const crowd = await startFar()
  const db = crowd.db(0)
  const timeout = 10 * roundTripMs
  const fateWith = (firstRun: () => Promise<unknown>): Promise<string> => {
    let runs = 0
    const change = async (): Promise<string> => {
      if (++runs === 1) await firstRun()
      contentionOf(db.internals.session).commitMs = timeout
      return '1'
    }
    return crowd.sim.end(fateOf(db.update('sold', change, { timeout })))
  }
  t.equal(await fateWith(() => crowd.sleep(7 * roundTripMs)), 'applied')
  t.equal(await fateWith(() => crowd.db(1).put('sold', '0')), 'applied')
})

t.test('a displaced run is checked before it is repeated only if its function is slow', async t => {
  const runsWith = async (workMs: number): Promise<number> => {
    const crowd = await startFar()
    const end = crowd.sleep(10 * roundTripMs).then(() => Promise.reject(new Error('the holder writes nothing')))
    const { call } = await crowd.hold(crowd.db(1), ['sold'], end)
    let runs = 0
    const displaced = crowd.db(0).transact(tx => (runs++, raise(tx, 'sold').then(() => crowd.sleep(workMs))))
    await crowd.sim.end(Promise.all([displaced, t.rejects(call, /writes nothing/)]))
    return runs
  }
  t.strictSame([await runsWith(20), await runsWith(200)], [2, 1])
})

t.test('the expected duration of a commit follows a lasting delay, and ignores a single one', async t => {
  const crowd = await startFar()
  const db = crowd.db(0)
  const roundTripsAfter = async (stallMs: number): Promise<number> => {
    const change = (): string => (crowd.sim.cluster.leader!.stall(stallMs), 'value')
    await crowd.sim.end(Promise.all(['a', 'b', 'c'].map(key => db.update(key, change))))
    return Math.round(contentionOf(db.internals.session).commitMs / roundTripMs)
  }
  const expected: number[] = []
  for (const stalledRoundTrips of [0, 1.5, 1.5, 0])
    expected.push(await roundTripsAfter(stalledRoundTrips * roundTripMs))
  t.strictSame(expected, [1, 1, 2, 1])
})

t.test('the turns of a slow spell that has ended fail no call with a shorter timeout', async t => {
  const crowd = await startFar()
  const db = crowd.db(0)
  await crowd.sim.end(db.put('session', 'open'))
  const timeout = 6 * roundTripMs
  const stall = (value: string | null): string => (crowd.sim.cluster.leader!.stall(timeout), plusOne(value))
  // The first commit and the first pipeline are slow. The last call waits for a further one, and so keeps the backlog.
  const calls = upTo(depthMax + 2).map(at => db.update('sold', at <= depthMax ? stall : plusOne, { timeout: '1m' }))
  const fate = calls[depthMax]!.then(() => fateOf(db.update('sold', plusOne, { timeout })))
  t.equal(await crowd.sim.end(fate), 'applied')
})
