// Three members with etcd's API: each answers a write or read only when its own later reads have what
// the caller has seen.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Etcd3 } from 'etcd3'
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { until } from '../helpers/time/awaited.ts'

const rounds = 20

t.test('three members of one cluster', async t => {
  const directory = mkdtempSync(join(tmpdir(), 'stretto-etcd-'))
  const ports = await freePorts(3)
  const cluster = Object.fromEntries(ports.map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`]))
  const stores = await Promise.all(
    Object.keys(cluster).map(id =>
      startStore({ ballast: '0', etcdApi: true, id, cluster, thread: false, dataDir: join(directory, id) })
    )
  )
  const clients = stores.map(({ address }) => new Etcd3({ hosts: address }))
  t.teardown(async () => {
    for (const client of clients) client.close()
    await Promise.all(stores.map(store => store.stop()))
    rmSync(directory, { recursive: true, force: true })
  })
  await Promise.all(stores.map(({ db }) => db.ready({ timeout: '30s' })))

  await t.test('a serializable read has every earlier write and read at its member', async t => {
    for (const [at, client] of clients.entries()) {
      const other = clients[(at + 1) % clients.length]!
      let missed = 0
      for (let round = 0; round < rounds; round++) {
        await client.put(`own/${at}`).value(round)
        if ((await client.get(`own/${at}`).serializable(true).number()) !== round) missed++
        await other.put(`other/${at}`).value(round)
        await client.get(`other/${at}`)
        if ((await client.get(`other/${at}`).serializable(true).number()) !== round) missed++
      }
      t.equal(missed, 0, `n${at + 1}`)
    }
  })

  await t.test('a serializable read has every event that a watch at its member has delivered', async t => {
    for (const [at, client] of clients.entries()) {
      const watcher = await client.watch().key(`event/${at}`).create()
      let missed = 0
      for (let round = 0; round < rounds; round++) {
        const delivered = new Promise<void>(resolve => watcher.once('put', () => resolve()))
        await clients[(at + 1 + (round % 2)) % clients.length]!.put(`event/${at}`).value(round)
        await delivered
        if ((await client.get(`event/${at}`).serializable(true).number()) !== round) missed++
      }
      t.equal(missed, 0, `n${at + 1}`)
      await watcher.cancel()
    }
  })

  await t.test('a list of endpoints and a watch after it give each change once and in order', async t => {
    for (const [at, client] of clients.entries()) {
      for (let round = 0; round < 5; round++) {
        const target = `service/${at}/${round}/`
        const change = (name: string, address: string | null): Promise<unknown> => {
          const key = `${target}${name}`
          const operation = address === null ? client.delete().key(key) : client.put(key).value(address)
          return client.if(key, 'Version', '>', -1).then(operation).commit()
        }
        await change('a', '1')
        const { kvs, header } = await client.getAll().prefix(target).serializable(true).exec()
        t.strictSame(
          kvs.map(({ value }) => value.toString()),
          ['1']
        )
        const listed = await client
          .watch()
          .prefix(target)
          .startRevision(String(Number(header.revision) + 1))
          .create()
        const fresh = await client.watch().prefix(target).create()
        const events = [listed, fresh].map(watcher => {
          const seen: string[] = []
          watcher.on('put', ({ key, value }) => seen.push(`${key.toString().slice(target.length)}=${value.toString()}`))
          watcher.on('delete', ({ key }) => seen.push(`${key.toString().slice(target.length)} deleted`))
          return seen
        })
        await change('b', '2')
        await change('a', null)
        await change('b', '3')
        await until('the events of both watches', () => events.every(({ length }) => length >= 3))
        for (const seen of events) t.strictSame(seen, ['b=2', 'a deleted', 'b=3'], `n${at + 1}, round ${round}`)
        await Promise.all([listed.cancel(), fresh.cancel()])
      }
    }
  })
})
