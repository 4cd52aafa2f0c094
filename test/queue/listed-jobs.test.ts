// A change of a listed job applies only to the job that the list has shown.
import { once } from 'node:events'
import { t } from 'tap'
import { reservedPrefix } from '../../lib/client/values/reserved-keys.ts'
import { createQueue } from '../../lib/queue/queue.ts'
import { type ListedJob, listForChanges } from '../../lib/queue/store/listed-jobs.ts'
import { startClients } from '../helpers/client/single-node-store.ts'
import { until } from '../helpers/time/awaited.ts'

t.test('a listed job', async t => {
  const [db] = await startClients(t, 1)
  const queue = createQueue(db!, 'mail', 'bytes')
  const keys = db!.sub(reservedPrefix('jobqueue', 'mail'), 'bytes')
  const data = Uint8Array.of(1)
  const listed = async (id: string): Promise<ListedJob> =>
    (await listForChanges(keys, () => queue.list('delayed'))).jobs.find(job => job.id === id)!
  const isAccepted = (job: ListedJob): Promise<boolean> => job.change(async () => true)

  await t.test('is refused after an equal one has replaced it, and after its removal', async t => {
    const add = () => queue.add(data, { id: 'equal', at: new Date('2099-01-01'), replace: true })
    await add()
    const first = await listed('equal')
    await add()
    const second = await listed('equal')
    t.strictSame([await isAccepted(first), await isAccepted(second)], [false, true])
    await queue.remove('equal')
    t.equal(await isAccepted(second), false)
  })

  await t.test('is refused if it was a replacement, and has taken over', async t => {
    const finished = new AbortController()
    await queue.add(data, { id: 'busy' })
    const worker = queue.work(async () => void (await once(finished.signal, 'abort')))
    await until('the attempt', async () => (await queue.counts()).active === 1)
    await queue.add(data, { id: 'busy', delay: '1h', replace: true })
    const replacement = await listed('busy')
    t.strictSame([replacement.isReplacement, await isAccepted(replacement)], [true, true])
    const stopped = worker.stop()
    finished.abort()
    await stopped
    t.equal(await isAccepted(replacement), false)
  })

  await t.test('is accepted after a further failure, unless its data have been replaced', async t => {
    const fail = async (failures: number): Promise<void> => {
      await queue.runNow('failing')
      const worker = queue.work(() => Promise.reject(new Error('away')), { backoff: '1h', onError() {} })
      await until('the failure', async () => (await queue.get('failing'))?.failures === failures)
      await worker.stop()
    }
    await queue.add(data, { id: 'failing', delay: '1h' })
    const job = await listed('failing')
    await fail(1)
    t.equal(await isAccepted(job), true)
    await queue.add(Uint8Array.of(2), { id: 'failing', delay: '1h', replace: true })
    await fail(1)
    t.equal(await isAccepted(job), false)
  })

  await t.test('is refused if it is a schedule, and an option that a list shows has changed', async t => {
    let options = { cron: '0 3 1 1 *' }
    await queue.schedule('yearly', data, options)
    for (const change of [{ cron: '0 4 1 1 *' }, { timeZone: 'Europe/Berlin' }, { priority: 3 }, { group: 'acme' }]) {
      const schedule = await listed('yearly')
      const before = await isAccepted(schedule)
      await queue.schedule('yearly', data, (options = { ...options, ...change }))
      t.strictSame([before, await isAccepted(schedule)], [true, false], JSON.stringify(change))
    }
    const removed = await listed('yearly')
    await queue.unschedule('yearly')
    await queue.schedule('yearly', data, options)
    t.equal(await isAccepted(removed), false, 'an equal one has been created')
  })
})
