// In a real browser, the console follows what other clients change, and destroys only what its question has named.
import { once } from 'node:events'
import { t } from 'tap'
import { op } from '../../lib/client/client.ts'
import { createQueue } from '../../lib/queue/queue.ts'
import { chromiumFile, OpenedPage } from '../helpers/client/chromium.ts'
import { RealCluster } from '../helpers/cluster/real-cluster.ts'
import { until } from '../helpers/time/awaited.ts'

const skip = chromiumFile === null ? 'no Chromium here' : false

t.test('the console beside other clients', { skip }, async t => {
  const cluster = await RealCluster.startInProcess(t, { size: 1 })
  const db = cluster.client()
  const page = await OpenedPage.open(t, chromiumFile!, `http://${cluster.address('n1')}/`, ['--window-size=1280,800'])
  await page.shows('Members')
  const open = (path: string): Promise<unknown> => page.evaluate(`location.hash = '#/${path}'`)
  const question = (): Promise<string> =>
    until('a question', async () => ((await page.evaluate('questions')) as string[])[0] ?? false)
  const textsOf = async (selector: string): Promise<string[]> =>
    (await page.evaluate(`[...document.querySelectorAll('${selector}')].map(each => each.textContent)`)) as string[]
  await page.evaluate(`
    held = null
    sendNow = WebSocket.prototype.send
    WebSocket.prototype.send = function (data) {
      if (held === null) sendNow.call(this, data)
      else held.push(sendNow.bind(this, data.slice(0)))
    }`)
  const release = (): Promise<unknown> => page.evaluate('held.forEach(send => send()); held = null')

  /** Clicks on a button of a page that cannot have seen the change, declines, and returns the question. */
  const askedAfter = async (change: () => Promise<unknown>, button: string): Promise<string> => {
    await page.answer(false)
    await page.evaluate('held = []')
    await change()
    await page.click(button)
    await release()
    return await question()
  }
  /** Clicks on a button, makes the change as if the question were still open, and agrees. Returns the question. */
  const agreedAfter = async (button: string, change: () => Promise<unknown>): Promise<string> => {
    await page.evaluate('questions = []; confirm = text => (questions.push(text), (held = []), true)')
    await page.click(button)
    const asked = await question()
    await change()
    await release()
    return asked
  }

  await t.test('a lease is revoked only with the keys that the question has named', async t => {
    const lease = await db.lease({ ttl: '1h' })
    const replace = async (old: string, next: string): Promise<void> => {
      await db
        .txn()
        .then(op.delete(old), op.put(next, '', { lease }))
        .commit()
    }
    await db.put('svc/old', '', { lease })
    await open('leases')
    await page.shows('svc/old')
    await replace('svc/old', 'svc/new')
    await page.shows('svc/new')
    const asked = await askedAfter(() => replace('svc/new', 'svc/newer'), 'Revoke')
    t.equal(asked, `Revoke lease ${lease.id} and delete 1 key?\nsvc/newer`)
    await agreedAfter('Revoke', () => replace('svc/newer', 'svc/unseen'))
    await page.shows(`Nothing was done, because it has changed. Try again, or run "stretto lease revoke ${lease.id}"`)
    t.equal((await db.get('svc/unseen'))?.leaseId, lease.id)

    await Promise.all(Array.from({ length: 29 }, (_, at) => db.put(`svc/${10 + at}`, '', { lease })))
    await page.click('All 30 keys')
    await page.shows('svc/unseen')
    await replace('svc/unseen', 'svc/last')
    await page.shows('svc/last')
    await agreedAfter('Revoke', () => replace('svc/last', 'svc/later'))
    await page.shows('Nothing was done')
    t.equal(await db.count({ prefix: 'svc/' }), 30, 'a change beyond the named keys counts too')
    t.match(await agreedAfter('Revoke', async () => {}), /delete 30 keys\?(\nsvc\/\d+){20}\n… and 10 further lines$/)
    await page.shows('No application has a lease')
    t.equal(await db.count({ prefix: 'svc/' }), 0)
  })

  await t.test('a lease says whether it holds its lock, and Locks lists all namespaces', async t => {
    const shop = db.namespace('shop/')
    const holder = await shop.lock('import', { ttl: '2m' })
    const waiter = shop.lock('import', { ttl: '2m', wait: '10m' })
    for (const role of ['(held by', '(waiting)']) await page.shows(`lock import in shop/ ${role}`)
    const outer = await db.semaphore('api', 2).acquire({ ttl: '2m' })
    await page.shows('semaphore api (held by')
    await open('locks')
    await page.shows('1 waiting')
    t.strictSame(await textsOf('li > strong, li > strong + span'), ['api', 'semaphore', 'import', 'lock in shop/'])
    await page.fill('[type=search]', 'other/')
    await page.shows('No client holds a lock')
    await outer.release()

    await open('leases')
    for (const role of ['(held by', '(waiting)']) await page.shows(role)
    // Only the button of the waiter keeps its text.
    await page.evaluate(
      "[...document.querySelectorAll('li')].find(row => /held by/.test(row.innerText)).lastChild.textContent = ''"
    )
    const asked = await agreedAfter('Revoke', () => holder.release().then(() => waiter))
    t.match(asked, /\nlock import in shop\/ \(waiting\)$/)
    await page.shows('Nothing was done')
    t.equal((await shop.holders('lock', 'import')).length, 1, 'the waiter has become the holder, and stays it')
    await (await waiter).release()
  })

  await t.test('Locks finds each namespace with a few requests, however many other keys expire', async t => {
    await open('cluster')
    await Promise.all(Array.from({ length: 1_000 }, (_, at) => db.put(`session/${at}`, '', { ttl: '1h' })))
    const namespaces = ['shop/', Uint8Array.of(0xff, 0x2f)]
    const locks = await Promise.all(namespaces.map(each => db.namespace(each).lock('export', { ttl: '2m' })))
    // A client sends many requests in one message, so the test counts bytes.
    await page.evaluate(`
      sentBytes = 0
      WebSocket.prototype.send = (send => function (data) {
        sentBytes += data.byteLength
        send.call(this, data)
      })(WebSocket.prototype.send)`)
    await open('locks')
    await page.shows('lock in shop/')
    const sentBytes = Number(await page.evaluate('sentBytes'))
    t.ok(sentBytes < 2_000, `the page has sent ${sentBytes} bytes`)
    t.strictSame(await textsOf('li > strong + span'), ['lock in shop/', 'lock in ff2f'])

    await page.evaluate(`
      fetchNow = fetch
      fetch = (url, options) => (url.includes('/queues') ? Promise.reject(new Error('down')) : fetchNow(url, options))`)
    await page.shows('Some namespaces may be missing')
    t.notMatch(await page.text(), /No client holds/, 'a failure does not prove that there is no lock')
    await page.evaluate('fetch = fetchNow')
    for (const lock of locks) await lock.release()
    await page.shows('No client holds a lock')
  })

  await t.test('a folder follows its keys and their values, and a search says how old it is', async t => {
    for (const key of ['config/a', 'config/b']) await db.put(key, 'first')
    await open('keys/in/config/')
    await page.shows('first')
    await Promise.all([db.delete('config/a'), db.put('config/b', 'second'), db.put('config/c/d', '')])
    for (const text of ['second', 'c/\n1 key']) await page.shows(text)
    await until('the end of the deleted key', async () => String(await textsOf('.keys a')) === 'b,c/')
    await page.fill('[type=search]', 'b')
    await page.shows('1 match in 2 keys')
    t.match(await page.text(), /At \d+:\d+.*: 1 match/)
    await db.delete('config/b')
    await page.shows('does not exist')
  })

  /** Returns when the page has refused the action of this button, because of a change during its question. */
  const refusedAfter = async (button: string, change: () => Promise<unknown>): Promise<string> => {
    const asked = await agreedAfter(button, change)
    await page.shows('Nothing was done')
    await page.click('Dismiss')
    return asked
  }

  await t.test('a job is changed only if it is the one that the page has shown', async t => {
    const mails = createQueue(db, 'mail')
    const long = 'x'.repeat(90)
    const replace = (to: string, delay?: string) => () => mails.add(to, { id: 'reminder', replace: true, delay })
    const shows = (text: string) => until(`${text} in the list`, async () => String(await textsOf('li')).includes(text))
    await replace(`${long} ada`)()
    await open('queues//mail')
    await page.click('Show data')
    await refusedAfter('Delete', replace(`${long} bob`))
    t.equal((await mails.get('reminder'))?.data, `${long} bob`)

    await replace('early', '1h')()
    await page.click('1 delayed')
    await shows('early')
    await page.evaluate('held = []')
    await replace('eve', '2h')()
    await page.click('Run now')
    await release()
    await page.shows('Run reminder now: Nothing was done')
    await shows('eve')
    await page.click('Run now')

    const finished = new AbortController()
    const worker = mails.work(async () => void (await once(finished.signal, 'abort')), { onError: () => {} })
    await page.click('1 active')
    await page.shows('Cancel')
    t.equal(await refusedAfter('Cancel', replace('later')), 'Cancel the job reminder?\n"eve"')
    t.equal(await askedAfter(async () => {}, 'Cancel'), 'Cancel the job reminder, and delete its replacement?\n"eve"')
    await page.click('1 delayed')
    await shows('later')
    await refusedAfter('Delete', replace('latest'))
    await shows('latest')
    await agreedAfter('Delete', async () => {})
    await page.shows('Delete reminder: done.')
    t.equal((await mails.get('reminder'))!.replacement, undefined)
    const stopped = worker.stop()
    finished.abort()
    await stopped
  })

  await t.test('a schedule is removed only as it was declared, however often it runs meanwhile', async t => {
    const upkeep = createQueue(db, 'upkeep')
    const declare = (data: string, every: string) => () => upkeep.schedule('purge', data, { every })
    const changes = [
      declare('logs', '2h'),
      declare('orders', '2h'),
      () => upkeep.unschedule('purge').then(declare('orders', '2h'))
    ]
    await declare('logs', '1h')()
    await open('queues//upkeep')
    await page.shows('upkeep\n1 waiting')
    const list = async (): Promise<void> => {
      await page.click('groups')
      await page.click('schedules')
    }
    for (const change of changes) {
      await list()
      await refusedAfter('Remove', change)
      t.equal((await upkeep.schedules()).length, 1)
    }
    await list()
    await agreedAfter('Remove', async () => {
      const worker = upkeep.work(() => {})
      await until('the end of a run', async () => (await upkeep.get('purge'))?.state === 'delayed')
      await worker.stop()
    })
    await page.shows('Remove purge: done.')
    t.strictSame(await upkeep.schedules(), [])
  })

  await t.test('a quota is deleted only with the limits that the question has named', async t => {
    await db.quotas.set('orders/', { maxKeys: 5 })
    await open('quotas')
    await page.shows('0 of 5')
    await refusedAfter('Delete', () => db.quotas.set('orders/', { maxKeys: 6 }))
    t.equal((await db.quotas.list()).length, 1)
  })

  await t.test('Locks leads to the lease that frees a lock, although the list of leases is cut before it', async t => {
    // The leases of the 1,000 sessions come before this one.
    const lock = await db.lock('billing', { ttl: '2m' })
    const [{ leaseId } = { leaseId: 0 }] = await db.holders('lock', 'billing')
    await open('leases')
    await page.shows('The list is cut after 200 leases')
    t.notMatch(await page.text(), /billing/)
    await page.click('Locks')
    await page.shows('billing')
    await page.click(`lease ${leaseId}`)
    await page.shows('lock billing (held by')
    await agreedAfter('Revoke', async () => {})
    await page.shows(`No lease has the id ${leaseId}.`)
    t.strictSame(await db.holders('lock', 'billing'), [])
    await lock.release()
  })

  await t.test('an action on all jobs counts them, and spares those that arrive during its question', async t => {
    const reports = createQueue(db, 'reports')
    const add = (id: string) => () => reports.add({}, { id, group: 'acme' })
    const waiting = async (): Promise<string[]> => (await reports.list('waiting')).jobs.map(({ id }) => id)
    await add('first')()
    await open('queues//reports')
    await page.shows('first')
    t.match(await askedAfter(add('second'), 'Delete all'), /^Delete 2 waiting jobs of the queue reports\?/)
    await agreedAfter('Delete all', add('third'))
    await page.shows('Delete the jobs of the queue reports: done.')
    t.strictSame(await waiting(), ['third'])

    await page.click('groups')
    t.match(await agreedAfter('Empty', add('fourth')), /^Delete 1 waiting job and 0 delayed jobs of the group acme\?/)
    await page.shows('Delete the jobs of the group acme: done.')
    t.strictSame(await waiting(), ['fourth'])

    const worker = reports.work(() => Promise.reject(new Error('no printer')), { attempts: 1, onError: () => {} })
    await page.click('1 dead')
    const asked = await agreedAfter('Retry all', async () => {
      await add('fifth')()
      await until('another dead job', async () => (await reports.counts()).dead === 2)
      await worker.stop()
    })
    t.equal(asked, 'Retry 1 dead job of the queue reports?')
    await page.shows('Retry the jobs of the queue reports: done.')
    t.strictSame(await waiting(), ['fourth'])
    await page.click('0 delayed')
    await page.shows('There are no delayed jobs here.')
  })

  await t.test('the question for the limits of a group offers the current ones', async t => {
    await page.click('groups')
    await page.shows('Set limits')
    await createQueue(db, 'reports').group('acme').setLimits({ concurrency: 4 })
    await page.evaluate('questions = []; prompt = (_, offered) => (questions.push(offered), null)')
    await page.click('Set limits')
    t.equal(await question(), '4')
  })
})
