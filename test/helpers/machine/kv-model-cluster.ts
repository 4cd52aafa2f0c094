// A simulated cluster with a client, and a model of the store. Applies the same calls to both and compares them.
import { type ErrorCode, StrettoError } from '../../../lib/base/errors/errors.ts'
import { Client } from '../../../lib/client/kv-client.ts'
import { MemoryNet } from '../../../lib/network/memory-net.ts'
import { SimCluster } from '../../../lib/sim/cluster.ts'
import { keyValueMachines } from '../../../lib/sim/node/machines.ts'
import type { SimNode } from '../../../lib/sim/node/sim-node.ts'
import { ProcessRun } from '../../../lib/sim/world/scheduler.ts'
import { Model } from '../../state/kv/model.ts'
import { macrotask } from '../time/arbitrary-event-order.ts'

/** Longer than any crash or election takes: no call may time out. */
const callTimeoutMs = 30_000

/** The expected state of the store and of the nodes. */
export class ExpectedState {
  readonly store = new Model()
  /** A node that is down. */
  down: number | null = null
}

/** How a call ended: with a result, or with an error of the store. */
export type End<T> = { readonly result: T } | { readonly code: ErrorCode; readonly current: unknown }

export class KvModelCluster {
  readonly cluster: SimCluster
  readonly client: Client<Uint8Array>
  readonly flushesOf = new Map<object, number>()

  constructor(seed: number, nodes: number) {
    this.cluster = new SimCluster({ seed, nodes, machine: keyValueMachines })
    const { world, memoryNetwork, endpoints } = this.cluster
    const env = world.env(new ProcessRun('c1'), world.random('client'))
    const net = new MemoryNet(memoryNetwork, env, 'c1')
    this.client = new Client({ env, net }, endpoints, { valueEncoding: 'bytes', timeout: callTimeoutMs })
  }

  get flushes(): number {
    let flushes = 0
    for (const count of this.flushesOf.values()) flushes += count
    return flushes
  }

  /** Advances virtual time until the call has ended. */
  async end<T>(promise: Promise<T>): Promise<End<T>> {
    let end: End<T> | null = null
    promise.then(
      result => {
        end = { result }
      },
      (error: unknown) => {
        if (!(error instanceof StrettoError)) throw error
        if (error.fate !== 'not-applied') throw new Error('a call of unknown fate', { cause: error })
        end = { code: error.code, current: error.current }
      }
    )
    await macrotask()
    if (end === null) await this.cluster.runAsync(2 * callTimeoutMs, () => end !== null)
    if (end === null) throw new Error('a call never ends')
    return end
  }

  /** Waits until the cluster is created, which takes all of its nodes. */
  async awaitBootstrap(): Promise<void> {
    const isCreated = (): boolean => this.cluster.nodes.every(({ node }) => node !== null)
    if (!(await this.cluster.runAsync(callTimeoutMs, isCreated))) throw new Error('the cluster is not created')
    // Activates the highest machine version while all nodes run.
    await this.end(this.client.txn().commit())
  }

  async rest(ms: number): Promise<void> {
    await this.cluster.runAsync(ms)
    for (const { node } of this.cluster.nodes) if (node !== null) this.flushesOf.set(node, node.counters.flushes)
  }

  /** A node by its number; -1 for the leader, or where there is none the first. */
  node(at: number): SimNode {
    const { nodes, leader } = this.cluster
    return at < 0 ? (leader ?? nodes[0]!) : nodes[at % nodes.length]!
  }
}
