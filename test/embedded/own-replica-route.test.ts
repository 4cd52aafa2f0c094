// Which node gets the reads of a client with an own replica, in virtual time.

import { t } from 'tap'
import type { ErrorCode } from '../../lib/base/errors/errors.ts'
import { Client } from '../../lib/client/kv-client.ts'
import { withOwnReplica } from '../../lib/embedded/own-replica.ts'
import { clientFrameKind, readQueryFrame, writeErrorReply } from '../../lib/protocol/client.ts'
import { ClientHarness } from '../helpers/client/client-harness.ts'
import { DistantClient } from '../helpers/client/distant-client.ts'
import type { ModelNode } from '../helpers/client/model-cluster.ts'

const isQuery = (frame: Uint8Array): boolean => frame[4] === clientFrameKind.read || frame[4] === clientFrameKind.scan
const queriesAt = (node: ModelNode) => node.frames.splice(0).filter(isQuery).map(readQueryFrame)

async function startInstance(ownId = 'n3') {
  const rig = new ClientHarness()
  const { env, net } = rig.parts
  const own = rig.node(ownId)
  const isLocal = (address: string): boolean => address.startsWith(own.address)
  const db = new Client<string>(withOwnReplica({ env, net: { dial: net.dial.bind(net), isLocal } }), [own.address])
  const { revision } = await rig.settled(db.put('k', 'v'))
  rig.time.run(100)
  /** The node and the consistency of each query that a call has sent, ordered by node. */
  const wayOf = async (call: Promise<unknown>, ms?: number): Promise<string[]> => {
    await rig.settled(call, ms)
    return rig.cluster.nodes.flatMap(node => queriesAt(node).map(({ consistency }) => `${node.id} ${consistency}`))
  }
  return { rig, db, own, revision, wayOf }
}

function refuseQueries(node: ModelNode, code: ErrorCode): void {
  node.intercept = (frame, { link }) => {
    if (!isQuery(frame)) return false
    const { number } = readQueryFrame(frame)
    link.send(writeErrorReply({ number, code, fate: 'not-applied', text: 'refused', retryAfterMs: null }))
    return true
  }
}

const reads: Record<string, (db: Client, options?: object) => Promise<unknown>> = {
  get: (db, options) => db.get('k', options),
  getMany: (db, options) => db.getMany(['k', 'l'], options),
  count: (db, options) => db.count({ prefix: 'k', ...options }),
  page: (db, options) => db.page({ prefix: 'k', limit: 5, ...options }),
  range: (db, options) => db.range({ prefix: 'k', ...options }).toArray()
}

for (const [name, read] of Object.entries(reads)) {
  t.test(`${name} uses the own replica, and needs no leader at a revision that it has seen`, async t => {
    const { rig, db, revision: atRevision, wayOf } = await startInstance()
    t.same(await wayOf(read(db)), ['n3 linearizable'])
    t.same(await wayOf(read(db, { atRevision })), ['n3 session'])
    t.same(await wayOf(read(db, { atRevision, consistency: 'linearizable' })), ['n3 linearizable'])
    t.same(await wayOf(read(db, { consistency: 'lease' })), ['n1 lease'])
    t.same(await wayOf(read(db, { timeout: 600 })), ['n1 linearizable'], 'no time would be left for the leader')
    const unseen = await rig.settled(rig.client().put('k', 'w'))
    t.same(await wayOf(read(db, { atRevision: unseen.revision })), ['n3 linearizable'])
  })

  t.test(`${name} goes to the leader while the own node is behind, and returns later`, async t => {
    const { rig, db, own, wayOf } = await startInstance()
    refuseQueries(own, 'TIMED_OUT')
    await rig.settled(read(db))
    t.match([queriesAt(own), queriesAt(rig.node('n1'))], [[{ timeoutMs: 200 }], { length: 1 }])
    own.intercept = () => false
    rig.time.run(1_900)
    t.same(await wayOf(read(db)), ['n1 linearizable'])
    rig.time.run(200)
    t.same(await wayOf(read(db)), ['n3 linearizable'])
  })

  t.test(`${name} returns to an own node that has refused it and then becomes the leader`, async t => {
    const { rig, db, own, wayOf } = await startInstance()
    refuseQueries(own, 'TIMED_OUT')
    rig.node('n1').intercept = isQuery
    const result = read(db)
    rig.time.run(500)
    own.intercept = () => false
    rig.cluster.elect('n3')
    t.same(await wayOf(result, 100), ['n1 linearizable', 'n3 linearizable', 'n3 linearizable'])
  })

  for (const consistency of ['linearizable', 'session']) {
    t.test(`a ${consistency} ${name} leaves an own node that hangs`, async t => {
      const { rig, db, own, wayOf } = await startInstance()
      own.mute = true
      t.same(await wayOf(read(db, { consistency }), 520), [`n1 ${consistency}`])
      await t.resolves(rig.settled(read(db, { consistency }), 10), 'the next read does not wait')
    })
  }
}

