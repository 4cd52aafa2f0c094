// A rolling upgrade under load: the machine version rises after the last node, and a node with the older program stays
// safe.

import { t } from 'tap'
import { buildReadiness } from '../../lib/cluster/build-status.ts'
import type { Readiness } from '../../lib/node/status.ts'
import { blockHeaderBytes, recordKind, recordOffset } from '../../lib/protocol/record.ts'
import { SimCluster } from '../../lib/sim/cluster.ts'
import { keyValueMachines } from '../../lib/sim/node/machines.ts'
import type { SimNode } from '../../lib/sim/node/sim-node.ts'
import { KvWorkload } from '../../lib/sim/workload/kv.ts'
import { blocksOf } from '../helpers/sim/scenario.ts'

const seeds = 4

/** Three nodes of the old program, and clients that read and write continuously. */
class Harness {
  readonly cluster: SimCluster
  readonly workload: KvWorkload
  /** Failed calls. */
  readonly failed: string[] = []
  readonly lines: string[] = []

  constructor(seed: number) {
    const observer = { warn: (node: SimNode, line: string) => void this.lines.push(`${node.id}: ${line}`) }
    const options = { seed, nodes: 3, machine: keyValueMachines, versionMax: 1, syncMsMax: 2 }
    this.cluster = new SimCluster({ ...options, observer })
    const listener = (_process: number, text: string) => (outcome: string, answer: string) => {
      if (outcome !== 'ok') this.failed.push(`${text}: ${answer}`)
    }
    const kinds = ['put', 'get', 'increment', 'count', 'get-pair', 'put-pair', 'session-get', 'put-thrice'] as const
    this.workload = new KvWorkload({ cluster: this.cluster, clients: 6, listener }, { kinds, holders: 0 })
  }

  async until(text: string, condition: () => boolean, ms = 20_000): Promise<void> {
    if (!condition() && !(await this.cluster.runAsync(ms, condition))) throw new Error(`not so after ${ms} ms: ${text}`)
  }

  /** Waits until all nodes run and have caught up with the leader. */
  async level(nodes: readonly SimNode[] = this.cluster.nodes): Promise<void> {
    await this.until('all nodes have caught up', () => {
      const commit = this.cluster.leader?.node?.raft.status.commit ?? Number.POSITIVE_INFINITY
      return nodes.every(({ node }) => node !== null && node.applied + 16 >= commit)
    })
  }

  /** Restarts a node with another program on the same data directory. */
  async restart(node: SimNode, versionMax: number): Promise<void> {
    node.crash('killed')
    node.versionMax = versionMax
    await this.cluster.runAsync(300)
    node.start()
    await this.until(`${node.id} has opened its directory`, () => node.node !== null)
  }

  get versions(): (number | undefined)[] {
    return this.cluster.nodes.map(({ replicated }) => replicated?.version)
  }

  /** The number of calls within `ms`. */
  async calls(ms: number): Promise<number> {
    const before = this.workload.operations
    await this.cluster.runAsync(ms)
    return this.workload.operations - before
  }
}

/** The readiness that the node reports over HTTP. */
function readiness({ runtime: life }: SimNode): Readiness {
  return buildReadiness({ runtime: life, reasons: [], placementReason: null })
}

/** The indexes of the version entries in the log of a node. */
function orders(node: SimNode): number[] {
  const kindAt = blockHeaderBytes + recordOffset.kind
  return blocksOf(node).flatMap(({ first, bytes }) => (bytes[kindAt] === recordKind.version ? [first] : []))
}

t.test('the machine version rises after the last node is upgraded, and no call fails', async t => {
  for (let seed = 0; seed < seeds; seed++) {
    const harness = new Harness(400 + seed)
    const { cluster, workload } = harness
    await harness.until('a leader', () => cluster.leader !== null && cluster.running.length === 3)
    workload.start()
    for (const [at, node] of cluster.nodes.entries()) {
      await harness.level()
      t.ok((await harness.calls(500)) > 50, 'there is load')
      t.same(harness.versions, [1, 1, 1], `with ${at} of three upgraded`)
      await harness.restart(node, 2)
    }
    await harness.until('the version has risen everywhere', () => harness.versions.every(version => version === 2))
    t.ok((await harness.calls(500)) > 50)
    for (const node of cluster.nodes) t.equal(orders(node).length, 1, 'one entry')
    t.same(orders(cluster.nodes[0]!), orders(cluster.nodes[1]!))
    t.same(harness.failed, [])
    workload.stop()
    await harness.until('all calls have ended', () => workload.pending === 0)
    workload.check()
  }
})

t.test('a node with an older program stores the log and votes, but does not apply, lead or serve reads', async t => {
  for (let seed = 0; seed < seeds; seed++) {
    const harness = new Harness(500 + seed)
    const { cluster } = harness
    for (const node of cluster.nodes) node.versionMax = 2
    for (const node of cluster.nodes) await harness.until('it is up', () => node.node !== null)
    for (const node of cluster.nodes) await harness.restart(node, 2)
    await harness.until('the version has risen everywhere', () => harness.versions.every(version => version === 2))
    // With and without a flush after the version entry: the version is in the log, or in the state.
    if (seed % 2 === 1) await cluster.runAsync(30_000)
    const old = cluster.nodes.find(node => node !== cluster.leader)!
    await harness.restart(old, 1)
    await harness.until(
      'it detects the unsupported version',
      () => old.node?.raft.status.leader !== null && harness.lines.length > 0
    )
    t.match(harness.lines, [
      new RegExp(`^${old.id}: machine version 2 is required, but this node supports only up to 1`)
    ])
    // Entries before the version entry are still being applied.
    await cluster.runAsync(100)
    const { applied } = old.node!
    harness.workload.start()
    t.ok((await harness.calls(1_000)) > 100)
    t.equal(old.node!.applied, applied, 'it applies nothing more')
    t.equal(old.replicated!.unsupportedVersion, 2)
    const { status } = old.node!.raft
    await harness.until('all of its log is on disk', () => status.durable === status.last.index, 1_000)
    t.ok(status.commit > applied + 50, 'and stores the log')
    const reads: (Error | null)[] = []
    for (const point of ['local', 'linearizable'] as const) {
      old.node!.read({ consistency: point, leastIndex: 0, timeoutMs: 1_000, until: null }, error => reads.push(error))
    }
    t.match(reads, [{ code: 'UNAVAILABLE' }, { code: 'UNAVAILABLE' }])
    t.match(readiness(old), { ready: false, reasons: [/^machine version 2 is active/] })
    t.same(harness.failed, [], 'no client call fails')

    // Its vote is needed when one of the others is down.
    const leader = cluster.leader!
    leader.crash('killed')
    const other = cluster.nodes.find(node => node !== leader && node !== old)!
    await harness.until('the other node becomes leader with its vote', () => other.node!.raft.status.role === 'leader')
    other.crash('killed')
    const { term } = old.node!.raft.status
    await cluster.runAsync(10_000)
    t.match(old.node!.raft.status, { role: 'follower', term }, 'alone it does not campaign')
    for (const node of [leader, other]) node.start()
    await harness.restart(old, 2)
    await harness.level()
    const { commit } = cluster.leader!.node!.raft.status
    await harness.until('it has applied what was committed before its start', () => old.node!.applied >= commit)
    t.equal(old.replicated!.unsupportedVersion, null)
    t.match(readiness(old), { ready: true, reasons: [] })
    t.equal(harness.lines.length, 1)
  }
})
