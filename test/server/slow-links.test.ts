// Three nodes whose links are slower than an election timeout for one large write.
import { join } from 'node:path'
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { TcpProxy } from '../helpers/node/tcp-proxy.ts'

t.test('a value that takes longer than the election timeout to replicate is written in the same term', async t => {
  const directory = t.testdir({})
  const ports = await freePorts(3)
  // 5 Mbit/s
  const proxies = ports.map(port => new TcpProxy(() => port, 625_000))
  await Promise.all(proxies.map(proxy => proxy.listen()))
  const cluster = Object.fromEntries(proxies.map(({ port }, at) => [`n${at + 1}`, `127.0.0.1:${port}`]))
  const stores = await Promise.all(
    ports.map((port, at) => {
      const id = `n${at + 1}`
      return startStore({
        id,
        cluster,
        thread: false,
        listen: `127.0.0.1:${port}`,
        dataDir: join(directory, id),
        valueEncoding: 'bytes'
      })
    })
  )
  t.teardown(async () => {
    await Promise.all(stores.map(store => store.stop()))
    await Promise.all(proxies.map(proxy => proxy.close()))
  })
  const value = new Uint8Array(1_048_576).fill(7)
  await stores[0]!.db.put('small', new Uint8Array(1), { timeout: '60s' })
  const leader = stores.find(store => store.status().role === 'leader')!
  const { term } = leader.status()
  const begun = performance.now()
  await leader.db.put('large', value, { timeout: '60s' })
  t.ok(performance.now() - begun > 1_200, 'it took longer than the longest election timeout')
  t.match(leader.status(), { role: 'leader', term })
})
