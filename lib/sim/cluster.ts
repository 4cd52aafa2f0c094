// A simulated cluster: production nodes on virtual time, network and disks, with all invariant checks after each event.

import { MemoryNetwork } from '../network/memory-net.ts'
import { hasQuorum } from '../raft/membership.ts'
import type { NodeId } from '../raft/types.ts'
import { AccountChecker } from './checks/accounts.ts'
import { ClusterChecker } from './checks/cluster-checker.ts'
import { SimulatedMessages } from './checks/messages.ts'
import type { ClusterObserver } from './checks/observer.ts'
import { SimDisk } from './disk/disk.ts'
import { NetworkLinks } from './faults/links.ts'
import type { FaultCounts } from './faults/schedule.ts'
import type { MakeMachine } from './node/machines.ts'
import { SimNode, type SimNodeParts } from './node/sim-node.ts'
import { drawSmallLimits, type LimitsMode, withShortTurns } from './node/small-limits.ts'
import type { CoreStepReporter } from './trace/core-steps.ts'
import { Scheduler } from './world/scheduler.ts'

export interface SimClusterOptions {
  readonly seed: number
  readonly nodes: number
  readonly machine: MakeMachine
  /** Delay of a message, milliseconds. */
  readonly delayMsMin?: number
  readonly delayMsMax?: number
  /** Duration of a synced write, milliseconds. */
  readonly syncMsMin?: number
  readonly syncMsMax?: number
  /** Highest machine version that the first program of each node supports. Default: that of the machine. */
  readonly versionMax?: number
  /** Default: those of production. */
  readonly limits?: LimitsMode
  /** With small limits, those of the log are always small. Default: by chance. */
  readonly isOld?: boolean
  /** The nodes have leases for reads. Default: with small limits in half of the seeds, else not. */
  readonly leaseReads?: boolean
  /** Receives what happens, in addition to the checks. */
  readonly observer?: ClusterObserver | null
  readonly steps?: CoreStepReporter | null
}

/** The date at which a run begins: the first moment of 2030, as in `testMachine`. */
export const firstDate = 1_893_456_000_000
const firstPort = 7000
const secret = new TextEncoder().encode('a secret of simulated peers')

/** The nodes, network and checks of one simulated run. Tests can drive it directly. */
export class SimCluster {
  readonly world: Scheduler
  readonly links: NetworkLinks
  readonly memoryNetwork = new MemoryNetwork()
  readonly messages: SimulatedMessages
  readonly nodes: SimNode[]
  readonly checks: ClusterChecker
  /** Nodes whose state has differed from that of a majority. */
  readonly diverged = new Set<SimNode>()
  /** Number of faults of each class that took effect. */
  readonly faultCounts: FaultCounts = {}
  /** The clock of a node has run fast or jumped forward. From then on, leases may end before their ttl. */
  clockRanFast = false
  /** The nodes have leases for reads, which clocks that jump forward would break. */
  readonly leaseReads: boolean
  readonly #options: SimClusterOptions
  readonly #observer: ClusterObserver
  readonly #byName = new Map<string, SimNode>()
  readonly #accounts = new AccountChecker()
  #broken: Error | null = null

