// Watches of real etcd clients while every member is replaced by one that has only the recent history.
import { spawn } from 'node:child_process'
import { existsSync, rmSync } from 'node:fs'
import { Etcd3, type Watcher } from 'etcd3'
import { t } from 'tap'
import { GrpcClient } from '../../lib/etcd/import/grpc-client.ts'
import { watchRequest, watchResponse } from '../../lib/etcd/wire/messages.ts'
import { RealCluster, statusOnce } from '../helpers/cluster/real-cluster.ts'
import { awaited, until } from '../helpers/time/awaited.ts'
import { bytes, startEtcdNode } from './etcd-node.ts'

const etcdctl = '/usr/bin/etcdctl'
const args = ['--etcd-api']

t.setTimeout(300_000)

t.test('all members are replaced in turn', async t => {
  const cluster = await RealCluster.startInProcess(t, { args })
  const db = cluster.client()
  const openAt = (id: string, key: string, startRevision = 0) => {
    const client = new GrpcClient(`http://${cluster.address(id)}`)
    t.teardown(() => client.close())
    const stream = client.stream('Watch/Watch', [watchRequest, watchResponse])
    stream.send({ create: { key: bytes(key), startRevision } })
    return () => awaited(`a response for the watch of ${key}`, stream.next())
  }

  const etcd3 = new Etcd3({ hosts: cluster.endpoints })
  const watchers: Watcher[] = []
  t.teardown(async () => {
    // A closed client would try to resume its watches for ever.
    await Promise.all(watchers.filter(watcher => watcher.listenerCount('error') > 0).map(watcher => watcher.cancel()))
    etcd3.close()
  })
  const heard: string[] = []
  // Both share a stream, and neither has had an event when the members are replaced.
  for (const builder of [etcd3.watch().prefix('config/'), etcd3.watch().key('config/mode').only('delete')]) {
    const watcher = await builder.create()
    watchers.push(watcher)
    watcher.on('put', ({ value }) => heard.push(`put ${value.toString()}`))
    watcher.on('delete', () => heard.push('delete'))
    watcher.once('error', ({ message }) => heard.push(message))
  }

  const { revision: first } = await db.put('other', 'before')
  const words = ['--endpoints', cluster.endpoints.join(), '--dial-timeout=60s', 'watch', 'other', `--rev=${first}`]
  const child = existsSync(etcdctl) ? spawn(etcdctl, words) : null
  t.teardown(() => child?.kill())
  let printed = ''
  for (const output of [child?.stdout, child?.stderr]) output?.on('data', text => (printed += text))
  if (child !== null) await until('the first event at etcdctl', () => printed.includes('before'))

  const nextAtLast = openAt('n3', 'quiet')
  t.match(await nextAtLast(), { created: true })
  // These writes exceed the recent log, which a new member gets with the state.
  let last = 0
  for (let round = 0; round < 40; round++) {
    await db.put('traffic', 'x'.repeat(200_000))
    last = (await db.delete('traffic')).revision
  }

  const replace = async (id: string): Promise<number> => {
    await cluster.node(id).stop()
    rmSync(cluster.dataDir(id), { recursive: true })
    await cluster.start(id, { args }).ready()
    const { compactedRevision } = await statusOnce(cluster.address(id), ({ role }) => role !== 'learner')
    t.ok(compactedRevision > first + 1, `the new ${id} lacks the beginning of the history`)
    return compactedRevision
  }

  await replace('n1')
  const { header, ...notification } = await nextAtLast()
  t.match(notification, { watchId: 0, canceled: false, events: { length: 0 } })
  t.equal(header!.revision, last, 'a node that has not stopped, and might be killed, has notified its watch')
  await replace('n2')
  const compacted = await replace('n3')

  await db.put('config/mode', 'after')
  await db.delete('config/mode')
  await db.put('other', 'after')
  await until('the events at etcd3', () => heard.length >= 3 || heard.some(text => text.includes('canceled')))
  t.strictSame(heard.toSorted(), ['delete', 'delete', 'put after'])
  if (child !== null) await until('the last event at etcdctl', () => /after|canceled/.test(printed))
  await t.test('etcdctl has got each event once', { skip: child === null && 'no etcdctl here' }, async t => {
    t.equal(printed.replaceAll(/progress notify: \d+\n/g, ''), 'PUT\nother\nbefore\nPUT\nother\nafter\n')
  })

  await t.test('a watch that may have missed a deletion is refused', async t => {
    const next = openAt('n3', 'traffic', first)
    t.match(await next(), { created: true })
    t.match(await next(), { canceled: true, compactRevision: compacted + 1 })
  })
})

t.test('a stopping node notifies a quiet watch before it ends the call', async t => {
  const { store, client } = await startEtcdNode(t)
  const stream = client.stream('Watch/Watch', [watchRequest, watchResponse])
  stream.send({ create: { key: bytes('quiet') } })
  await stream.next()
  const { revision } = await store.db.put('other', 'x')
  // The answer shows that the watch has reached the revision.
  stream.send({ progress: {} })
  t.match(await stream.next(), { watchId: -1, header: { revision } })
  const stopped = store.stop()
  t.match(await stream.next(), { watchId: 0, canceled: false, header: { revision } })
  await t.rejects(stream.next(), /server stopped/)
  await stopped
})
