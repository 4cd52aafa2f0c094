// Runs the code of lists.md past each limit that the page names, and beside a second writer.
import { readFileSync } from 'node:fs'
import { compileFunction } from 'node:vm'
import t from 'tap'
import type { Client } from '../../lib/client/kv-client.ts'
import type {
  Collection,
  DeleteWithResult,
  Group,
  IndexFilter,
  IndexPage,
  UniqueIndex
} from '../../lib/collection/collection.ts'
import * as collections from '../../lib/collection/collection.ts'
import { type ActiveJob, createQueue, type JobQueue } from '../../lib/queue/queue.ts'
import { collectionTest, errorOf, keysOf, type SimCollections } from '../helpers/sim/sim-collections.ts'

type Records = Collection<unknown, unknown, Record<'recent' | 'word', UniqueIndex<unknown>>>

/** What the program of the page declares. */
interface Recipes extends Record<'users' | 'posts' | 'comments', Records> {
  readonly releases: JobQueue
  readonly checks: JobQueue
  readonly filter: IndexFilter['filter']
  readonly feedOf: (reader: string) => Promise<IndexPage<unknown>>
  readonly addComment: (id: string, comment: object) => Promise<void>
  readonly frontPage: (limit: number) => Promise<{ title: string; author: string; comments: string[] }[]>
  readonly searchByStart: (start: string) => Promise<IndexPage<unknown> | null>
  readonly report: (from: string, to: string, options: object) => Promise<Group<unknown>[]>
  readonly submit: (id: string) => Promise<void>
  readonly runCheck: (job: ActiveJob<unknown>) => Promise<void>
  readonly deleteUser: (name: string, options?: object) => Promise<DeleteWithResult>
}

const page = readFileSync('docs/develop/lists.md', 'utf8')
const program = [...page.matchAll(/^```js\n(.*?)^```/gms)]
  .map(([, code]) => code)
  .join('')
  .replaceAll(/^(import .*|await db\.close\(\))$/gm, '')
const declared = [...program.matchAll(/^(?:const|async function) (?:(\w+)|\[(.*?)\])/gm)].map(
  ([, one, many]) => one ?? many
)
const tooLarge = { code: 'TOO_LARGE' }

/** Afterwards the store has the posts p2 of bob, and p4 of cy. */
function runPage(db: Client): Promise<Recipes> {
  const scope = { ...collections, createQueue, connect: () => db, console: { log: () => {} } }
  const run = compileFunction(`return (async () => {${program}\nreturn {${declared.join()}}})()`, Object.keys(scope))
  return run(...Object.values(scope)) as Promise<Recipes>
}

const numbers = (length: number): number[] => Array.from({ length }, (_, at) => at)

/** Stores the records `prefix0`, `prefix1` and so on, through the second client. */
async function fill({ other }: SimCollections, prefix: string, count: number, make: (at: number) => object) {
  await Promise.all(numbers(count).map(at => other.put(prefix + at, JSON.stringify(make(at)))))
}

/** The write happens between the answer to the next query and whatever the recipe does then. */
function afterNextQuery(world: SimCollections, write: () => Promise<unknown>): void {
  let written: Promise<unknown> | undefined
  world.answerWith = answer => (written ??= write()).then(() => answer)
}

collectionTest(t, 'a feed has 1,000 authors, and fails with more', async (t, world) => {
  const { feedOf } = await runPage(world.db)
  await fill(world, 'follows/cy/', 999, author => ({ reader: 'cy', author }))
  afterNextQuery(world, () => fill(world, 'follows/cy/late', 1, () => ({ reader: 'cy', author: 'late' })))
  t.equal(keysOf((await feedOf('cy')).entries), 'p2')
  await t.rejects(feedOf('cy'), tooLarge)
})

collectionTest(t, 'a page with more than 64 related lists shows one revision', async (t, world) => {
  const { frontPage } = await runPage(world.db)
  await fill(world, 'posts/', 100, at => ({ at: 200 - at, author: 'bob', title: at }))
  await fill(world, 'comments/', 100, at => ({ post: String(at), text: at }))
  afterNextQuery(world, () => Promise.all([world.other.delete('users/bob'), world.other.delete('comments/7')]))
  t.strictSame(
    await frontPage(100),
    numbers(100).map(at => ({ title: at, author: 'Bob', comments: [at] }))
  )
})

