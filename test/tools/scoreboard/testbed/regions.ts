// The network of a testbed. Each host is in a region, and a message takes the time between the regions of its ends.
import type { Random } from '../../../../lib/base/random.ts'
import type { SimCluster } from '../../../../lib/sim/cluster.ts'
import { writesIn } from '../../../helpers/sim/slow-cluster.ts'
import type { VirtualCpu } from './cpu.ts'

export interface NetworkConditions {
  /** The round trip between two regions. */
  readonly roundTripMs: number
  /** The bandwidth from one host to a host in another region. */
  readonly bytesPerMs: number
  /** The CPU time that a node needs for each write that it receives from a client. */
  readonly writeMs: number
}

/** The round trip within a region. */
export const nearMs = 1
/** The round trip between distant regions, in most scenarios. */
export const farMs = 150
/** The delay of each message varies by up to this share. */
const jitter = 0.04

export class Regions {
  readonly regionOf = new Map<string, string>()
  /** The messages so far: between nodes, and from or to clients. */
  readonly messages = { peer: 0, client: 0 }
  conditions: NetworkConditions = { roundTripMs: nearMs, bytesPerMs: Number.POSITIVE_INFINITY, writeMs: 0 }
  readonly #cluster: SimCluster
  readonly #random: Random
  /** When each link has sent all that it was given. */
  readonly #freeAt = new Map<string, number>()

  constructor(cluster: SimCluster, cpu: VirtualCpu) {
    this.#cluster = cluster
    this.#random = cluster.world.random('jitter')
    const { memoryNetwork, nodes } = cluster
    const isNode = (host: string): boolean => nodes.some(node => node.host === host)
    memoryNetwork.delayMs = (from, to, bytes) => cpu.spentMs + this.#delayMs(from, to, bytes)
    memoryNetwork.carry = null
    memoryNetwork.observer = {
      sent: (from, to) => void this.messages[isNode(from) && isNode(to) ? 'peer' : 'client']++,
      arrived: (from, _to, bytes) => {
        if (this.conditions.writeMs > 0 && !isNode(from)) cpu.spend(this.conditions.writeMs * writesIn(bytes))
      },
      lost: () => {}
    }
  }

  /** Cuts the nodes and the clients of a region off from all others. */
  isolate(region: string): void {
    const hosts = [...this.regionOf.keys()]
    const inside = hosts.filter(host => this.regionOf.get(host) === region)
    const outside = hosts.filter(host => !inside.includes(host))
    this.#cluster.links.cut(inside, outside)
    this.#cluster.links.cut(outside, inside)
  }

  #delayMs(from: string, to: string, bytes: number): number {
    const oneWay = (1 + jitter * (this.#random.next() / 2 ** 31 - 1)) / 2
    if (this.regionOf.get(from) === this.regionOf.get(to)) return oneWay * nearMs
    const { now } = this.#cluster.world
    const link = `${from} ${to}`
    const sentAt = Math.max(now, this.#freeAt.get(link) ?? 0) + bytes / this.conditions.bytesPerMs
    this.#freeAt.set(link, sentAt)
    return sentAt - now + oneWay * this.conditions.roundTripMs
  }
}
