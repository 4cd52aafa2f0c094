// A put with `ifAbsent` stays in a pipeline although each run makes a new key, and still reports each duplicate.
import { t } from 'tap'
import type { StrettoError } from '../../../lib/base/errors/errors.ts'
import type { Client } from '../../../lib/client/client.ts'
import { Crowd, raise, upTo } from './crowd.ts'

/** A call that raises a counter and inserts keys. It resolves with its number of runs, or with its error. */
function order(keysOf: (run: number, next: number) => string[], ifAbsent = true) {
  let runs = 0
  return (db: Client): Promise<number | StrettoError> =>
    db
      .transact(async tx => {
        for (const key of keysOf(++runs, await raise(tx, 'key'))) tx.put(key, 'new', { ifAbsent })
        return runs
      })
      .catch((error: StrettoError) => error)
}

/** Returns the number of runs of each call, or the entry that was in its way. */
async function outcomesOf(crowd: Crowd, calls: readonly ReturnType<typeof order>[]): Promise<unknown[]> {
  const results = (await crowd.pipeline('key', calls)) as PromiseFulfilledResult<number | StrettoError>[]
  return results.map(({ value }) => (typeof value === 'number' ? value : value.current))
}

t.test('a burst of inserts takes as long as one of plain puts, but for the read of its first runs', async t => {
  for (const [orders, lines] of [
    [300, 1],
    [12, 70]
  ] as const) {
    const measure = async (ifAbsent: boolean): Promise<number> => {
      const crowd = await Crowd.start({ delayMsMin: 5, delayMsMax: 5 })
      const calls = upTo(orders).map(id => order(run => upTo(lines).map(line => `o/${id}/${run}/${line}`), ifAbsent))
      const ms = await crowd.timed(Promise.all(calls.map(call => call(crowd.db(0)))))
      t.equal(await crowd.sim.end(crowd.db(0).count({ prefix: 'o/' })), orders * lines)
      return ms
    }
    const [plainMs, insertMs] = [await measure(false), await measure(true)]
    t.ok(insertMs <= plainMs + 25, `${insertMs} ms against ${plainMs} ms`)
  }
})

t.test('a key that only the commit finds taken is a duplicate, although the next run would choose another', async t => {
  for (const position of upTo(3)) {
    const crowd = await Crowd.start()
    const [db, taken] = [crowd.db(1), `é/${position}/2`]
    const entry = await crowd.sim.end(db.put(taken, 'old').then(() => db.get(taken)))
    const outcomes = await outcomesOf(
      crowd,
      upTo(3).map(id => order(run => [`free/${id}/${run}`, `é/${id}/${run}`]))
    )
    t.strictSame(
      outcomes,
      upTo(3).map(id => (id === position ? entry : id < position ? 2 : 3))
    )
    t.strictSame(await crowd.sim.end(Promise.all([db.get(taken), db.count({ prefix: 'free/' })])), [entry, 2])
  }
})

t.test('a key that was derived from a write that failed is no duplicate', async t => {
  const crowd = await Crowd.start()
  await crowd.sim.end(Promise.all(['a/2', 'b/2'].map(key => crowd.db(1).put(key, 'old'))))
  const outcomes = await outcomesOf(crowd, [order(run => [`a/${run}`]), order((_, next) => [`b/${next}`])])
  t.strictSame(outcomes, [await crowd.sim.end(crowd.db(1).get('a/2')), 3])
})

t.test('a duplicate that the pipeline can foresee wastes no run, and its error has the whole entry', async t => {
  const crowd = await Crowd.start({ delayMsMin: 5, delayMsMax: 5 })
  const takenAfterFirstRun = order(run => (run === 1 && void crowd.db(0).put('late', 'old'), ['late']))
  const outcomes = await outcomesOf(crowd, [takenAfterFirstRun, ...['a', 'a', 'b'].map(key => order(() => [key]))])
  const [late, a] = await crowd.sim.end(crowd.db(1).getMany(['late', 'a']))
  t.strictSame(outcomes, [late, 2, a, 2])
})
