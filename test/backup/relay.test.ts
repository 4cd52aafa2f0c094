// A node uses the backup through another one: whom that one serves, what it does, and what it refuses.
import { type Test, t } from 'tap'
import type { ProbeOutcome } from '../../lib/backup/access/backup-access.ts'
import { introduceWhileLeaderless, Newcomers } from '../../lib/backup/access/newcomers.ts'
import { RelayClient } from '../../lib/backup/access/relay-client.ts'
import { readRelayMessage, relayIdentity } from '../../lib/backup/access/relay-messages.ts'
import { serveRelay } from '../../lib/backup/access/relay-server.ts'
import { withEncryption } from '../../lib/backup/objects/encrypted-store.ts'
import { ownerName } from '../../lib/backup/objects/object-names.ts'
import { forwardingStore } from '../../lib/backup/stores/forwarding-store.ts'
import { MemoryNet, MemoryNetwork } from '../../lib/network/memory-net.ts'
import { ProcessRun, Scheduler } from '../../lib/sim/world/scheduler.ts'
import { MemoryBucket } from '../helpers/sim/object-store.ts'

const address = '10.0.0.1:7001'
const cutOff = { kind: 'cut-off', problem: 'the credentials have expired' } as const
const able = { kind: 'able', isEmpty: false } as const

interface Terms {
  readonly secret?: string
  readonly url?: string
  /** What the probes of the other node find. */
  readonly outcome?: ProbeOutcome
  /** The number of nodes without access between the two. Each node knows only the address of the next one. */
  readonly between?: number
}

/** Resolves when the node with expired credentials has had the time to find the other one. */
async function relayed({ secret = 'the secret', url = 's3://simulated', outcome = able, between = 0 }: Terms = {}) {
  const world = new Scheduler(1)
  const env = world.env(new ProcessRun('both'), world.random('both'))
  const network = new MemoryNetwork()
  const bucket = new MemoryBucket()
  const stop = new AbortController()
  const identityOf = (id: string, text: string) => relayIdentity(env, { id, peerSecret: Buffer.from(text) })
  serveRelay({
    net: new MemoryNet(network, env, 'n1'),
    address,
    identity: identityOf('n1', 'the secret'),
    store: withEncryption(bucket.reader(env), [new Uint8Array(32)], target => target.fill(1)),
    access: { outcome, probe: () => Promise.resolve() },
    newcomers: new Newcomers(env),
    others: () => [],
    signal: stop.signal
  })
  const { signal } = new AbortController()
  const chain = [...Array.from({ length: between }, (_, at) => `10.0.1.${at}:7001`), address]
  for (let at = 0; at < between; at++) {
    serveRelay({
      net: new MemoryNet(network, env, `m${at}`),
      address: chain[at]!,
      identity: identityOf(`m${at}`, 'the secret'),
      store: bucket.reader(env),
      access: { outcome: cutOff, probe: () => Promise.resolve() },
      newcomers: new Newcomers(env),
      others: () => [chain[at + 1]!],
      signal
    })
  }
  const client = new RelayClient({
    net: () => new MemoryNet(network, env, 'n2'),
    identity: identityOf('n2', secret),
    url,
    address: '10.0.0.2:7001',
    addresses: () => Promise.resolve([chain[0]!]),
    hasCluster: () => true,
    warn: () => {},
    signal
  })
  const store = client.route(
    forwardingStore(url, () => Promise.reject(new Error('it goes to the bucket'))),
    signal
  )
  const pass = (): Promise<void> => world.runAsync(world.now + 1_000, () => false)
  const settled = async <T>(call: Promise<T>): Promise<T> => (await Promise.allSettled([call, pass()]), call)
  await pass()
  for (let probes = 0; probes <= between; probes++) {
    client.onProbe(cutOff)
    await new Promise(resolve => setImmediate(resolve))
    await pass()
  }
  return { client, store, bucket, settled, pass, stop }
}

void t.test('each call has the result that the store gives', async t => {
  const { store, bucket, settled } = await relayed()
  const [first, second] = [ownerName(1), ownerName(2)]
  t.equal(await settled(store.get(first)), null)
  await settled(store.put(first, new Uint8Array(0), true))
  t.same(await settled(store.get(first)), new Uint8Array(0), 'an empty object is not a missing one')
  t.equal(await settled(store.create(second, Uint8Array.of(7))), true)
  t.equal(await settled(store.create(second, Uint8Array.of(8))), false)
  t.same(await settled(store.get(second)), Uint8Array.of(7))
  t.same(await settled(store.list('owner/', { after: first })), [second])
  t.same(await settled(store.list('', { limit: 1 })), [first])
  t.same(await settled(store.directories('')), ['owner'])
  const altered = Uint8Array.from(bucket.objects.get(second)!)
  altered[altered.length - 1]! ^= 1
  bucket.objects.set(second, altered)
  await t.rejects(settled(store.get(second)), { code: 'CORRUPT' })
})

