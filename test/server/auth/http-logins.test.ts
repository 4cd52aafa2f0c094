// Logins over plain HTTP in a cluster: each node serves them from the moment when users are
// enabled, also the followers.
import { join } from 'node:path'
import { t } from 'tap'
import { freePorts } from '../../../bin/support/cluster/local-cluster.ts'
import { startStore } from '../../../lib/embedded/embed.ts'

t.test('every node serves the keys to a user as soon as users are enabled', async t => {
  const directory = t.testdir({})
  const ports = await freePorts(3)
  const cluster = Object.fromEntries(ports.map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`]))
  const stores = await Promise.all(
    Object.keys(cluster).map(id => startStore({ id, cluster, thread: false, dataDir: join(directory, id) }))
  )
  t.teardown(() => Promise.all(stores.map(store => store.stop())))
  const { auth } = stores[0]!.db
  await auth.addUser('root', 'secret-word')
  await auth.grantRole('root', 'root')
  await auth.enable()
  const headers = { authorization: `Basic ${Buffer.from('root:secret-word').toString('base64')}` }
  const put = (address: string): Promise<Response> =>
    fetch(`http://${address}/v1/kv/first`, { method: 'PUT', body: '1', headers })
  // Some of the nodes may not have applied yet that users are enabled.
  for (const { status } of await Promise.all(Object.values(cluster).map(put))) t.equal(status, 200)
  for (const address of Object.values(cluster)) {
    const url = `http://${address}/v1/kv/key`
    for (let round = 0; round < 5; round++) {
      t.equal((await fetch(url, { method: 'PUT', body: String(round), headers })).status, 200, `PUT ${round}`)
      const answer = await fetch(url, { headers })
      t.match(await answer.json(), { value: String(round) }, `GET ${round}`)
    }
  }
})
