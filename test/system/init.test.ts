// `stretto init`: nodes that were started with --wait-for-init become a cluster when an operator
// says so, and only once.
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { type EmbeddedStore, startStore } from '../../lib/embedded/embed.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { eventually } from '../helpers/time/real-time.ts'

t.test('nodes without disks that stay wait for init, at the first start and after the loss of all', async t => {
  const directory = t.testdir({})
  const ports = await freePorts(3)
  const cluster = Object.fromEntries(ports.map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`]))
  const startAll = (): Promise<EmbeddedStore[]> =>
    Promise.all(
      Object.keys(cluster).map(id => startStore({ id, cluster, dataDir: join(directory, id), waitForInit: true }))
    )
  const init = (id: string, timeout = '30s') =>
    runCommand(['init', '--endpoints', cluster[id]!, '--timeout', timeout, '-o', 'json'])
  const waits = (store: EmbeddedStore): boolean =>
    store.status().reasons[0]?.startsWith('waiting for stretto init') === true

  let stores = await startAll()
  t.teardown(() => Promise.all(stores.map(store => store.stop())))
  t.ok(await eventually(() => stores.every(waits)))
  await t.rejects(stores[0]!.db.get('key', { timeout: '500ms' }), { message: /waiting for stretto init: run it once/ })
  await stores[2]!.stop()
  t.match(await init('n1', '2s'), { code: 5, err: /once its nodes have found each other: waiting for n3/ })
  stores[2] = await startStore({ id: 'n3', cluster, dataDir: join(directory, 'n3'), waitForInit: true })
  t.match(await init('n2'), { code: 0, out: /"id":"n3"/ }, 'a call that was not the last one can be repeated')
  await stores[2].db.put('key', 'value')
  t.match(await init('n1'), { code: 4, err: /^stretto init: n1 belongs to cluster \w+: there is none to create\n$/ })

  await stores[1]!.stop()
  rmSync(join(directory, 'n2'), { recursive: true })
  stores[1] = await startStore({ id: 'n2', cluster, dataDir: join(directory, 'n2'), waitForInit: true })
  t.ok(await eventually(() => stores[1]!.status().ready), 'a node that has lost its disk needs no init')
  t.equal((await stores[1].db.get('key'))?.value, 'value')

  await Promise.all(stores.map(store => store.stop()))
  for (const id of Object.keys(cluster)) rmSync(join(directory, id), { recursive: true })
  stores = await startAll()
  t.ok(await eventually(() => stores.every(waits)), 'no empty cluster takes the place of a lost one')
})
