// A deletion in steps makes progress whenever one dependant fits its timeout. In virtual time.
import { t } from 'tap'
import type { StrettoError } from '../../lib/base/errors/errors.ts'
import {
  createCollection,
  type DeleteWithOptions,
  jsonOf,
  type MatchingOptions
} from '../../lib/collection/collection.ts'
import { Crowd, upTo } from '../client/contention/crowd.ts'

const timeout = 1_000

/** A user with posts, 5 ms away. */
async function startBlog(count: number) {
  const crowd = await Crowd.start({ delayMsMin: 5, delayMsMax: 5 })
  const db = crowd.db(0)
  const users = createCollection(db, 'users/', 'json')
  const posts = createCollection(db, 'posts/', jsonOf<{ parent: string }>(), { indexes: { parent: ['parent'] } })
  await crowd.sim.end(posts.ready())
  await crowd.sim.end(
    Promise.all([users.put('ada', {}), ...upTo(count).map(at => posts.put(`${100 + at}`, { parent: 'ada' }))])
  )
  const remove = (rule: MatchingOptions, options: DeleteWithOptions = {}) =>
    users.deleteWith('ada', [posts.by.parent.matching({ parent: 'ada' }, rule)], { atomic: false, timeout, ...options })
  return { crowd, sim: crowd.sim, db, users, posts, remove }
}

t.test('one call deletes all, however the time of `onDelete` is spread', async t => {
  const spreads: Record<string, readonly [msOf: (at: number) => number, wastedRunsMax: number, stepsMax: number]> = {
    even: [() => 30, 0, 11],
    'nearly the whole timeout': [() => 940, 0, 41],
    'one slow record behind quick ones': [at => [40, 40, 940][at] ?? 0, 5, 9]
  }
  for (const [name, [msOf, wastedRunsMax, stepsMax]] of Object.entries(spreads)) {
    const { crowd, sim, db, remove } = await startBlog(40)
    let runs = 0
    const onDelete: MatchingOptions['onDelete'] = (tx, { key }) => {
      runs++
      tx.in(db).increment('deleted')
      return crowd.sleep(msOf(Number(key) - 100))
    }
    const { deleted, revisions } = await sim.end(remove({ onDelete }))
    t.strictSame([deleted, (await sim.end(db.get('deleted')))?.value], [41, '40'], name)
    t.ok(runs - 40 <= wastedRunsMax && revisions.length <= stepsMax, `${runs} runs in ${revisions.length} steps`)
  }
})

t.test('a walk with many round trips ends its step in time', async t => {
  const { sim, posts, remove } = await startBlog(40)
  await sim.end(Promise.all(upTo(40).map(at => posts.put(`reply${at}`, { parent: `${100 + at}` }))))
  const rule: MatchingOptions = { dependants: ({ key }) => [posts.by.parent.matching({ parent: key }, rule)] }
  const removed = remove(rule, { timeout: 300 })
  await sim.rest(200)
  t.ok((await sim.end(posts.count())) < 80)
  t.equal((await sim.end(removed)).deleted, 81)
})

t.test('writes of the parent repeat no step', async t => {
  for (const atomic of [false, true]) {
    const { crowd, remove } = await startBlog(40)
    let runs = 0
    const removed = remove({ onDelete: () => (runs++, crowd.sleep(10)) }, { atomic })
    const { deleted } = await crowd.beside(() => crowd.db(1).put('users/ada', '{}'), 0, removed)
    t.strictSame([deleted, runs], [41, 40])
  }
})

t.test('steps that read the parent shrink until they fit between its plain writes', async t => {
  const { crowd, users, remove } = await startBlog(20)
  const onDelete: MatchingOptions['onDelete'] = tx => Promise.all([tx.in(users).get('ada'), crowd.sleep(20)])
  const start = crowd.sim.now
  const removed = remove({ onDelete }, { timeout: '1m', onDelete })
  t.equal((await crowd.beside(() => crowd.db(1).put('users/ada', '{}'), 150, removed)).deleted, 21)
  t.ok(crowd.sim.now - start < 20_000, 'no step waits for its timeout')
})

t.test('a call fails after two timeouts if no record fits, and after one if no node answers', async t => {
  const { crowd, sim, remove } = await startBlog(3)
  const timeoutsUntilFailure = async (): Promise<number> => {
    const removed = remove({ onDelete: () => crowd.sleep(2 * timeout) })
    return Math.round((await crowd.timed(t.rejects(removed, { code: 'TIMED_OUT', fate: 'not-applied' }))) / timeout)
  }
  t.equal(await timeoutsUntilFailure(), 2)
  sim.cluster.leader!.stall(10 * timeout)
  t.equal(await timeoutsUntilFailure(), 1)
})

t.test('only a commit that is the whole deletion can be resolved', async t => {
  for (const [workMs, stallsAt] of [
    [0, '100'],
    [60, '100'],
    [60, '102']
  ] as const) {
    for (const isAborted of [false, true]) {
      const { crowd, sim, db, remove } = await startBlog(3)
      const onDelete: MatchingOptions['onDelete'] = (_, { key }) => {
        if (key === stallsAt) sim.cluster.leader!.stall(1.2 * timeout)
        return crowd.sleep(workMs)
      }
      const signal = isAborted ? crowd.abortAfter(timeout / 2) : undefined
      const { fate, operationId } = (await sim.rejection(remove({ onDelete }, { signal }))) as StrettoError
      const answer = operationId && Object.keys(await sim.end(db.resolve(operationId)))
      t.strictSame([fate, answer], ['unknown', workMs === 0 ? ['applied'] : undefined])
    }
  }
})