t.test('a long read stays at an own node that answers pings', async t => {
  const { rig, db, own, wayOf } = await startInstance()
  own.intercept = (frame, link) => isQuery(frame) && Boolean(rig.parts.env.after(2_000, () => link.handle(frame)))
  t.same(await wayOf(db.count({ prefix: 'k' })), ['n3 linearizable'])
})

t.test('an own node that hangs does not disturb a read at the leader', async t => {
  const { rig, db, own, wayOf } = await startInstance()
  own.mute = true
  rig.node('n1').intercept = (frame, link) =>
    isQuery(frame) && Boolean(rig.parts.env.after(1_000, () => link.handle(frame)))
  const both = Promise.all([db.get('k', { consistency: 'lease' }), db.get('k')])
  t.same(await wayOf(both), ['n1 lease', 'n1 linearizable'])
})

t.test('an own leader that pauses keeps the reads that only it can answer', async t => {
  const { rig, db, own, wayOf } = await startInstance('n1')
  const held: (() => void)[] = []
  own.intercept = (frame, link) => Boolean(held.push(() => link.handle(frame)))
  const both = Promise.all([db.get('k'), db.get('k', { consistency: 'session' })])
  rig.time.run(700)
  own.intercept = () => false
  for (const handle of held) handle()
  const ways = await wayOf(both)
  t.same(
    ways.filter(way => way.endsWith('linearizable')),
    ['n1 linearizable']
  )
})

t.test('the leader decides what the own node refuses, and that node gets the next read', async t => {
  const { db, own, wayOf } = await startInstance()
  refuseQueries(own, 'UNAUTHENTICATED')
  for (const _ of [1, 2]) t.same(await wayOf(db.get('k')), ['n1 linearizable', 'n3 linearizable'])
})

t.test('an own node without a leader gets no linearizable read', async t => {
  const { rig, db, own, wayOf } = await startInstance()
  own.leaderBelief = null
  own.sendWelcome()
  rig.time.run(10)
  t.same(await wayOf(db.get('k')), ['n1 linearizable'])
})

t.test('an own node that leads gets the whole timeout', async t => {
  const { rig, db, own } = await startInstance('n1')
  await rig.settled(db.get('k'))
  t.match(queriesAt(own), [{ timeoutMs: 5_000 }])
})

t.test('a reading, and a client without a replica, ask the leader even at a known revision', async t => {
  const { rig, db, revision: atRevision, wayOf } = await startInstance()
  t.same(await wayOf(db.read('k', { atRevision })), ['n3 linearizable'])
  const remote = await rig.readyClient()
  await wayOf(remote.get('k'))
  t.same(await wayOf(remote.get('k', { atRevision })), ['n1 linearizable'])
})

t.test('a transaction needs one read index, and asks once for each key', async t => {
  const { db, wayOf } = await startInstance()
  const values = db.transact(async tx => [
    await tx.get('absent'),
    ...(await tx.range({ prefix: 'k' })),
    ...(await tx.getMany(['k', 'absent']))
  ])
  t.same(await wayOf(values), ['n3 linearizable', 'n3 session'])
  t.match(await values, [null, { value: 'v' }, { value: 'v' }, null])
})

t.test('the own follower gets the round trip to a very distant leader in addition, but not a slow login', async t => {
  const timeoutsAt = async (roundTripMs: number, loginMs: number): Promise<number[]> => {
    const rig = new DistantClient({ roundTripsMs: [roundTripMs, 0], access: 'embedded', loginMs })
    rig.time.run(1_200)
    for (const timeout of [5_000, 5_000, 650]) {
      await rig.settled(rig.db.get('k', { timeout }))
      rig.time.run(10)
    }
    return queriesAt(rig.node('n2')).map(({ timeoutMs }) => timeoutMs)
  }
  t.strictSame(await timeoutsAt(150, 0), [200, 200, 200])
  t.strictSame(await timeoutsAt(500, 0), [700, 700, 650])
  t.strictSame(await timeoutsAt(2, 800), [1_002, 200, 200])
})
