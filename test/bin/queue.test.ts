// `stretto queue`, and the metrics of queues.
import { t } from 'tap'
import { startStore } from '../../lib/embedded/embed.ts'
import { createQueue } from '../../lib/queue/queue.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { until } from '../helpers/time/awaited.ts'

const store = await startStore({ id: 'n1', listen: '127.0.0.1:0', ballast: '0', dataDir: t.testdir(), timeout: '1m' })
const { db } = store
const run = (...args: string[]) => runCommand(['queue', ...args, '--endpoints', store.address, '--timeout', '1m'])
const inShop = (...args: string[]) => run(...args, '--namespace', 'shop/')
const linesOf = ({ out }: { readonly out: string }): unknown[] =>
  out
    .trim()
    .split('\n')
    .map(line => JSON.parse(line) as unknown)
const scrape = async (): Promise<string> => (await fetch(`http://${store.address}/metrics`)).text()
const mails = createQueue(db.namespace('shop/'), 'mail')

await t.test('one table and the metrics have the queues of all namespaces', async t => {
  await createQueue(db, 'report').add(1)
  await Promise.all([
    ...['a', 'b', 'c'].map(id => mails.add({ to: id }, { id })),
    mails.add({}, { id: 'later', delay: '1h' })
  ])
  const worker = mails.work(() => Promise.reject(new Error('away')), { attempts: 1, onError: () => {} })
  await until('three dead jobs', async () => (await mails.counts()).dead === 3)
  await worker.stop()
  const mail = {
    queue: 'mail',
    namespace: 'shop/',
    waiting: 0,
    delayed: 1,
    active: 0,
    dead: 3,
    oldestWaitingMs: 0,
    paused: false
  }
  t.match(linesOf(await run()), [{ queue: 'report', namespace: undefined, waiting: 1 }, mail])
  t.same(linesOf(await inShop()), [mail])
  t.equal((await run('-o', 'value')).out, 'report\n')
  t.match((await run('-o', 'table')).out, /mail\W+0\W+1\W+0\W+3\W+shop\//)
  let metrics = ''
  await until('metrics of the queues', async () => (metrics = await scrape()).includes('queue="mail"'))
  t.match(metrics, 'stretto_queue_dead_jobs{prefix="shop/",queue="mail"} 3\n')
  t.match(metrics, 'stretto_queue_waiting_jobs{prefix="",queue="report"} 1\n')
})

await t.test('a queue that does not exist is refused, with a hint', async t => {
  for (const verb of ['list', 'jobs', 'dead', 'retry-all', 'empty', 'pause', 'resume']) {
    t.match(
      await run(verb, 'mial'),
      { code: 3, out: /^$/, err: /no queue 'mial'.*did you mean 'mail' with --namespace 'shop\/'\?/ },
      verb
    )
  }
  t.match(await inShop('remove', 'report', 'a'), { code: 3, err: /did you mean 'report' without --namespace\?/ })
  t.match(await run('list', 'nothing-like-it'), { code: 3, err: /'stretto queue' lists all queues/ })
  t.match(await inShop('jobs', 'mail', 'failed'), { code: 2, err: /not one of waiting, delayed, active, dead/ })
  t.match(await inShop('empty', 'mail', 'active'), { code: 2 })
})

await t.test('jobs are listed and changed', async t => {
  t.match(linesOf(await inShop('dead', 'mail'))[0], { id: 'a', failures: 1, error: 'Error: away', data: '{"to":"a"}' })
  t.match((await inShop('dead', 'mail', '-o', 'table')).out, / a .* 1 .*Error: away/)
  t.equal((await inShop('jobs', 'mail', '-o', 'value')).out, 'later\na\nb\nc\n')
  t.match([await inShop('retry', 'mail', 'a'), await inShop('remove', 'mail', 'b')], [{ code: 0 }, { code: 0 }])
  t.match(await inShop('retry', 'mail', 'a'), { code: 3, err: /the queue 'mail' has no dead job 'a'/ })
  t.same(linesOf(await inShop('retry-all', 'mail')), [{ queue: 'mail', retried: 1 }])
  t.match(await inShop('run-now', 'mail', 'later'), { code: 0 })
  t.match(await inShop('pause', 'mail'), { code: 0 })
  t.match(linesOf(await run())[1], { waiting: 3, delayed: 0, dead: 0, paused: true })
  t.match(await inShop('resume', 'mail'), { code: 0 })
  const worker = mails.work(({ signal }) => new Promise(resolve => signal.addEventListener('abort', resolve)), {
    onError: () => {}
  })
  await until('an active job', async () => (await mails.counts()).active === 1)
  await mails.pause()
  const id = (await inShop('jobs', 'mail', 'active', '-o', 'value')).out.trim()
  t.match([await inShop('remove', 'mail', id), await inShop('cancel', 'mail', id)], [{ code: 3 }, { code: 0 }])
  await worker.stop()
  t.same(linesOf(await inShop('empty', 'mail')), [{ queue: 'mail', removed: 2 }])
})

await t.test('a group is counted, listed, paused, limited and emptied', async t => {
  const hooks = createQueue(db, 'hooks')
  await Promise.all(['a1', 'a2', 'b1'].map(id => hooks.add(0, { id, group: id[0]! })))
  const inA = (...args: string[]) => run(...args, '--group', 'a')
  t.match(linesOf(await run('groups', 'hooks')), [
    { name: 'a', waiting: 2 },
    { name: 'b', waiting: 1 }
  ])
  t.equal((await inA('jobs', 'hooks', '-o', 'value')).out, 'a1\na2\n')
  t.same(linesOf(await inA('pause', 'hooks')), [{ queue: 'hooks', group: 'a' }])
  t.match((await inA('limit', 'hooks', '--concurrency', '2', '--rate', '5/1s', '-o', 'table')).out, /yes\W+2\W+5\/1 ?s/)
  t.match(linesOf(await inA('list', 'hooks')), [
    { paused: true, limits: { concurrency: 2, rate: { max: 5, per: 1000 } } }
  ])
  t.same(linesOf(await inA('empty', 'hooks')), [{ queue: 'hooks', removed: 2 }])
  t.match(await hooks.stats(), { waiting: 1, paused: false })
  t.match(await run('pause', 'hooks', '--group', 'c'), { code: 3, err: /the group 'c' has no jobs/ })
  t.match(await inA('remove', 'hooks', 'b1'), { code: 2, err: /takes no --group/ })
  t.match(await inA('limit', 'hooks', '--rate', '5'), { code: 2, err: /invalid --rate/ })
  t.match(await run('limit', 'hooks', '--rate', '5/1s'), { code: 2, err: /belong to a group/ })
})

await t.test('empty erases the name of a group whose jobs have all run', async t => {
  const letters = createQueue<number>(db, 'letters')
  const group = { name: 'ada', rate: { max: 1, per: '30d' } } as const
  const { id } = await letters.add(1, { group, keepResult: '1h' })
  const worker = letters.work(() => {})
  await letters.result(id, { wait: '1m' })
  await worker.stop()
  t.match(await letters.groups(), [{ name: 'ada' }])
  t.match(await run('empty', 'letters', '--group', 'ada'), { code: 0 })
  t.same(await letters.groups(), [])
})

await t.test('schedules are listed and removed, and a remembered id is freed', async t => {
  const upkeep = createQueue(db, 'upkeep')
  await upkeep.schedule('purge', 1, { cron: '0 3 1 1 *', timeZone: 'Asia/Tokyo' })
  await upkeep.add(2, { id: 'once' })
  const worker = upkeep.work(() => {})
  await until('the job is completed', async () => (await upkeep.get('once')) === null)
  await worker.stop()
  t.match((await run('schedules', 'upkeep', '-o', 'table')).out, /purge.*0 3 1 1 \* \(Asia\/Tokyo\).*-12-31T18:00:00/)
  t.match((await run('jobs', 'upkeep', '-o', 'table')).out, /purge.*delayed \(schedule\)/)
  for (const verb of ['remove', 'cancel'])
    t.match(await run(verb, 'upkeep', 'purge'), { code: 2, err: /is a schedule: 'stretto queue unschedule'/ })
  t.match(
    [await run('unschedule', 'upkeep', 'once'), await run('unschedule', 'upkeep', 'purge')],
    [{ code: 3 }, { code: 0 }]
  )
  t.match(await run('remove', 'upkeep', 'once'), { code: 0 })
  t.match(await upkeep.add(2, { id: 'once' }), { added: true })
})

await t.test('the last run of a removed schedule can be cancelled', async t => {
  const polls = createQueue(db, 'poll')
  await polls.schedule('feed', 1, { every: '1h' })
  const worker = polls.work(() => new Promise(() => {}))
  await until('an active run', async () => (await polls.counts()).active === 1)
  t.match(await run('cancel', 'poll', 'feed'), { code: 2 })
  t.match([await run('unschedule', 'poll', 'feed'), await run('cancel', 'poll', 'feed')], [{ code: 0 }, { code: 0 }])
  t.equal(await polls.get('feed'), null)
  await worker.stop({ timeout: 0 })
})

await t.test('the replacement of an active job is counted, listed and removed', async t => {
  const syncs = createQueue(db, 'sync')
  await syncs.add('old', { id: 'x' })
  const worker = syncs.work(() => new Promise(() => {}))
  await until('an active job', async () => (await syncs.counts()).active === 1)
  await syncs.add('new', { id: 'x', replace: true })
  t.match((await run()).out, /"queue":"sync","waiting":0,"delayed":1,"active":1/)
  t.match((await run('jobs', 'sync', '-o', 'table')).out, /delayed \(replacement\).*new/)
  t.match(await run('remove', 'sync', 'x'), { code: 0, err: /only the replacement is removed/ })
  t.match(linesOf(await run('jobs', 'sync')), [{ state: 'active' }])
  await worker.stop({ timeout: 0 })
})

await t.test('a namespace needs no separator', async t => {
  await createQueue(db.namespace(Buffer.from('store7')), 'mail').add({}, { id: 'only' })
  t.match(await run('jobs', 'mail', '--namespace', 'store7'), { code: 0, out: /only/ })
  t.match(await run('--namespace', 'store7'), { code: 0, out: /mail/ })
})

await store.stop()
