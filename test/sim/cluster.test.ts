// Production nodes in virtual time: elections, forwarding, crashes and stalls, with all invariants checked after each
// event.
import { t } from 'tap'
import type { WriteResult } from '../../lib/node/write-result.ts'
import { SimCluster } from '../../lib/sim/cluster.ts'
import type { SimNode } from '../../lib/sim/node/sim-node.ts'
import { proposalOf, Tally } from '../helpers/machine/counting-machine.ts'
import { memoryMachines } from '../helpers/sim/memory-machines.ts'
import { blocksOf, loseEnd } from '../helpers/sim/scenario.ts'

function clusterOf(nodes: number, seed: number): SimCluster {
  const machine = memoryMachines(() => new Tally())
  return new SimCluster({ seed, nodes, machine, syncMsMax: 0.5 })
}

/** Runs until there is a leader that has committed an entry of its term. */
async function elect(cluster: SimCluster): Promise<SimNode> {
  const ready = (): boolean => {
    const leader = cluster.leader?.node?.raft.status
    return leader !== undefined && !leader.needsNoop && leader.commit > 0
  }
  if (!(await cluster.runAsync(20_000, ready))) throw new Error('no leader in 20 s')
  return cluster.leader!
}

/** Writes a record, and runs until its result arrives. */
async function write(cluster: SimCluster, node: SimNode, proposal: Uint8Array): Promise<WriteResult> {
  let answer: WriteResult | null = null
  node.node!.write(proposal, result => {
    answer = result
  })
  await cluster.runAsync(10_000, () => answer !== null)
  if (answer === null) throw new Error('no answer')
  return answer
}

async function read(cluster: SimCluster, node: SimNode): Promise<string[]> {
  let done: string[] | null = null
  node.node!.read({ consistency: 'linearizable', leastIndex: 0, timeoutMs: 5_000, until: null }, error => {
    if (error !== null) throw error
    node.machine!.query(new Uint8Array(0), (_, bytes) => {
      done = JSON.parse(Buffer.from(bytes).toString()) as string[]
    })
  })
  await cluster.runAsync(10_000, () => done !== null)
  if (done === null) throw new Error('no answer')
  return done
}

t.test('clusters of 1 to 5 nodes elect a leader, apply commands in order, and serve reads on every node', async t => {
  for (const nodes of [1, 2, 3, 5]) {
    const cluster = clusterOf(nodes, 10 + nodes)
    const leader = await elect(cluster)
    for (let serial = 1; serial <= 20; serial++) {
      const result = await write(cluster, leader, proposalOf([`c${serial}`], { session: 1, serial }))
      t.match(result, { kind: 'answer', answer: { revision: 1 + serial } })
    }
    const wanted = Array.from({ length: 20 }, (_, at) => `c${at + 1}`)
    for (const node of cluster.nodes) t.same(await read(cluster, node), wanted, `${nodes} nodes, read on ${node.key}`)
  }
})

t.test('a follower forwards requests, and returns the response of the leader', async t => {
  const cluster = clusterOf(3, 2)
  const leader = await elect(cluster)
  const follower = cluster.nodes.find(node => node !== leader)!
  const result = await write(cluster, follower, proposalOf(['x'], { session: 1, serial: 1, number: 77 }))
  t.equal(result.kind, 'relayed')
  t.same(await read(cluster, leader), ['x'])
})

t.test('requests wait while there is no leader, and the next one answers them', async t => {
  const cluster = clusterOf(3, 3)
  const leader = await elect(cluster)
  leader.crash('killed')
  const [other] = cluster.running
  await cluster.runAsync(1_000, () => other!.node!.raft.status.leader === null)
  const result = await write(cluster, other!, proposalOf(['kept'], { session: 1, serial: 1 }))
  t.not(result.kind, 'refused')
  t.same(await read(cluster, other!), ['kept'])
})

t.test('a killed leader is replaced within 150 ms, because its closed links trigger an election', async t => {
  for (let seed = 0; seed < 20; seed++) {
    const cluster = clusterOf(3, 100 + seed)
    const leader = await elect(cluster)
    const { now } = cluster.world
    leader.crash('killed')
    await elect(cluster)
    const gap = cluster.world.now - now
    t.ok(gap < 150, `${Math.round(gap)} ms`)
  }
})

