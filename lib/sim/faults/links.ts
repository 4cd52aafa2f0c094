// Simulated links between hosts: delay, loss, duplication, reordering, bandwidth and partitions.
import type { Random } from '../../base/random.ts'
import type { MemoryNetwork } from '../../network/memory-net.ts'
import type { Scheduler } from '../world/scheduler.ts'
import type { FaultCounts } from './schedule.ts'

/** A fault of all links that lasts until it is ended. Several may be active at the same time. */
interface Disturbance {
  readonly kind: 'drop' | 'duplicate' | 'delay' | 'late-message' | 'reorder' | 'bandwidth'
  readonly amount: number
}

interface DeliveryPlan {
  lost: boolean
  /** Delay of a second copy after the first; 0 for none. */
  duplicateMs: number
  delayMs: number
  /** The message may overtake earlier ones. */
  overtakes: boolean
}

/** One direction between two hosts. It has its own random streams, so traffic elsewhere does not change it. */
class DirectedLink {
  readonly random: Random
  /** A separate generator for disturbances, so that the delays of other messages are the same without them. */
  readonly faults: Random
  /** Number of active faults that cut it. */
  cuts = 0
  /** When the bandwidth is free again. */
  freeAt = 0

  constructor(random: Random, faults: Random) {
    this.random = random
    this.faults = faults
  }
}

/** Delay of a lost TCP segment. */
const retransmissionMs = 200
/** Share of the messages that `late-message` strikes. */
const lateChance = 0.03

/** Decides whether and when each message between two simulated hosts arrives. */
export class NetworkLinks {
  delayMsMin: number
  delayMsMax: number
  /** Number of messages that each class of fault affected. */
  readonly faultCounts: FaultCounts
  readonly #world: Scheduler
  readonly #network: MemoryNetwork
  readonly #links = new Map<string, Map<string, DirectedLink>>()
  readonly #disturbances = new Set<Disturbance>()
  /** Number of calls of `heal`. A cut from before the last one is already lifted. */
  #healings = 0

  /** The network delays its messages by these links, and is cut where they are. */
  constructor(
    world: Scheduler,
    network: MemoryNetwork,
    delayMsMin: number,
    delayMsMax: number,
    faultCounts: FaultCounts
  ) {
    this.#world = world
    this.#network = network
    network.delayMs = (from, to, bytes) => this.planDelivery(from, to, bytes, true).delayMs
    this.delayMsMin = delayMsMin
    this.delayMsMax = delayMsMax
    this.faultCounts = faultCounts
  }

  isCut(from: string, to: string): boolean {
    return this.#link(from, to).cuts > 0
  }

  /** Cuts the links from each host of the first list to each of the second, until the returned function is called. */
  cut(from: readonly string[], to: readonly string[]): () => void {
    const pairs: (readonly [string, string])[] = []
    for (const source of from) for (const target of to) if (source !== target) pairs.push([source, target])
    for (const [source, target] of pairs) {
      if (this.#link(source, target).cuts++ === 0) this.#network.cut(source, target)
    }
    let lifted = false
    const healings = this.#healings
    return () => {
      if (lifted || healings !== this.#healings) return
      lifted = true
      for (const [source, target] of pairs)
        if (--this.#link(source, target).cuts === 0) this.#network.heal(source, target)
    }
  }

  disturb(disturbance: Disturbance): () => void {
    this.#disturbances.add(disturbance)
    return () => void this.#disturbances.delete(disturbance)
  }

  /** Ends all cuts and disturbances. */
  heal(): void {
    this.#healings++
    this.#disturbances.clear()
    for (const [from, links] of this.#links) {
      for (const [to, link] of links) {
        if (link.cuts === 0) continue
        link.cuts = 0
        this.#network.heal(from, to)
      }
    }
  }

  /**
   * Decides the fate of a message, apart from cuts. `ordered`: it travels on a TCP connection, which keeps the order
   * and sends lost segments again, so a loss only delays it.
   */
  planDelivery(from: string, to: string, bytes: number, ordered = false): DeliveryPlan {
    const link = this.#link(from, to)
    const { faults } = link
    const plan = { lost: false, duplicateMs: 0, delayMs: this.#delay(link.random), overtakes: false }
    if (this.#disturbances.size === 0) return plan
    for (const { kind, amount } of this.#disturbances) {
      if (kind === 'delay') plan.delayMs += (faults.next() / 0x1_0000_0000) * amount
      else if (kind === 'bandwidth') {
        link.freeAt = Math.max(link.freeAt, this.#world.now) + bytes / amount / 1.024
        plan.delayMs += link.freeAt - this.#world.now
      } else if (kind === 'late-message') {
        if (!faults.chance(lateChance)) continue
        plan.delayMs += (faults.next() / 0x1_0000_0000) * amount
        plan.overtakes = true
      } else if ((ordered && kind !== 'drop') || !faults.chance(amount)) continue
      else if (kind === 'drop' && ordered) plan.delayMs += retransmissionMs
      else if (kind === 'drop') plan.lost = true
      else if (kind === 'duplicate') plan.duplicateMs = 0.01 + this.#delay(faults) * 3
      else plan.overtakes = true
      this.count(kind)
    }
    return plan
  }

  count(kind: keyof FaultCounts): void {
    this.faultCounts[kind] = (this.faultCounts[kind] ?? 0) + 1
  }

  #delay(random: Random): number {
    return this.delayMsMin + (random.next() / 0x1_0000_0000) * (this.delayMsMax - this.delayMsMin)
  }

  #link(from: string, to: string): DirectedLink {
    let links = this.#links.get(from)
    if (links === undefined) this.#links.set(from, (links = new Map()))
    let link = links.get(to)
    if (link === undefined) {
      const world = this.#world
      link = new DirectedLink(world.random(`wire ${from}>${to}`), world.random(`faults of ${from}>${to}`))
      links.set(to, link)
    }
    return link
  }
}
