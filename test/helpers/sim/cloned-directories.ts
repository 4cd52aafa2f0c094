// A simulated cluster, of three nodes if not said otherwise, and machines with clones of their data directories. Any
// number of clones may run at the same time, as the same member.
import { MemoryNetwork } from '../../../lib/network/memory-net.ts'
import { type Membership, memberKey, type NodeId } from '../../../lib/raft/types.ts'
import { SimDisk } from '../../../lib/sim/disk/disk.ts'
import { NetworkLinks } from '../../../lib/sim/faults/links.ts'
import type { ExecutionObserver } from '../../../lib/sim/node/execution-recorder.ts'
import type { MakeMachine } from '../../../lib/sim/node/machines.ts'
import { SimNode } from '../../../lib/sim/node/sim-node.ts'
import { check } from '../../../lib/sim/oracle/violation.ts'
import { Scheduler } from '../../../lib/sim/world/scheduler.ts'
import { proposalOf, Tally } from '../machine/counting-machine.ts'
import { memoryMachines } from './memory-machines.ts'

const nothing = new Uint8Array(0)
const unobserved: ExecutionObserver = { opened: () => {}, executed: () => {}, flushed: () => {} }
const secret = new TextEncoder().encode('a secret of simulated peers')
const firstPort = 7001

export class ClonedDirectories {
  readonly world: Scheduler
  readonly links: NetworkLinks
  /** The warnings in the logs, with the name of the machine. */
  readonly lines: string[] = []
  /** The commands whose success a client has seen. */
  readonly acknowledged: string[] = []
  readonly network = new MemoryNetwork()
  readonly #machines = new Map<string, SimNode>()
  readonly #cluster: ReadonlyMap<NodeId, string>
  readonly #makeMachine: MakeMachine | undefined
  #port = firstPort
  #serial = 0
  #broken: Error | null = null

  /** Starts these nodes, on machines of the same names. */
  constructor(seed: number, ids: readonly NodeId[] = ['n1', 'n2', 'n3'], makeMachine?: MakeMachine) {
    this.#makeMachine = makeMachine
    this.world = new Scheduler(seed)
    this.links = new NetworkLinks(this.world, this.network, 0.1, 1, {})
    this.#cluster = new Map(ids.map((id, at) => [id, `127.0.0.1:${firstPort + at}`]))
    for (const id of ids) this.#addMachine(id, id).start()
  }

  /** A copy of the data directory of this machine, on a machine of its own that does not run yet. */
  clone(from: SimNode, name: string): SimNode {
    const node = this.#addMachine(from.id, name)
    node.disk.copyFrom(from.disk)
    return node
  }

  /** A new member joins, and is a voter in the end, or stays a learner. */
  async join(id: NodeId, role: 'voter' | 'learner'): Promise<void> {
    const joining = this.#addMachine(id, id)
    const address = `127.0.0.1:${this.#port - 1}`
    const membership = (): Membership => this.leader!.node!.raft.status.membership
    const propose = (change: Partial<Membership>): void =>
      this.leader?.node?.changeMembership({ ...membership(), ...change }, () => {})
    joining.comeBack(incarnation => {
      if (this.leader === null) return false
      const key = memberKey(id, incarnation)
      const { learners, members } = membership()
      if (learners.includes(key)) return true
      propose({ learners: [...learners, key], members: [...members, { id, incarnation, key, address }] })
      return false
    })
    await this.until(`${id} is a learner`, () => (joining.node?.applied ?? 0) > 0)
    if (role === 'learner') return
    while (!membership().voters.includes(joining.key)) {
      const { voters, learners } = membership()
      propose({ voters: [...voters, joining.key], learners: learners.filter(key => key !== joining.key) })
      await this.pass(500)
    }
  }

  machine(name: string): SimNode {
    return this.#machines.get(name)!
  }

