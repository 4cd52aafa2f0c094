// etcd's locks and elections.
import { t } from 'tap'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { connect } from '../../lib/client/client.ts'
import type { UnaryCall } from '../../lib/etcd/endpoint.ts'
import * as queues from '../../lib/etcd/services/lock-service.ts'
import { electionService, lockService } from '../../lib/etcd/services/lock-service.ts'
import * as messages from '../../lib/etcd/wire/messages.ts'
import { bytes, startEtcdNode, textOf } from './etcd-node.ts'

const { store, client } = await startEtcdNode(t)

const { headerOnly } = messages
/** The client of a node whose own state is older than what its requests read and write at the leader. */
const behind = connect([store.address], { valueEncoding: 'bytes' })
t.teardown(() => behind.close())

t.test('locks: in order, re-entrant by lease, released on cancel', async t => {
  const messagesOfLock = [queues.lockRequest, queues.lockResponse] as const
  const grant = () =>
    client.call('Lease/LeaseGrant', [messages.grantRequest, messages.grantResponse], { ttl: 60 }).then(({ id }) => id)
  const [a, b, c] = [await grant(), await grant(), await grant()]
  const lock = (lease: typeof a) => client.call('Lock/Lock', messagesOfLock, { name: bytes('job'), lease })
  const first = await lock(a)
  t.equal(textOf(first.key), `job/${a.toString(16)}`)
  t.strictSame((await lock(a)).key, first.key, 'the same lease holds it already')
  const waiting = client.stream('Lock/Lock', messagesOfLock)
  waiting.send({ name: bytes('job'), lease: b })
  while ((await store.db.count({ prefix: 'job/' })) < 2) await new Promise(resolve => setTimeout(resolve, 10))
  const last = lock(c)
  while ((await store.db.count({ prefix: 'job/' })) < 3) await new Promise(resolve => setTimeout(resolve, 10))
  waiting.cancel()
  while ((await store.db.count({ prefix: 'job/' })) > 2) await new Promise(resolve => setTimeout(resolve, 10))
  await client.call('Lock/Unlock', [queues.unlockRequest, headerOnly], { key: first.key })
  t.equal(textOf((await last).key), `job/${c.toString(16)}`)
  const unnamed = await client.call('Lock/Lock', messagesOfLock, { name: bytes('other') })
  t.match(textOf(unnamed.key), /^other\/[\da-f]+$/, 'the server grants a lease')
})

t.test('elections: campaign, observe, proclaim and resign', async t => {
  const name = bytes('boss')
  const ask = [queues.leaderRequest, queues.leaderResponse] as const
  await t.rejects(client.call('Election/Leader', ask, { name }), { code: 2, message: 'election: no leader' })
  const seen = client.stream('Election/Observe', ask)
  seen.send({ name })
  const campaign = (value: string) =>
    client.call('Election/Campaign', [queues.campaignRequest, queues.campaignResponse], { name, value: bytes(value) })
  const { leader } = await campaign('one')
  t.equal(textOf((await seen.next()).kv!.value), 'one')
  const second = campaign('two')
  await client.call('Election/Proclaim', [queues.proclaimRequest, headerOnly], { leader, value: bytes('uno') })
  t.equal(textOf((await seen.next()).kv!.value), 'uno')
  t.equal(textOf((await client.call('Election/Leader', ask, { name })).kv!.value), 'uno')
  await client.call('Election/Resign', [queues.resignRequest, headerOnly], { leader })
  t.equal(textOf((await seen.next()).kv!.value), 'two')
  await second
  const late = client.call('Election/Proclaim', [queues.proclaimRequest, headerOnly], { leader, value: bytes('x') })
  await t.rejects(late, { code: 2, message: 'election: not leader' })
  seen.cancel()
})

t.test('at a node that lags behind, no header is older than the content', async t => {
  const status = { clusterId: '', id: 'n2', term: 1, revision: 1, machineVersion: 3 }
  const view = { env: realEnv(), db: () => behind, status: () => status }
  const services = { ...lockService(view as never), ...electionService(view as never) }
  const ask = async (name: string, request: object) => {
    const context = { timeout: 5_000, signal: new AbortController().signal }
    const answer = await (services[name]!.json as UnaryCall)(Buffer.from(JSON.stringify(request)), context)
    return JSON.parse(Buffer.concat(answer).toString())
  }
  const name = Buffer.from('late').toString('base64')
  const revisionOf = ({ header }: { header: { revision: string } }): number => Number(header.revision)
  const locked = await ask('Lock/Lock', { name })
  const { entry } = await store.db.read(Buffer.from(locked.key, 'base64').toString())
  t.ok(revisionOf(locked) >= entry!.createRevision)
  const election = Buffer.from('late-boss').toString('base64')
  const campaign = await ask('Election/Campaign', { name: election, value: 'eA==' })
  t.ok(revisionOf(campaign) >= Number(campaign.leader.rev))
  const proclaimed = await ask('Election/Proclaim', { leader: campaign.leader, value: 'eQ==' })
  const found = await ask('Election/Leader', { name: election })
  t.equal(revisionOf(proclaimed), Number(found.kv.mod_revision))
  t.ok(revisionOf(found) >= Number(found.kv.mod_revision))
  t.ok(revisionOf(await ask('Election/Resign', { leader: campaign.leader })) > revisionOf(proclaimed))
})
