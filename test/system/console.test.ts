// The console in a real browser: all views, while the leader fails and users are enabled.

import { join } from 'node:path'
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { connect } from '../../lib/client/client.ts'
import { tupleKey } from '../../lib/client/values/tuple-key.ts'
import { createQueue } from '../../lib/queue/queue.ts'
import { chromiumFile, OpenedPage } from '../helpers/client/chromium.ts'
import { declareIndex } from '../helpers/client/declare-index.ts'
import { InProcessNode } from '../helpers/cluster/in-process-node.ts'
import { RealCluster, statusOnce } from '../helpers/cluster/real-cluster.ts'
import { until } from '../helpers/time/awaited.ts'

const options = { skip: chromiumFile === null ? 'no Chromium here' : false }

t.test('the console shows and changes the cluster, and asks for a login when there are users', options, async t => {
  const cluster = await RealCluster.startInProcess(t)
  const db = cluster.client()
  await db.put('config/theme', '{"name":"dark"}')
  await db.put('config/theme', '{"name":"light"}')
  await db.put('files/large', 'x'.repeat(200_000))
  await db.put(`files/${tupleKey('report', 7)}`, '')
  await db.put('users/ada', 'Ada')
  const lease = await db.lease({ ttl: '2m' })
  await db.put('users/online', 'ada', { lease })
  const lock = await db.lock('nightly', { ttl: '2m' })
  t.teardown(() => lock[Symbol.asyncDispose]())
  const { id } = await cluster.leader()
  const follower = (await cluster.followers())[0]!
  const url = `http://${cluster.address(follower)}/`
  const page = await OpenedPage.open(t, chromiumFile!, url)

  await page.shows('Survives 1 failure')
  t.equal(await page.evaluate("document.querySelector('.summary').classList.contains('good')"), true)
  await page.shows('leader')
  await page.click('Keys')
  await page.click('config/')
  await page.shows('{"name":"light"}')
  await page.click('theme')
  await page.shows('Created at')
  await page.click('History')
  await page.click('Compare')
  await page.click('Restore this version')
  while ((await db.get('config/theme'))!.value !== '{"name":"dark"}') await page.shows('theme')
  const edit = `(area => {
    area.value = area.value.replace('dark', 'blue')
    area.dispatchEvent(new Event('input', { bubbles: true }))
  })(document.querySelector('textarea'))`
  while ((await page.evaluate("document.querySelector('textarea')?.value")) !== '{\n  "name": "dark"\n}')
    await page.shows('theme')
  await page.evaluate(edit)
  await page.click('Save')
  while ((await db.get('config/theme'))!.value !== '{"name":"blue"}') await page.shows('theme')

  await page.click('Keys')
  await page.click('files/')
  await page.shows('("report", 7)')
  await page.shows(`${'x'.repeat(80)}…`)
  await page.click('large')
  await page.click('Show and edit the whole value')

  await page.click('Keys')
  await page.click('users/')
  await page.click('online')
  await page.shows('Ends in')
  const tabsAt = "[...document.querySelectorAll('nav a')].map(tab => tab.offsetLeft).join()"
  const tabs = await page.evaluate(tabsAt)
  await page.click('Leases')
  await page.shows(String(lease.id))
  await page.shows('users/online')
  await page.shows('lock nightly')
  t.equal(await page.evaluate(tabsAt), tabs, 'the tabs stay where they are')
  await page.click('Locks')
  await page.shows('nightly')
  await page.click('Traffic')
  await page.shows('Operations per second')
  await page.shows('config/theme')
  await page.click(follower)

  const mails = createQueue(db.namespace('shop/'), 'mail')
  await mails.add({ to: 'ada' })
  const worker = mails.work(() => Promise.reject(new Error('no mail server')), { attempts: 1, onError: () => {} })
  await page.click('Queues')
  await page.shows('shop/')
  await page.click('mail')
  await page.click('1 dead')
  await worker.stop()
  await page.shows('no mail server')
  await page.click('Retry')
  await page.click('Pause')
  await page.shows('paused')
  await mails.add({ to: 'bob' }, { group: 'acme' })
  await mails.schedule('digest', {}, { cron: '0 8 * * *' })
  await page.click('groups')
  await page.click('Pause group')
  await page.shows('Resume group')
  await page.click('schedules')
  await page.shows('0 8 * * * (UTC)')
  await mails.add({ to: 'bob' }, { delay: '1h' })
  await page.click('1 delayed')
  await page.click('Run now')
  await page.shows('2 waiting')

  await page.click('Collections')
  await page.shows('There is no collection')
  const ticketOf = (at: number): string => JSON.stringify({ title: `ticket ${at}`, room: String(at % 2), rank: at })
  await Promise.all(Array.from({ length: 22 }, (_, at) => db.put(`t/acme/tickets/${100 + at}`, ticketOf(at))))
  await page.evaluate("location.hash = '#/keys/in/t/acme/'")
  await page.click('Show as a table')
  await page.click('Next page')
  await page.shows('title\troom\trank\ntickets/120\tticket 20')
  await page.evaluate("location.hash = '#/keys/table/'")
  await page.shows('config/theme\tblue')
  await declareIndex(db, 't/*/tickets/', ['room', '-rank'])
  await page.evaluate("location.hash = '#/keys/in/t/acme/tickets/'")
  await page.click('Show as a table')
  await page.shows('22 records')
  t.notMatch(await page.evaluate('document.body.innerText'), /Rebuild|Drop/, 'a collection opens on its records')
  await page.click('Next page')
  await page.shows('title\troom\trank\n120\tticket 20')
  await page.evaluate("document.querySelector('[type=checkbox]').click()")
  await page.click('Next page')
  await page.shows('rank\n101\tticket 1')
  await page.click('t/*/tickets/')
  await page.click('t/acme/tickets/')
  await page.click('room, -rank')
  await page.shows('22 records')
  await page.evaluate(`(input => {
    input.value = '1'
    input.dispatchEvent(new Event('input'))
  })(document.querySelector('.filter input'))`)
  await page.click('Filter')
  await page.click('room = "1"')
  await page.shows('room\trank\ttitle\n121\t"1"\t21\tticket 21')
  await page.evaluate(`window.saved = new Promise(resolve => {
    const create = URL.createObjectURL
    URL.createObjectURL = file => (resolve(file.text()), create(file))
  }), null`)
  await page.click('Download CSV')
  const rows = Array.from({ length: 11 }, (_, at) => 21 - 2 * at).map(at => `${100 + at},ticket ${at},1,${at}\n`)
  t.equal(await page.evaluate('saved'), `(key),title,room,rank\n${rows.join('')}`)
  await page.click('121')
  await page.shows('Created at')
  await page.evaluate('history.back(); window.confirm = () => true')
  await page.shows('11 records with room = "1"')
  await page.click('Indexes of t/*/tickets/')
  await page.shows('Rebuild')
  await page.click('Drop')
  await page.shows('These keys have no index')

  await db.quotas.set('config/', { maxKeys: 5 })
  await page.click('Quotas')
  await page.shows('1 of 5')
  await page.click('Delete')
  while ((await db.quotas.list()).length > 0) await page.shows('Quotas')

  await page.click('Backup')
  await page.click('Download a backup')
  await page.shows('complete and unaltered')
  // Chooses a file in which one byte differs.
  await page.evaluate(`(async () => {
    const bytes = new Uint8Array(await (await fetch('/snapshot')).arrayBuffer())
    bytes[bytes.length >> 1] ^= 1
    const chosen = new DataTransfer()
    chosen.items.add(new File([bytes], 'old.backup'))
    const input = document.querySelector('[type=file]')
    input.files = chosen.files
    input.dispatchEvent(new Event('change', { bubbles: true }))
  })()`)
  await page.shows('old.backup: the backup is corrupt, or was altered')

  await page.click('Cluster')
  await page.click('Remove')
  await page.shows('With the reachable nodes\t1')
  await cluster.node(id).stop()
  await page.shows('With the reachable nodes\t0')
  await page.click('Cancel')
  await page.shows('survives no further failure')
  await page.shows('unreachable')
  await cluster.start(id).ready()
  await page.shows('Survives 1 failure')

  await db.auth.addUser('root', 'a long password')
  await db.auth.grantRole('root', 'root')
  await db.auth.enable()
  await page.shows('The cluster needs a login')
  await page.evaluate(`
    document.querySelector('[name=user]').value = 'root'
    document.querySelector('[name=secret]').value = 'a long password'
    document.querySelector('form').requestSubmit()`)
  await page.shows('Survives 1 failure')
  t.match(await page.evaluate('document.body.innerText'), /root/)
})

