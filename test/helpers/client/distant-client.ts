// One client of a model cluster whose nodes are at different distances from it, in virtual time.
import { Client } from '../../../lib/client/kv-client.ts'
import type { ClientOptions } from '../../../lib/client/options.ts'
import { withOwnReplica } from '../../../lib/embedded/own-replica.ts'
import type { ClientNet } from '../../../lib/network/net.ts'
import { clientFrameKind } from '../../../lib/protocol/client.ts'
import { ClientHarness } from './client-harness.ts'

export interface Placement {
  /** The round trip to each node. Nodes are numbered from 0, and the first one leads. */
  readonly roundTripsMs: readonly number[]
  /** The node whose address the client is given. */
  readonly home?: number
  /** An embedded client runs in the process of its home node. Behind a balancer, the nodes' addresses are silent. */
  readonly access?: 'direct' | 'embedded' | 'balancer'
  /** How long a node checks a login before it sends its welcome. */
  readonly loginMs?: number
  readonly seed?: number
}

const closedPort = 'closed:1/v1'
const silentHost = 'silent:1'

export class DistantClient extends ClientHarness {
  readonly db: Client
  readonly roundTripsMs: number[]
  /** The nodes that refuse connections. */
  readonly stopped = new Set<number>()
  dials = 0
  #balancedDials = 0

  constructor(
    { roundTripsMs, home = 1, access = 'direct', loginMs = 0, seed = 1 }: Placement,
    options?: ClientOptions
  ) {
    super(roundTripsMs.length, seed)
    const { env } = this.parts
    const { nodes } = this.cluster
    this.roundTripsMs = [...roundTripsMs]
    this.network.silent.add(silentHost)
    this.network.delayMs = (from, to) => this.roundTripsMs[nodes.findIndex(({ id }) => id === from || id === to)]! / 2
    for (const node of nodes) {
      node.intercept = (frame, link) => {
        if (frame[4] === clientFrameKind.hello) env.after(loginMs, () => link.handle(frame))
        return frame[4] === clientFrameKind.hello
      }
    }
    const dial: ClientNet['dial'] = (address, handler) => {
      this.dials++
      return this.parts.net.dial(this.#routeOf(address, access === 'balancer'), handler)
    }
    const given = access === 'balancer' ? 'ws://balancer:1' : this.endpoints[home]!
    const isLocal = (address: string): boolean => address.startsWith(given)
    const parts =
      access === 'embedded'
        ? withOwnReplica({ ...this.parts, net: { dial, isLocal } })
        : { ...this.parts, net: { dial } }
    this.db = new Client<string>(parts, [given], options)
    this.time.run(1)
    void this.db.ready()
    this.time.until(() => this.db.clusterId !== null)
  }

  /** The nodes to which the client has a connection. */
  get connected(): number[] {
    return this.cluster.nodes.flatMap(({ links }, at) => Array.from(links, () => at))
  }

  stop(at: number): void {
    this.stopped.add(at)
    this.cluster.nodes[at]!.cut()
  }

  /** Returns how many frames of a kind each node has received since the last `read`, or since the start. */
  received(kind: number): number[] {
    return this.cluster.nodes.map(node => node.kinds(kind).length)
  }

  /** Makes stale and session reads for `ms`, and returns how many have arrived at each node. */
  async read(ms: number, pauseMs = 100): Promise<number[]> {
    for (const { frames } of this.cluster.nodes) frames.length = 0
    const reads = Array.from({ length: ms / pauseMs }, (_, at) => {
      const read = this.db.get('key', { consistency: at % 3 === 0 ? 'session' : 'stale' })
      this.time.run(pauseMs)
      return read
    })
    await this.settled(Promise.all(reads))
    return this.received(clientFrameKind.read)
  }

  async dialsDuring(action: () => unknown): Promise<number> {
    const { dials } = this
    await action()
    return this.dials - dials
  }

  #routeOf(address: string, hasBalancer: boolean): string {
    const own = this.endpoints.findIndex(each => address.startsWith(each))
    if (hasBalancer && own >= 0) return silentHost
    const at = hasBalancer ? this.#balancedDials++ % this.endpoints.length : own
    return this.stopped.has(at) ? closedPort : `${this.endpoints[at]}/v1`
  }
}
