// A client that knows all nodes gets the reason of the leader when a voter cannot take over.
import { t } from 'tap'
import type { SimNode } from '../../lib/sim/node/sim-node.ts'
import { OperatedCluster } from '../helpers/sim/operated-cluster.ts'

async function threeVoters() {
  const site = new OperatedCluster(1, 3)
  await site.grow(3)
  const leader = site.cluster.leader!
  const target = site.nodes.find(node => node !== leader)!
  const transfer = async (timeout = 5_000): Promise<string> => {
    const error = await site.attempt(db => db.cluster.transferLeader(target.id, { timeout }))
    return error === null ? 'done' : `${error.code}, ${error.fate}: ${error.message}`
  }
  return { site, leader, target, transfer }
}

const refusal = ({ id }: SimNode, fate: string, reason: string): string =>
  `CONDITION_FAILED, ${fate}: leadership cannot be transferred: ${id} ${reason}`

// A voter that has been told to campaign may only be paused, and do so later.
for (const [deadMs, fate] of [
  [0, 'unknown'],
  [3_000, 'not-applied']
] as const) {
  t.test(`the voter has been dead for ${deadMs} ms`, async t => {
    const { site, leader, target, transfer } = await threeVoters()
    target.crash('power')
    await site.pass(deadMs)
    t.equal(await transfer(), refusal(target, fate, 'is not reachable'))
    t.equal(site.cluster.leader?.id, leader.id)
  })
}

t.test('an attempt that has not begun keeps the unknown fate of the one before it', async t => {
  const { target, transfer } = await threeVoters()
  target.crash('power')
  t.equal(await transfer(2_000), refusal(target, 'unknown', 'is not reachable'))
})

t.test('the voter waits for a snapshot', async t => {
  const { site, target, transfer } = await threeVoters()
  await site.returnWithoutSpace(target)
  t.equal(await transfer(), refusal(target, 'not-applied', 'is behind, too slow or stopping'))
})

t.test('the voter answers, but its disk is too slow', async t => {
  const { site, target, transfer } = await threeVoters()
  Object.assign(target.disk.settings, { syncMsMin: 8_000, syncMsMax: 8_000 })
  await site.writeFor(1)
  t.equal(await transfer(), refusal(target, 'unknown', 'is behind, too slow or stopping'))
})

t.test('the leader stops its attempts, which pause all writes, when the caller has given up', async t => {
  const { site, leader, target } = await threeVoters()
  Object.assign(target.disk.settings, { syncMsMin: 8_000, syncMsMax: 8_000 })
  await site.writeFor(1)
  const aborting = new AbortController()
  site.cluster.world.after(300, null, () => aborting.abort())
  const options = { timeout: 30_000, signal: aborting.signal }
  await t.rejects(
    site.call(leader, db => db.cluster.transferLeader(target.id, options)),
    { name: 'AbortError' }
  )
  await site.pass(1_000)
  let isPaused = false
  await site.pass(3_000, () => (isPaused ||= !leader.node!.raft.status.acceptsProposals))
  t.notOk(isPaused)
})

t.test('a voter that recovers before the timeout takes over', async t => {
  const { site, leader, target, transfer } = await threeVoters()
  const { links, world } = site.cluster
  world.after(2_000, null, links.cut([leader.host], [target.host]))
  t.equal(await transfer(), 'done')
  t.equal(site.cluster.leader?.id, target.id)
})

t.test('an attempt that has failed is repeated within a timeout of two seconds', async t => {
  const { site, leader, target } = await threeVoters()
  const { links, world } = site.cluster
  world.after(800, null, links.cut([leader.host], [target.host]))
  t.equal(await site.attempt(db => db.cluster.transferLeader(target.id, { timeout: 2_000 })), null)
})

t.test('an attempt that has not begun is repeated until a short timeout ends', async t => {
  const { site, target } = await threeVoters()
  target.stall(900)
  await site.pass(700)
  t.equal(await site.attempt(db => db.cluster.transferLeader(target.id, { timeout: 1_500 })), null)
})