t.test('a stalled follower causes no election, and a stalled leader at most one and no stale read', async t => {
  for (let seed = 0; seed < 10; seed++) {
    const cluster = clusterOf(3, 200 + seed)
    const leader = await elect(cluster)
    const { term } = leader.node!.raft.status
    const follower = cluster.nodes.find(node => node !== leader)!
    follower.stall(600)
    await cluster.runAsync(3_000)
    t.equal(cluster.leader!.node!.raft.status.term, term, 'no election')
    leader.stall(600)
    await cluster.runAsync(3_000)
    const now = await elect(cluster)
    t.ok(now.node!.raft.status.term <= term + 1, 'at most one election')
    t.match(await write(cluster, now, proposalOf(['after'], { session: 1, serial: 1 })), { kind: 'answer' })
    t.same(await read(cluster, leader), ['after'], 'the former leader serves no stale value')
  }
})

t.test('a repeated request is executed once, and gets the first result again', async t => {
  const cluster = clusterOf(3, 4)
  const leader = await elect(cluster)
  const proposal = proposalOf(['once', 'twice'], { session: 1, serial: 1 })
  const first = await write(cluster, leader, proposal)
  leader.crash('killed')
  const next = await elect(cluster)
  const again = await write(cluster, next, proposal)
  t.match(first, { kind: 'answer', answer: { each: [{ revision: 2 }, { revision: 3 }] } })
  t.match(again, { kind: 'answer', answer: { each: [{ revision: 2 }, { revision: 3 }] } })
  t.same(await read(cluster, next), ['once', 'twice'])
})

t.test('malformed records are refused, and later ones applied', async t => {
  const cluster = clusterOf(3, 5)
  const leader = await elect(cluster)
  const short = new Uint8Array(20)
  t.match(await write(cluster, leader, short), { kind: 'refused', code: 'BAD_REQUEST', fate: 'not-applied' })
  const noCommands = proposalOf(['x'], { session: 1, serial: 1 })
  noCommands[noCommands.length - 1] = 0xc1
  noCommands[commandsAt] = 0xc1
  t.match(await write(cluster, leader, noCommands), { kind: 'refused', code: 'BAD_REQUEST', fate: 'not-applied' })
  t.match(await write(cluster, leader, proposalOf(['x'], { session: 1, serial: 1 })), { kind: 'answer' })
})

const commandsAt = 76

// Local reads once waited for the next applied entry, so they timed out on an idle cluster.
t.test('a local read is answered at once, also on an idle cluster', async t => {
  const cluster = clusterOf(3, 7)
  await elect(cluster)
  await cluster.runAsync(1_000)
  for (const { node } of cluster.nodes) {
    const { now } = cluster.world
    let fault: Error | null | undefined
    node!.read({ consistency: 'local', leastIndex: node!.applied, timeoutMs: 5_000, until: null }, error => {
      fault = error
    })
    if (fault === undefined) await cluster.runAsync(10_000, () => fault !== undefined)
    t.equal(fault, null)
    t.ok(cluster.world.now - now < 1, `${cluster.world.now - now} ms`)
  }
})

t.test('a node that stops answers all pending calls', async t => {
  const cluster = clusterOf(3, 6)
  const leader = await elect(cluster)
  cluster.links.cut(
    [leader.id],
    cluster.nodes.map(node => node.id)
  )
  const results: WriteResult[] = []
  for (let serial = 1; serial <= 5; serial++) {
    leader.node!.write(proposalOf(['x'], { session: 1, serial }), result => results.push(result))
  }
  let refused = 0
  leader.node!.read({ consistency: 'linearizable', leastIndex: 0, timeoutMs: 0, until: null }, error => {
    if (error !== null) refused++
  })
  await cluster.runAsync(5)
  leader.node!.stop()
  t.equal(results.length, 5)
  for (const result of results) t.match(result, { kind: 'refused', code: 'STOPPED', fate: 'unknown' })
  t.equal(refused, 1)
})

t.test('corruption that a node reports on a healthy disk ends the simulation', async t => {
  const lost = clusterOf(3, 60)
  await write(lost, await elect(lost), proposalOf(['a'], { session: 1, serial: 1 }))
  await lost.runAsync(500)
  const [node] = lost.nodes
  node!.crash('killed')
  loseEnd(node!, blocksOf(node!).at(-1)!.first - 1)
  node!.corrupt = false
  node!.start()
  await t.rejects(lost.runAsync(1_000), { invariant: 'ID1', message: /reports a corrupt log/ })

  const gap = clusterOf(3, 61)
  const leader = await elect(gap)
  const [block] = blocksOf(leader)
  leader.log!.write({ writeId: 0, hardState: null, truncateAfter: null, blocks: [block!], markIntact: false }, () => {})
  await t.rejects(gap.runAsync(1_000), { code: 'CORRUPT', message: /does not continue the log/ })
})