  async pass(ms: number): Promise<void> {
    await this.world.runAsync(this.world.now + ms, () => this.#isBroken())
  }

  async until(text: string, condition: () => boolean, ms = 30_000): Promise<void> {
    let isMet = condition()
    const stop = (): boolean => this.#isBroken() || (isMet = condition())
    if (!isMet) await this.world.runAsync(this.world.now + ms, stop)
    check(isMet, 'IL1', () => `${text}, and not so after ${ms} ms: ${this.#story()}`)
  }

  get leader(): SimNode | null {
    const leads = ({ node }: SimNode): boolean => node?.raft.status.role === 'leader' && !node.raft.status.needsNoop
    const leaders = [...this.#machines.values()].filter(leads)
    return leaders.toSorted((a, b) => b.node!.raft.status.term - a.node!.raft.status.term)[0] ?? null
  }

  /** Sends one command to whatever leader there is, until it is acknowledged. */
  beginWrite(): string {
    const serial = ++this.#serial
    const command = `command ${serial}`
    const send = (): void => {
      const sendLater = (): void => void this.world.after(20, null, send)
      const { leader } = this
      if (leader === null) return sendLater()
      const { node, processRun } = leader
      // The answer of a process that dies never comes.
      this.world.after(2_000, null, () =>
        processRun!.over && !this.acknowledged.includes(command) ? send() : undefined
      )
      node!.write(proposalOf([command], { session: 1, serial }), ({ kind }) => {
        if (kind !== 'answer') sendLater()
        else if (!this.acknowledged.includes(command)) this.acknowledged.push(command)
      })
    }
    send()
    return command
  }

  async write(): Promise<void> {
    const command = this.beginWrite()
    await this.until(`${command} is acknowledged`, () => this.acknowledged.includes(command))
  }

  /** Waits until these machines have the same whole log, and checks that it has everything that was acknowledged. */
  async checkNothingLost(names: readonly string[]): Promise<void> {
    const nodes = names.map(name => this.machine(name))
    await this.until(`${names.join()} have one log`, () => {
      const ends = nodes.map(({ node }) => (node === null ? -1 : node.raft.status.last.index))
      const isTrusted = nodes.every(
        ({ node }) => node?.raft.status.logIntact === true && node.raft.status.leader !== null
      )
      return isTrusted && new Set(ends).size === 1 && nodes.every(({ node }) => node?.applied === ends[0])
    })
    for (const { host, machine } of nodes) {
      let commands: readonly string[] | null = null
      machine!.query(nothing, (_, bytes) => void (commands = JSON.parse(Buffer.from(bytes).toString()) as string[]))
      await this.until('a read is answered', () => commands !== null)
      const lost = this.acknowledged.filter(command => !commands!.includes(command))
      check(lost.length === 0, 'ID5', () => `${host} lacks ${lost.join()}, which was acknowledged`)
    }
  }

  #isBroken(): boolean {
    if (this.#broken !== null) throw this.#broken
    return false
  }

  #story(): string {
    const describe = ({ host, node }: SimNode): string => {
      if (node === null) return `${host} is down`
      const { role, term, last, commit, logIntact } = node.raft.status
      return `${host} ${role} of ${term} ends ${last.index}@${last.term} commits ${commit}${logIntact ? '' : ' untrusted'}`
    }
    return [...this.#machines.values()].map(describe).join('; ')
  }

  #addMachine(id: NodeId, host: string): SimNode {
    const { world } = this
    const disk = new SimDisk({ random: part => world.random(`disk ${host} ${part}`), now: () => world.now })
    const node = new SimNode({
      id,
      host,
      address: `127.0.0.1:${this.#port++}`,
      world,
      memoryNetwork: this.network,
      disk,
      machine: this.#makeMachine ?? memoryMachines(() => new Tally()),
      versionMax: null,
      executionObserver: () => unobserved,
      runStarted: () => {},
      runEnded: () => {},
      warn: (_, line) => void this.lines.push(`${host}: ${line}`),
      fail: error => (this.#broken ??= error),
      coreCreated: () => {},
      cluster: this.#cluster,
      secret
    })
    this.#machines.set(host, node)
    return node
  }
}
