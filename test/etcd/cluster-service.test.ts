// A new member over etcd's API, with a cluster whose answers the test gives.
import { t } from 'tap'
import type { UnaryCall } from '../../lib/etcd/endpoint.ts'
import { clusterService } from '../../lib/etcd/services/cluster-service.ts'

t.test('a request for a new member waits for a node that has just been started, up to half of its timeout', async t => {
  const member = { id: 'n1', address: '127.0.0.1:1', role: 'voter' }
  const waiting = { id: 'n2', address: '127.0.0.1:2', role: 'waiting' }
  let now = 0
  let startsAt = 1_000
  const after = (ms: number, wake: () => void): void => {
    now += ms
    setImmediate(wake)
  }
  const env = { now: () => now, after }
  const cluster = {
    members: async () => (now < startsAt ? [member] : [member, waiting]),
    addMember: async () => [member, { ...waiting, role: 'learner' }]
  }
  const status = () => ({ clusterId: '', id: 'n1', term: 1 })
  const add = clusterService({ env, cluster: async () => cluster, status } as never)['Cluster/MemberAdd']!
    .json as UnaryCall
  const request = Buffer.from(JSON.stringify({ peerURLs: ['http://127.0.0.1:2'] }))
  const context = { timeout: 5_000, signal: new AbortController().signal }
  t.match(JSON.parse(Buffer.concat(await add(request, context)).toString()), {
    member: { name: 'n2', isLearner: true }
  })
  t.equal(now, startsAt)
  startsAt = 9_000
  await t.rejects(add(request, context), { message: /no node at 127\.0\.0\.1:2 asks to join/ })
  t.equal(now, 3_600, 'the caller gets the reason before its time is over')
})
