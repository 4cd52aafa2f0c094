// In a real browser, an action of the console does only what its button and its question say, once.
import { t } from 'tap'
import { createQueue } from '../../lib/queue/queue.ts'
import { chromiumFile, OpenedPage } from '../helpers/client/chromium.ts'
import { RealCluster } from '../helpers/cluster/real-cluster.ts'
import { until } from '../helpers/time/awaited.ts'

const skip = chromiumFile === null ? 'no Chromium here' : false

t.test('the actions of the console', { skip }, async t => {
  const cluster = await RealCluster.startInProcess(t, { size: 1 })
  const db = cluster.client()
  const page = await OpenedPage.open(t, chromiumFile!, `http://${cluster.address('n1')}/`)
  await page.shows('Members')
  const open = (path: string): Promise<unknown> => page.evaluate(`location.hash = '#/${path}'`)
  const questions = (): Promise<string[]> =>
    until('a question', async () => {
      const asked = (await page.evaluate('questions')) as string[]
      return asked.length > 0 && asked
    })
  const stored = (key: string, value: string) =>
    until(`the value of ${key}`, async () => {
      const entry = await db.get(key)
      return entry?.value === value && entry
    })

  await t.test('the row of a schedule is marked, and asks about the schedule', async t => {
    const upkeep = createQueue(db, 'upkeep')
    await upkeep.schedule('purge', `${'x'.repeat(90)} and the rest`, { cron: '0 3 1 1 *' })
    await open('queues//upkeep')
    await page.click('1 delayed')
    await page.click('Show data')
    await page.shows('and the rest')
    t.equal(await page.evaluate("document.querySelector('li .badge').textContent"), 'schedule')
    await page.answer(false)
    await page.click('Remove schedule')
    t.strictSame(await questions(), ['Remove the schedule purge?'])
    t.equal((await upkeep.schedules()).length, 1)
    await page.answer(true)
    await page.click('Remove schedule')
    await until('the end of the schedule', async () => (await upkeep.schedules()).length === 0)
  })

  await t.test('a double click retries one job', async t => {
    const mails = createQueue(db, 'mail')
    for (const id of ['job-a', 'job-b', 'job-c']) await mails.add({}, { id })
    const worker = mails.work(() => Promise.reject(new Error('no mail server')), { attempts: 1, onError: () => {} })
    await until('three dead jobs', async () => (await mails.counts()).dead === 3)
    await worker.stop()
    await open('queues//mail')
    await page.shows('job-c')
    const rows = (): Promise<unknown> => page.evaluate("document.querySelectorAll('li').length")
    await page.doubleClick('Retry', () => until('the next row has moved up', async () => (await rows()) === 2))
    // The page sends its changes in order, so a second retry would come before this pause.
    await page.click('Pause')
    await page.shows('paused')
    t.equal((await mails.counts()).dead, 2)
  })

  await t.test('an edit keeps other line ends, and a double click on Save does not reach Delete', async t => {
    await db.put('lines', 'a\rb\nline3')
    await open('keys/at/lines')
    await page.fill('textarea', 'a\nb\nline4')
    await page.answer(false)
    await page.doubleClick('Save', () => page.shows('Delete'))
    t.strictSame(await page.evaluate('questions'), [])
    t.equal((await db.get('lines'))?.value, 'a\rb\nline4')
  })

  await t.test('an unsaved edit is lost only after a question', async t => {
    await page.fill('textarea', 'unsaved')
    await page.answer(false)
    await page.click('Locks')
    t.strictSame(await questions(), ['Discard your unsaved edit of lines?'])
    const shown = await page.evaluate("[location.hash, document.querySelector('textarea').value]")
    t.strictSame(shown, ['#/keys/at/lines', 'unsaved'])
    const mayUnload = "dispatchEvent(new Event('beforeunload', { cancelable: true }))"
    t.equal(await page.evaluate(mayUnload), false)
    await page.answer(true)
    await page.click('Locks')
    await page.shows('No client holds a lock')
    t.equal(await page.evaluate(mayUnload), true)
  })

  await t.test('Discard ends the warning of a conflict, and a new key may be empty', async t => {
    await open('keys/at/empty')
    await page.click('Save')
    await page.shows('Created at')
    t.equal((await db.get('empty'))?.value, '')
    await page.fill('textarea', 'mine')
    await db.put('empty', 'theirs')
    await page.click('Save')
    await page.shows('Someone else has changed')
    await page.click('Discard')
    await page.shows('Delete')
    t.notMatch(await page.text(), /Someone else/)
  })

  await t.test('a restored version expires, unless the user says otherwise', async t => {
    const restore = async (key: string, answer: string | null): Promise<void> => {
      await open(`keys/at/${key}`)
      await until(`the page of ${key}`, async () => (await page.text()).includes(`${key}\n\nThis key does not exist`))
      await page.answer(answer)
      for (const text of ['History', 'Compare', 'Restore this version']) await page.click(text)
    }
    const [ended, living] = [await db.lease({ ttl: '1h' }), await db.lease({ ttl: '1h' })]
    for (const key of ['cancelled', 'timed', 'permanent']) await db.put(key, 'old', { lease: ended })
    await db.put('attached', 'old', { lease: living })
    await db.delete('attached')
    await ended.revoke()
    await restore('cancelled', null)
    t.match(await questions(), [/had an expiry/])
    await restore('timed', '10m')
    t.equal((await db.leases.ttl((await stored('timed', 'old')).leaseId))?.ttl, 600_000)
    await restore('permanent', 'forever')
    t.equal((await stored('permanent', 'old')).leaseId, 0)
    await restore('attached', null)
    t.equal((await stored('attached', 'old')).leaseId, living.id)
    t.equal(await db.get('cancelled'), null)
  })

  await t.test('a view that is opened in a hidden page loads when the page is visible', async t => {
    await page.evaluate("Object.defineProperty(document, 'hidden', { value: true, configurable: true })")
    await open('keys/at/lines')
    await page.shows('lines\n\nLoading')
    await page.evaluate('new Promise(resolve => setTimeout(resolve, 200))')
    t.notMatch(await page.text(), /Created at/)
    await page.evaluate('delete document.hidden')
    await page.shows('Created at')
  })

  await t.test('a quota keeps the limit that is left empty, and is deleted after a question', async t => {
    await db.quotas.set('orders/', { maxBytes: 4_096, maxKeys: 5 })
    await open('quotas')
    await page.fill('[name=prefix]', 'orders/')
    await page.fill('[name=keys]', '7')
    await page.click('Set quota')
    await page.shows('0 of 7')
    t.equal((await db.quotas.list())[0]?.maxBytes, 4_096)
    await page.fill('[name=size]', 'none')
    await page.fill('[name=keys]', '8')
    await page.answer(false)
    await page.click('Delete')
    t.strictSame(await questions(), ['Delete the quota of orders/? The keys stay.'])
    await page.click('Set quota')
    await page.shows('0 of 8')
    t.equal((await db.quotas.list())[0]?.maxBytes, null)
  })
})
