// The etcd client of npm, unchanged: keys, watches, leases, locks, elections, transactions and users.
import { once } from 'node:events'
import { Etcd3, Range } from 'etcd3'
import { t } from 'tap'
import { startEtcdNode } from './etcd-node.ts'

t.test('npm etcd3 works', async t => {
  const { store } = await startEtcdNode(t)
  const hosts = store.address
  const client = new Etcd3({ hosts })
  const others: Etcd3[] = []
  t.teardown(() => {
    for (const each of [client, ...others]) each.close()
  })

  await t.test('keys, transactions and leases', async t => {
    await client.put('a').value('1')
    t.equal(await client.get('a').string(), '1')
    const txn = client.if('a', 'Value', '==', '1').then(client.put('a').value('2')).else(client.get('a'))
    t.equal((await txn.commit()).succeeded, true)
    const lease = client.lease(10)
    await lease.put('leased').value('x')
    t.strictSame(await client.getAll().strings(), { a: '2', leased: 'x' })
    await lease.revoke()
    t.equal(await client.get('leased').string(), null)
  })

  await t.test('a watch', async t => {
    const watcher = await client.watch().prefix('w/').create()
    const put = once(watcher, 'put')
    await store.db.put('w/1', 'x')
    const [entry] = (await put) as [{ readonly value: Buffer }]
    t.equal(entry.value.toString(), 'x')
    await watcher.cancel()
  })

  await t.test('a lock and an election', async t => {
    const lock = client.lock('job')
    await lock.acquire()
    await t.rejects(client.lock('job').acquire())
    await lock.release()
    const campaign = client.election('boss', 10).campaign('me')
    await once(campaign, 'elected')
    t.equal(await client.election('boss').leader(), 'me')
    await campaign.resign()
  })

  await t.test('users', async t => {
    const role = client.role('reader')
    await role.create()
    await role.grant({ permission: 'Read', range: Range.prefix('a') })
    await client.user('ada').create('lovelace')
    await client.user('ada').addRole('reader')
    await client.user('root').create('secret')
    await client.user('root').addRole('root')
    await client.auth.authEnable()
    const connect = (username: string, password: string): Etcd3 => {
      others.push(new Etcd3({ hosts, auth: { username, password } }))
      return others.at(-1)!
    }
    const ada = connect('ada', 'lovelace')
    t.equal(await ada.get('a').string(), '2')
    await t.rejects(ada.put('a').value('3').exec(), { message: /permission denied/ })
    await t.rejects(connect('ada', 'wrong').get('a').exec(), { message: /authentication failed/ })
    await connect('root', 'secret').auth.authDisable()
  })
})