t.test('the console outlives the node of its page, and calls no node alive if none answers', options, async t => {
  const cluster = await RealCluster.startInProcess(t)
  const page = await OpenedPage.open(t, chromiumFile!, `http://${cluster.address('n1').replace(/.*:/, 'localhost:')}/`)
  await page.shows('3 alive')
  await cluster.node('n1').stop()
  await page.shows('2 alive')
  await page.shows('Make leader')
  t.notMatch(await page.evaluate("document.querySelector('article:has(.bad)').innerText"), /Make leader/)
  await page.click('Traffic')
  await page.shows('All nodes')
  await page.click('Backup')
  await page.click('Download a backup')
  await page.shows('complete and unaltered')
  await page.click('Cluster')
  await cluster.node('n2').stop()
  await page.shows('1 alive')
  const text = await page.evaluate('document.body.innerText')
  t.notMatch(text, /Make leader|Remove/, 'every change needs a majority')
  t.match(text, /--join \S+ --peer-secret-file/)
  await page.click('Keys')
  await page.shows('may be old, because n3 has no leader')
  await page.click('Cluster')
  await cluster.node('n3').stop()
  await page.shows('may be old, because no node answers')
  await page.shows('The state of the cluster is unknown')
  t.notMatch(await page.evaluate('document.body.innerText'), /alive/)
  await Promise.all(['n2', 'n3'].map(id => cluster.start(id).ready()))
  await page.shows('2 alive')
  await until(
    'the end of the notice',
    async () => !/may be old/.test(String(await page.evaluate('document.body.innerText')))
  )
})

