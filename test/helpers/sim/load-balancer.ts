// One address in front of a simulated cluster. It gives each new connection to a node that was ready at its last health
// check, and leaves open connections alone. Its clients get no answer from the nodes' own addresses.

import type { ClientParts } from '../../../lib/client/session-client.ts'
import { MemoryNet } from '../../../lib/network/memory-net.ts'
import type { SimCluster } from '../../../lib/sim/cluster.ts'
import type { SimNode } from '../../../lib/sim/node/sim-node.ts'
import { SimulatedCaller } from '../../../lib/sim/workload/workload.ts'

const nowhere = 'nowhere:1'

export class LoadBalancer {
  readonly endpoint = 'ws://balancer:7001'
  /** The nodes that get new connections in turn, beginning with the first. */
  targets: SimNode[] = []
  /** The time between two health checks. */
  checkMs = 500
  dials = 0
  readonly #cluster: SimCluster

  constructor(cluster: SimCluster) {
    this.#cluster = cluster
    cluster.memoryNetwork.silent.add(nowhere)
    this.#check()
  }

  clientParts(process: number): ClientParts {
    const { env, host } = new SimulatedCaller(this.#cluster, process)
    const net = new MemoryNet(this.#cluster.memoryNetwork, env, host)
    const routeOf = (address: string): string => (address.startsWith('balancer:') ? this.#choose() : nowhere)
    return { env, net: { dial: (address, handler) => net.dial(`${routeOf(address)}/v1`, handler) } }
  }

  /** A connection to a node that is down hangs, because a balancer retries it. */
  #choose(): string {
    this.dials++
    const node = this.targets.shift()
    if (node === undefined) return 'closed:1'
    this.targets.push(node)
    return node.node === null ? nowhere : node.parts.address
  }

  #check(): void {
    const nodes = [...new Set([...this.targets, ...this.#cluster.nodes])]
    this.targets = nodes.filter(({ node, supervisor }) => node !== null && supervisor!.readiness().ready)
    this.#cluster.world.after(this.checkMs, null, () => this.#check())
  }
}
