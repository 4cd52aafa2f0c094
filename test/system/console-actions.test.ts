// In a real browser, an action of the console does only what its button and its question say, once.
import { t } from 'tap'
import { createQueue } from '../../lib/queue/queue.ts'
import { receiptKey } from '../../lib/undo/writes/receipt.ts'
import { chromiumFile, OpenedPage } from '../helpers/client/chromium.ts'
import { RealCluster } from '../helpers/cluster/real-cluster.ts'
import { until } from '../helpers/time/awaited.ts'

const skip = chromiumFile === null ? 'no Chromium here' : false
const overflow = 'document.documentElement.scrollWidth - document.documentElement.clientWidth'

t.test('the actions of the console', { skip }, async t => {
  const cluster = await RealCluster.startInProcess(t, { size: 1 })
  const db = cluster.client()
  const page = await OpenedPage.open(t, chromiumFile!, `http://${cluster.address('n1')}/`)
  await page.shows('Members')
  const open = (path: string): Promise<unknown> => page.evaluate(`location.hash = '#/${path}'`)
  const questions = (count = 1): Promise<string[]> =>
    until('a question', async () => {
      const asked = (await page.evaluate('questions')) as string[]
      return asked.length >= count && asked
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
    t.strictSame(await questions(), [`Remove the schedule purge?\n"${'x'.repeat(79)}…`])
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
    await page.click('3 dead')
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
    await until('no outcome of a cancelled action', async () => !(await page.text()).includes('Restore cancelled'))
    t.notMatch(await page.text(), /Dismiss/)
    await restore('timed', '10m')
    t.equal((await db.leases.ttl((await stored('timed', 'old')).leaseId))?.ttl, 600_000)
    await restore('permanent', 'forever')
    t.equal((await stored('permanent', 'old')).leaseId, 0)
    await restore('attached', null)
    t.equal((await stored('attached', 'old')).leaseId, living.id)
    t.equal(await db.get('cancelled'), null)
  })

  await t.test('the editor shows the line end after a number, which an edit can remove', async t => {
    await db.put('number', '5\n')
    await open('keys/at/number')
    await page.shows('number\n\nRevision')
    t.equal(await page.evaluate("document.querySelector('textarea').value"), '5\n')
    await page.fill('textarea', 'hello')
    await page.click('Save')
    t.equal((await stored('number', 'hello')).version, 2)
  })

  await t.test('a key that expires during an edit is created again, in its form and with an expiry', async t => {
    const lease = await db.lease({ ttl: '1h' })
    await db.put('session', '{"a":1}\n', { lease })
    await open('keys/at/session')
    await page.shows('Ends in')
    await page.fill('textarea', '{\n  "a": 2\n}\n')
    await lease.revoke()
    await page.shows('has expired or was deleted')
    await page.answer(true)
    await page.evaluate('prompt = text => (questions.push(text), null)')
    await page.click('Save')
    t.match(await questions(2), [/Create it again/, /had an expiry/])
    await page.answer('10m')
    await page.click('Save')
    t.equal((await db.leases.ttl((await stored('session', '{"a":2}\n')).leaseId))?.ttl, 600_000)
    await page.shows('Delete')
  })

  await t.test('the history stays open through writes, with the refusal of a restore', async t => {
    for (const value of ['a long first value', 'short']) await db.put('limited/key', value)
    await db.quotas.set('limited/', { maxBytes: 20 })
    await open('keys/at/limited/key')
    await page.shows('limited/\nkey')
    for (const text of ['History', 'Compare', 'Restore this version']) await page.click(text)
    await page.shows('quota')
    await db.put('limited/key', 'third')
    await page.shows('third')
    t.match(await page.text(), /Restore limited\/key: .*quota/)
    await Promise.all(Array.from({ length: 100 }, () => db.put('limited/key', 'again')))
    await page.shows('Only the last 100 changes')
  })

  await t.test('a refusal is shown although the user has left its view', async t => {
    await open('keys/at/limited/new')
    await page.shows('This key does not exist')
    await page.evaluate(`
      held = []
      sendNow = WebSocket.prototype.send
      WebSocket.prototype.send = function (data) { held.push(sendNow.bind(this, data.slice(0))) }`)
    await page.click('Save')
    await page.click('Backup')
    await page.shows('Download a backup')
    await page.evaluate('WebSocket.prototype.send = sendNow; held.forEach(send => send())')
    await page.shows('Dismiss')
    t.match(await page.text(), /Save limited\/new: .*quota/)
    await page.click('Dismiss')
    await db.quotas.delete('limited/')
  })

  await t.test('the actions of a queue say what they concern, and a long id wraps', async t => {
    const reports = createQueue(db, 'reports')
    await reports.schedule('yearly', {}, { cron: '0 3 1 1 *' })
    await reports.add({}, { id: 'x'.repeat(200), delay: '1h' })
    await reports.add({}, { group: 'acme' })
    await open('queues//reports')
    await page.click('2 delayed')
    await page.shows('xxx')
    t.equal(await page.evaluate(overflow), 0)
    await page.answer(false)
    await page.click('Delete all')
    t.strictSame(await questions(), ['Delete 2 delayed jobs of the queue reports? Schedules are counted, but stay.'])
    await page.click('groups')
    await page.shows('Pause the whole queue')
    await page.click('1')
    await page.shows('jobs of the group acme')
    await page.click('Pause the whole queue')
    await page.shows('Resume the whole queue')
    await page.shows('Delete all')
    for (const text of ['groups', '0']) await page.click(text)
    await page.shows('The delayed jobs of the group acme')
    t.notMatch(await page.text(), /Delete all/, 'only the queue has delayed jobs')
  })

  await t.test('a refusal appears in the window, and nothing makes the page wider than that', async t => {
    const long = 'x'.repeat(400)
    await db.put('long/key', long)
    for (let version = 0; version < 60; version++) await db.put('long/key', String(version))
    await db.quotas.set('long/', { maxBytes: 100 })
    await open('keys/at/long/key')
    await page.shows('long/\nkey')
    await page.click('History')
    await page.shows('xxx')
    await page.evaluate("[...document.querySelectorAll('li button')].at(-1).click()")
    await page.shows(long)
    t.equal(await page.evaluate(overflow), 0)
    for (const position of ['document.body.scrollHeight', '1000', '0']) {
      await page.evaluate(`scrollTo(0, ${position})`)
      await page.click('Restore this version')
      await page.shows('Dismiss')
      t.ok(await page.isInWindow('footer .bad'), `scrolled to ${position}`)
    }
    await db.quotas.delete('long/')
    await page.click('Restore this version')
    await page.shows('Restore long/key: done.')
    t.notMatch(await page.text(), /Dismiss/, 'the next action ends the refusal')

    await open('keys/at/never')
    await page.shows('This key does not exist')
    await page.click('History')
    await page.shows('has no change of this key')
  })

  await t.test('completed jobs hide no lease, and a list that is cut says so', async t => {
    const invoices = createQueue(db, 'invoices')
    await Promise.all(Array.from({ length: 300 }, (_, at) => invoices.add({}, { id: `invoice-${at}` })))
    let completed = 0
    const worker = invoices.work(() => void completed++, { concurrency: 50 })
    await until('all jobs', async () => completed === 300 && (await invoices.counts()).active === 0)
    await db.put(receiptKey, '', { ttl: '1h' })
    const lock = await db.lock('billing', { ttl: '2m' })
    await open('leases')
    await page.shows('lock billing')
    t.notMatch(await page.text(), /jobqueue|undo|is cut/)
    await page.click('lock billing')
    await page.shows('held by')
    t.notMatch(await page.text(), /undo/)
    await Promise.all([worker.stop(), lock.release()])

    const keys = Array.from({ length: 201 }, (_, at) => `expiring/${at}`)
    const leases = await Promise.all(keys.map(async key => (await db.put(key, '', { ttl: '1h' })).leaseId))
    await open('leases')
    await page.shows('The list is cut after 200 leases')
    await open('keys/in/expiring/')
    await page.click('More')
    await until('all keys', async () => (await page.evaluate("document.querySelectorAll('.keys li').length")) === 201)
    await page.click('Live changes')
    await until('the start of the watch', async () => {
      await db.put('expiring/other', '')
      return await page.evaluate("document.querySelector('.changes li') !== null")
    })
    await Promise.all(leases.map(lease => db.leases.revoke(lease!)))
    await page.shows('Only the last 50 changes')
  })

  await t.test('jobs hide no lock, and their keys are not among those of the application', async t => {
    const shop = db.namespace('shop/')
    await Promise.all(Array.from({ length: 600 }, () => createQueue(shop, 'mail').add({})))
    for (const key of ['a/mail', 'b']) await shop.put(key, 'a value')
    await db.put(Uint8Array.of(0, 255), 'binary')
    const lock = await shop.lock('nightly-report', { ttl: '2m' })
    const listed = (): Promise<unknown> =>
      page.evaluate("[...document.querySelectorAll('.keys a')].map(each => each.textContent)")
    await open('leases')
    await page.click('lock nightly-report in shop/')
    await page.shows('held by')
    await open('keys/in/shop/')
    await page.shows('a value')
    t.strictSame(await listed(), ['a/', 'b'])
    await page.click('Live changes')
    await until('a live change', async () => {
      await createQueue(shop, 'mail').add({})
      await shop.put('b', 'changed')
      return (await page.text()).includes('shop/b')
    })
    t.notMatch(await page.text(), /jobqueue/)
    await page.fill('[type=search]', 'mail')
    await page.shows('1 match in 2 keys')
    await page.click('Show as a table')
    await page.shows('2 records')
    await open('keys')
    await page.shows('00ff')
    await page.shows('shop/\n2 keys')
    await lock.release()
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
    t.strictSame(await questions(), ['Delete the quota of orders/? The keys stay.\nBytes: 4096, keys: 7'])
    await page.click('Set quota')
    await page.shows('0 of 8')
    t.equal((await db.quotas.list())[0]?.maxBytes, null)
  })
})

t.test('the console says so if reserved leases fill all that it reads', { skip }, async t => {
  const cluster = await RealCluster.startInProcess(t, { size: 1 })
  const db = cluster.client()
  await Promise.all(Array.from({ length: 10_001 }, (_, at) => db.put(`\0jobqueue\0mail\0${at}`, '', { ttl: '1h' })))
  const page = await OpenedPage.open(t, chromiumFile!, `http://${cluster.address('n1')}/#/leases`)
  await page.shows('The list is cut after 0 leases')
  t.notMatch(await page.text(), /No application has a lease|jobqueue/)
})