  constructor(options: SimClusterOptions) {
    const { seed, nodes, delayMsMin = 0.1, delayMsMax = 1 } = options
    this.#options = options
    this.#observer = options.observer ?? {}
    this.world = new Scheduler(seed)
    this.world.audit = (processRun, read) => this.#accounts.auditOf(processRun)(read)
    this.leaseReads = options.leaseReads ?? (options.limits === 'small' && this.world.random('lease reads').chance(0.5))
    this.links = new NetworkLinks(this.world, this.memoryNetwork, delayMsMin, delayMsMax, this.faultCounts)
    this.checks = new ClusterChecker(() => this.world.now)
    this.messages = new SimulatedMessages(this.#byName, this.links, this.checks, this.#observer)
    this.memoryNetwork.observer = this.messages
    this.memoryNetwork.carry = (bytes, end) => this.messages.carry(bytes, end)
    const ids = Array.from({ length: nodes }, (_, at) => `n${at + 1}`)
    const cluster = new Map(ids.map((id, at) => [id, `127.0.0.1:${firstPort + at + 1}`]))
    this.nodes = [...cluster].map(([id, address]) => new SimNode(this.#parts(id, address, cluster)))
    for (const node of this.nodes) this.#byName.set(node.id, node)
    for (const node of this.nodes) node.start()
  }

  /** Another node, which does not run yet. `parts`: in which it differs from the first ones. */
  add(id: NodeId, address: string, parts: Partial<SimNodeParts>): SimNode {
    const node = new SimNode({ ...this.#parts(parts.host ?? id, address, new Map()), id, ...parts })
    this.nodes.push(node)
    this.#byName.set(node.host, node)
    return node
  }

  /** Gives the nodes a date. It advances without a leader too, so timers fall due during an outage. */
  startWallClocks(): void {
    for (const node of this.nodes) node.setWallClock(() => firstDate + this.world.now)
  }

  /** Forgets a node that is gone for good, with its disk. */
  remove(node: SimNode): void {
    node.diskLost = true
    this.nodes.splice(this.nodes.indexOf(node), 1)
    this.#byName.delete(node.host)
    this.checks.remove(node)
    this.world.forgetEnded()
  }

  get running(): readonly SimNode[] {
    return this.nodes.filter(node => node.node !== null)
  }

  get endpoints(): readonly string[] {
    return this.nodes.map(node => node.parts.address)
  }

  /** The leader with the highest term; null if there is none. */
  get leader(): SimNode | null {
    let leader: SimNode | null = null
    for (const node of this.nodes) {
      const status = node.node?.raft.status
      if (status?.role !== 'leader') continue
      if (leader === null || leader.node!.raft.status.term < status.term) leader = node
    }
    return leader
  }

  /** Runs for `ms` virtual milliseconds or until `until` returns true. Checks the invariants after each event. */
  async runAsync(ms: number, until: () => boolean = never): Promise<boolean> {
    let met = false
    await this.world.runAsync(this.world.now + ms, () => {
      this.#checkActiveNode()
      this.#accounts.afterEvent()
      met = until()
      return met
    })
    return met
  }

  /** Checks that no node or client still owes bytes, slots or credit. Call it when all calls have ended. */
  checkAccountsSettled(): Promise<void> {
    return this.#accounts.checkSettled(ms => this.runAsync(ms))
  }

  /** Closes all connections of a node from outside, those of clients too. */
  reset(node: SimNode): void {
    const ends = Array.from(this.memoryNetwork.links).filter(end => end.host === node.id)
    for (const end of ends) end.reset()
  }

  /** Ends the run with this error, for a failure found outside the checks. */
  fail(error: Error): void {
    this.#broken ??= error
  }

  /**
   * Whether the other nodes with intact disks are a majority of all nodes, and a quorum of every configuration that may
   * be active on some node now, or soon: a leader that was asked for a change may propose it in the next moment.
   */
  canSpare(gone: readonly SimNode[]): boolean {
    const whole = new Set(this.nodes.filter(node => !node.diskLost && !node.corrupt && !gone.includes(node)))
    const keys = new Set([...whole].map(node => node.key))
    const requested = this.nodes.map(({ node }) => node?.raft.status.requestedMembership ?? null)
    const configurations = [...this.checks.configurations.possible, ...requested.filter(each => each !== null)]
    return 2 * whole.size > this.nodes.length && configurations.every(each => hasQuorum(each, key => keys.has(key)))
  }

  #checkActiveNode(): void {
    if (this.#broken !== null) throw this.#broken
    const { activeProcess } = this.world
    if (activeProcess === null) return
    const node = this.#byName.get(activeProcess.name)
    if (node === undefined) return
    this.checks.afterEvent(node)
    if (node.replicated !== null && node.replicated.hash.diverged !== null) this.diverged.add(node)
    if (node.node !== null) this.#observer.afterEvent?.(node)
  }

  #parts(id: string, address: string, cluster: ReadonlyMap<string, string>): SimNodeParts {
    const { machine, limits = 'production', versionMax = null, syncMsMin = 0.1, syncMsMax = 1 } = this.#options
    const { world, memoryNetwork, checks } = this
    const ofStateOnly = (): boolean => this.#options.isOld !== true && world.random('limits').chance(0.5)
    const small = limits === 'small' ? drawSmallLimits(world.random(`limits ${id}`), ofStateOnly()) : null
    const observer = this.#observer
    const disk: SimDisk = new SimDisk({
      random: part => world.random(`disk ${id} ${part}`),
      now: () => world.now,
      settings: { syncMsMin, syncMsMax },
      ...(small !== null && { limits: small.disk }),
      issued: () => {
        const node = this.#byName.get(id)
        if (node?.processRun != null) node.beforeEffect(node.processRun)
      }
    })
    return {
      id,
      address,
      cluster,
      secret,
      world,
      memoryNetwork,
      disk,
      machine: small === null ? machine : parts => machine({ ...parts, env: withShortTurns(parts.env, small.lookMs) }),
      limits: small?.node ?? {},
      leaseReads: this.leaseReads,
      versionMax,
      executionObserver: (node, use) => checks.executionObserver(node, use),
      runStarted: (node, base, ends) => {
        observer.runStarted?.(node)
        checks.runStarted(node, base, ends)
      },
      runEnded: node => {
        observer.runEnded?.(node)
        checks.runEnded(node)
      },
      warn: (node, line) => {
        observer.warn?.(node, line)
        checks.warn(node, line)
      },
      fail: error => this.fail(error),
      coreCreated: core => this.#options.steps?.observe(core)
    }
  }
}

function never(): boolean {
  return false
}
