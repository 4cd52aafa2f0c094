// A simulated cluster whose operator adds members, replaces their disks and lets them run out of space.
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import type { Random } from '../../../lib/base/random.ts'
import type { Client } from '../../../lib/client/kv-client.ts'
import type { SupervisorOptions } from '../../../lib/cluster/life-cycle/supervisor.ts'
import type { SimNode } from '../../../lib/sim/node/sim-node.ts'
import { StartMistakes } from './start-mistakes.ts'
import { statusOf } from './status-commands.ts'

export const stateBytes = 100_000

/** Machines with one cluster. With `needsOperator`, its nodes cannot prove that they belong to it. */
export class OperatedCluster extends StartMistakes {
  readonly random: Random
  clusterId = ''
  readonly #needsOperator: boolean

  constructor(seed: number, count: number, needsOperator = false) {
    super(seed, count)
    this.random = this.cluster.world.random('operator')
    this.#needsOperator = needsOperator
    // A node that misses a few seconds of writes needs a snapshot.
    for (const node of this.nodes) Object.assign(node.limits, { flushAfterMs: 500, logBytesMax: 2_048 })
    // A node takes the bytes that its sockets receive for progress, and simulated links do not count them.
    const { memoryNetwork } = this.cluster
    const { carry } = memoryNetwork
    memoryNetwork.carry = (bytes, end) => {
      Object.defineProperty(end, 'bytesReceived', { value: end.bytesReceived + bytes.length, configurable: true })
      return carry!(bytes, end)
    }
  }

  pick<T>(from: readonly T[]): T {
    return from[this.random.below(from.length)]!
  }

  joining(node: SimNode, learner: boolean): Partial<SupervisorOptions> {
    return { join: this.nodes.filter(other => other !== node).map(({ parts }) => parts.address), learner }
  }

  /** All nodes but the first join with --learner, and are promoted until the cluster has `voters` voters. */
  async grow(voters: number): Promise<void> {
    const [first, ...others] = this.nodes as [SimNode, ...SimNode[]]
    await this.serve(first)
    this.clusterId = statusOf(first)!.clusterId
    await this.call(first, db => db.put('large', 'x'.repeat(stateBytes)))
    for (const node of others) await this.serve(node, this.joining(node, true))
    for (const { id } of others.slice(0, voters - 1)) await this.call(first, db => db.cluster.promote(id))
    first.parts = { ...first.parts, options: this.joining(first, false) }
    if (!this.#needsOperator) return
    for (const node of this.nodes) {
      node.parts = { ...node.parts, admission: { isProvenJoin: () => false } }
      await this.serve(node, node.parts.options)
    }
  }

  /** Makes a call at the leader, and resolves with the error if the cluster refuses it. */
  async attempt(use: (db: Client) => Promise<unknown>): Promise<StrettoError | null> {
    await this.pass(3_000, () => this.cluster.leader !== null)
    const node = this.cluster.leader ?? this.pick(this.nodes)
    try {
      await this.call(node, use)
      return null
    } catch (error) {
      if (error instanceof StrettoError) return error
      throw error
    }
  }

  async writeFor(ms: number): Promise<void> {
    for (const end = this.cluster.world.now + ms; this.cluster.world.now < end; await this.pass(700))
      await this.attempt(db => db.put('key', 'x'.repeat(1_000), { timeout: 1_000 }))
  }

  /** Starts the node with an empty disk. Where it cannot prove itself, the operator admits it. */
  async replaceDisk(node: SimNode, options = node.parts.options): Promise<void> {
    this.wipe(node)
    this.start(node, options)
    if (!this.#needsOperator) return
    const refusal = await this.attempt(db => db.cluster.replaceMember(node.id, { timeout: 3_000 }))
    if (refusal !== null)
      await this.attempt(db => db.cluster.addMember(node.id, node.parts.address, { timeout: 3_000 }))
  }

  /** Stops the node until it needs a snapshot, and starts it without the space for one. */
  async returnWithoutSpace(node: SimNode): Promise<void> {
    node.crash('killed')
    await this.writeFor(4_000)
    node.disk.settings.spareBytes = stateBytes / 2
    node.start()
  }
}