t.test('the console admits a node that waits, and replaces one that has lost its disk', options, async t => {
  // While a cluster introduces its secret, a node without it may connect, but waits for an operator.
  const cluster = await RealCluster.startInProcess(t, { size: 2, args: ['--old-peer-secret-file', 'none'] })
  const db = cluster.client()
  const address = `127.0.0.1:${(await freePorts(1))[0]}`
  const page = await OpenedPage.open(t, chromiumFile!, `http://${cluster.address('n1')}/`)
  const admit = async (directory: string, title: string): Promise<InProcessNode> => {
    const place = ['--listen', address, '--data-dir', join(cluster.directory, directory), '--ballast', '0']
    const node = new InProcessNode(['--id', 'n3', ...place, '--join', cluster.address('n1')])
    t.teardown(() => node.discard())
    await page.shows('waits for admission')
    for (const text of ['Admit', title]) await page.click(text)
    await page.shows(`${title}: done.`)
    await node.ready()
    const { incarnation } = await statusOnce(address, ({ ready }) => ready)
    await until('the vote of this node', async () => {
      const members = (await db.cluster.members()).filter(({ id }) => id === 'n3')
      return members.length === 1 && members[0]!.incarnation === incarnation && members[0]!.role === 'voter'
    })
    await until('a green headline', () => page.evaluate("document.querySelector('.summary.good') !== null"))
    t.notMatch(await page.text(), /waits for admission/)
    return node
  }
  await (await admit('first', 'Admit n3')).discard()
  await admit('second', 'Replace n3')
  t.match(await page.text(), /--peer-secret-file FILE/, 'the command for a new node names the secret of this cluster')
})

t.test('a dead node stays unreachable through a change of leader', options, async t => {
  const cluster = await RealCluster.start(t)
  const [dead, next] = (await cluster.followers()) as [string, string]
  const page = await OpenedPage.open(t, chromiumFile!, `http://${cluster.address(next)}/`)
  await page.shows('Survives 1 failure')
  await cluster.node(dead).kill()
  await page.shows('unreachable')
  await page.evaluate(`
    wasGreen = false
    new MutationObserver(() => (wasGreen ||= document.querySelector('.summary.good') !== null))
      .observe(document.body, { subtree: true, attributes: true, childList: true })`)
  await page.click('Make leader')
  await page.shows(`Leader\n${next}`)
  t.equal(await page.evaluate('wasGreen'), false)
  t.match(await page.text(), /survives no further failure/)
})

t.test('the console warns of an open node, and asks for a login at a closed one', options, async t => {
  const cluster = await RealCluster.startInProcess(t, { size: 1 })
  const { auth } = cluster.client()
  await auth.addUser('ada', 'a long password')
  await auth.grantRole('ada', 'root')
  const address = cluster.address('n1')
  const restart = async (...args: string[]): Promise<void> => {
    await cluster.node('n1').stop()
    await cluster.start('n1', { args }).ready()
  }
  await restart('--listen', address.replace('127.0.0.1', '0.0.0.0'), '--insecure', '--no-require-auth')
  const page = await OpenedPage.open(t, chromiumFile!, `http://${address}/`)
  await page.shows('Open to any machine that reaches n1')

  await restart('--require-auth')
  await page.evaluate('location.reload()')
  await page.shows('Password or token')
  await page.evaluate(`
    document.querySelector('[name=user]').value = 'ada'
    document.querySelector('[name=secret]').value = 'a long password'
    document.querySelector('form').requestSubmit()`)
  await page.shows('survives no failure')
  t.notMatch(await page.evaluate('document.body.innerText'), /Open to any/)

  const db = connect([address], { user: 'ada', password: 'a long password', timeout: '30s' })
  t.teardown(() => db.close())
  await db.put('t/acme/1', '{"title":"own ticket"}')
  await declareIndex(db, 't/*/', ['title'])
  await db.auth.addRole('acme')
  await db.auth.grantPermission('acme', 'read', { prefix: 't/acme/' })
  await db.auth.grantRole('ada', 'acme')
  await db.auth.addUser('root', 'a long password')
  await db.auth.grantRole('root', 'root')
  await db.auth.enable()
  await db.auth.revokeRole('ada', 'root')
  await page.click('Collections')
  await page.click('Indexes of t/*/')
  await page.click('title')
  await page.shows('Choose a namespace')
  await page.evaluate(`
    document.querySelector('[name=namespace]').value = 't/acme/'
    document.querySelector('[name=namespace]').form.requestSubmit()`)
  await page.shows('own ticket')
  t.notMatch(await page.evaluate('document.body.innerText'), /Drop|may not/, 'a customer uses a shared index')
})