void t.test('nothing is removed, and nothing outside of the backup is read or written', async t => {
  const { store, bucket, settled } = await relayed()
  await settled(store.put(ownerName(1), Uint8Array.of(1)))
  await t.rejects(settled(store.remove(ownerName(1))), /only a node that can use/)
  const refusal = /does not belong to a backup/
  for (const name of ['other', `${'a'.repeat(32)}/log/../../../other`, `/${ownerName(1)}`]) {
    await t.rejects(settled(store.put(name, Uint8Array.of(1))), refusal)
    await t.rejects(settled(store.get(name)), refusal)
  }
  await t.rejects(settled(store.list('../')), refusal)
  t.same([...bucket.objects.keys()], [ownerName(1)])
})

async function expectNoRelay(t: Test, terms: Terms, text: string): Promise<void> {
  const { store, settled } = await relayed(terms)
  await t.rejects(settled(store.get(ownerName(1))), /it goes to the bucket/, text)
}

void t.test('a node is used only if it has the same secret and the same backup, and can use that', async t => {
  await expectNoRelay(t, { secret: 'another secret' }, 'another secret')
  await expectNoRelay(t, { url: 's3://another' }, 'another location')
  await expectNoRelay(t, { outcome: { kind: 'able', isEmpty: true } }, 'an empty location is not that of a cluster')
  await expectNoRelay(t, { outcome: cutOff }, 'no access either')
})

void t.test('a node that loses its relay sends nothing itself until a probe has succeeded', async t => {
  const { client, store, settled, pass, stop } = await relayed()
  stop.abort()
  await pass()
  await t.rejects(settled(store.put(ownerName(1), Uint8Array.of(1))), /credentials have expired/)
  client.onProbe(able)
  await t.rejects(settled(store.put(ownerName(1), Uint8Array.of(1))), /it goes to the bucket/)
})

void t.test('bytes that are no message are recognized', async t => {
  const framed = (text: string): Uint8Array => Uint8Array.of(0, 0, 0, text.length, ...Buffer.from(text))
  for (const bytes of [new Uint8Array(0), Uint8Array.of(9, 0, 0, 0, 1), ...['', '{', 'null', '1'].map(framed)])
    t.equal(readRelayMessage(bytes), null)
  t.same(readRelayMessage(framed('{}')), { header: {}, body: new Uint8Array(0) })
})

void t.test('a node finds a relay whose address only other nodes know', async t => {
  const { store, settled } = await relayed({ between: 3 })
  t.equal(await settled(store.create(ownerName(1), Uint8Array.of(7))), true)
})

void t.test('a newcomer introduces itself to its seeds and its voters, only while it has no leader', async t => {
  const world = new Scheduler(1)
  const env = world.env(new ProcessRun('all'), world.random('all'))
  const network = new MemoryNetwork()
  const { signal } = new AbortController()
  const partsOf = (id: string) => ({
    net: new MemoryNet(network, env, id),
    address: `${id}:7001`,
    identity: relayIdentity(env, { id, peerSecret: Buffer.from('the secret') }),
    voters: () => ['voter:7001'],
    others: () => [],
    signal
  })
  const others = ['seed', 'voter'].map(id => {
    const newcomers = new Newcomers(env)
    const access = { outcome: cutOff, probe: () => Promise.resolve() }
    serveRelay({ ...partsOf(id), store: new MemoryBucket().reader(env), access, newcomers })
    return newcomers
  })
  let hasLeader = false
  void introduceWhileLeaderless({ ...partsOf('new'), seeds: () => ['seed:7001'], hasLeader: () => hasLeader })
  for (hasLeader of [false, true, false]) {
    await world.runAsync(world.now + 20_000, () => false)
    for (const { addresses } of others) t.strictSame(addresses, hasLeader ? [] : ['new:7001'])
  }
})

t.test('in a large cluster, a node introduces itself to six others at a time, and so to all in turn', async t => {
  const world = new Scheduler(1)
  const env = world.env(new ProcessRun('all'), world.random('all'))
  const net = new MemoryNet(new MemoryNetwork(), env, 'new')
  const dials = t.capture(net, 'dial', net.dial)
  void introduceWhileLeaderless({
    net,
    address: 'new:7001',
    identity: relayIdentity(env, { id: 'new', peerSecret: Buffer.from('the secret') }),
    seeds: () => Array.from({ length: 20 }, (_, at) => `n${at}:7001`).toSorted(() => env.random(3) - 1),
    voters: () => [],
    hasLeader: () => false,
    signal: new AbortController().signal
  })
  await world.runAsync(world.now + 13_000, () => false)
  const addresses = dials().map(({ args }) => args[0])
  t.same([addresses.length, new Set(addresses).size], [24, 20])
})