collectionTest(t, 'a search is complete or says that it is not', async (t, world) => {
  const { posts, searchByStart } = await runPage(world.db)
  await posts.put('full', { words: numbers(256) })
  await t.rejects(posts.put('overfull', { words: numbers(257) }), tooLarge)
  await fill(world, 'posts/', 4, at => ({ at, words: numbers(250).map(word => `x${at}-${word}`) }))
  afterNextQuery(world, () => fill(world, 'posts/late', 1, () => ({ at: 9, words: ['x0-0', 'xy'] })))
  t.equal(keysOf((await searchByStart('x'))!.entries), '3,2,1,0')
  t.equal(await searchByStart('x'), null)
  t.strictSame((await searchByStart('q'))!.entries, [])
})

collectionTest(t, 'pages and a rare filter get past 10,000 records', async (t, world) => {
  const { posts, filter } = await runPage(world.db)
  const { recent } = posts.by
  await fill(world, 'posts/', 10_001, at => ({ at: 10 + at, tags: [], words: [] }))
  const numbered = await recent.page({ limit: 1, offset: 10_001, total: true })
  t.strictSame([keysOf(numbered.entries), numbered.total], ['p4', 10_003])
  const first = await recent.page({ filter, limit: 20, partial: true })
  await world.other.delete('posts/1')
  const second = await recent.page({ filter, limit: 20, partial: true, cursor: first.cursor })
  t.strictSame([first.entries, keysOf(second.entries), second.cursor], [[], 'p4', null])
  t.equal(await recent.count({ filter: { at: 4 } }), 1, 'a field of the index has no such limit')
})

collectionTest(t, 'totals cover more than 10,000 payments and payers', async (t, world) => {
  const { report } = await runPage(world.db)
  await fill(world, 'payments/n', 10_001, payer => ({ month: '2031-01', payer, cents: payer === 77 ? 2 : 1 }))
  const ask = (options: object) => report('2031-01', '2031-12', options)
  const move = (payer: number) => world.other.put('payments/n0', JSON.stringify({ month: '2031-01', payer, cents: 1 }))
  const [months] = await Promise.all([ask({ by: ['month'] }), move(20_000).then(() => move(0))])
  t.strictSame(months, [{ value: ['2031-01'], count: 10_001, sum: 10_002 }])
  t.strictSame(await ask({ by: ['payer'], orderBy: 'sum', limit: 1 }), [{ value: [77], count: 1, sum: 2 }])
  await t.rejects(ask({ by: ['payer', 'month'] }), tooLarge)
})

collectionTest(t, 'a job follows two others once, also if they compete, repeat or fail', async (t, world) => {
  const { submit, runCheck, checks, releases } = await runPage(world.db)
  const ids = numbers(10).map(String)
  await Promise.all([...ids, 'deleted'].map(submit))
  await t.rejects(submit('1'), { code: 'CONDITION_FAILED' })
  await world.other.delete('drafts/deleted')
  let failures = 1
  const handle = (job: ActiveJob<unknown>) => (failures-- > 0 ? Promise.reject(new Error('failed')) : runCheck(job))
  const workers = numbers(2).map(() => checks.work(handle, { concurrency: 5, attempts: 1, onError: () => {} }))
  const released = () =>
    world.sleep(5_000).then(async () => (await releases.list('waiting')).jobs.map(({ data }) => String(data)))
  t.equal((await released()).length, 9)
  await checks.retryAll()
  await createQueue(world.other, 'checks').add({ id: '5', check: 'links' })
  t.strictSame((await released()).sort(), ids)
  await Promise.all(workers.map(worker => worker.stop()))
})

collectionTest(t, 'a user with more than 64 posts and 5,000 comments leaves no orphan', async (t, world) => {
  const { users, posts, comments, addComment, deleteUser } = await runPage(world.db)
  await fill(world, 'posts/', 70, () => ({ author: 'cy' }))
  await fill(world, 'comments/', 5_000, at => ({ post: String(at % 70) }))
  await t.rejects(deleteUser('cy'), { ...tooLarge, fate: 'not-applied', message: /5000 records.*`atomic: false`/ })
  let added = 0
  const keepCommenting = async (): Promise<void> => {
    while ((await errorOf(addComment(`late${added}`, { post: '9' }))) === null) added++
  }
  const [{ deleted }] = await Promise.all([deleteUser('cy', { atomic: false }), keepCommenting()])
  t.ok(added > 0)
  t.strictSame([deleted - added, await users.count(), await posts.count(), await comments.count()], [5_073, 1, 1, 0])
})
