// Runs a directed scenario in a simulated cluster, with the steps that scenarios have in common.
import { writeU64 } from '../../../lib/base/bytes.ts'
import type { WriteResult } from '../../../lib/node/write-result.ts'
import { commandHeaderBytes, commandOffset, recordKind, writeCommandHeader } from '../../../lib/protocol/record.ts'
import type { Envelope } from '../../../lib/raft/message.ts'
import { type Block, type Index, lastIndexOf, type Membership } from '../../../lib/raft/types.ts'
import type { ClusterObserver } from '../../../lib/sim/checks/observer.ts'
import { SimCluster, type SimClusterOptions } from '../../../lib/sim/cluster.ts'
import { latinTextOf } from '../../../lib/sim/latin-text.ts'
import type { SimNode } from '../../../lib/sim/node/sim-node.ts'
import { check } from '../../../lib/sim/oracle/violation.ts'
import { blockKey, readIndexedBlock } from '../../../lib/storage/log/block-index.ts'
import { commandResultAt, fateOfStatus } from '../machine/command-results.ts'
import { proposalOf, Tally } from '../machine/counting-machine.ts'
import { memoryMachines } from './memory-machines.ts'

/** A result that may be pending. */
export interface Pending<T> {
  /** Null while it is pending. */
  result: T | null
}

/** A message that is held back. */
interface HeldMessage {
  readonly envelope: Envelope
  readonly release: () => void
}

const timeoutMs = 30_000

export class Scenario {
  readonly cluster: SimCluster
  /** Called with each message that is sent. */
  onSent: (envelope: Envelope) => void = () => {}
  /** The warnings in the logs, with the id of the node. */
  readonly lines: string[] = []
  readonly #serials = new Map<number, number>()

  constructor(options: Partial<SimClusterOptions> & Pick<SimClusterOptions, 'seed' | 'nodes'>) {
    const machine = memoryMachines(() => new Tally())
    const spectator: ClusterObserver = {
      sent: envelope => this.onSent(envelope),
      warn: (node, line) => void this.lines.push(`${node.id}: ${line}`)
    }
    this.cluster = new SimCluster({ machine, syncMsMax: 0.5, ...options, observer: spectator })
  }

  get now(): number {
    return this.cluster.world.now
  }

  async pass(ms: number): Promise<void> {
    await this.cluster.runAsync(ms)
  }

  /** Waits until the condition holds. @throws Violation of `invariant` if it does not within `ms` */
  async until(invariant: string, text: string, condition: () => boolean, ms = timeoutMs): Promise<void> {
    const met = condition() || (await this.cluster.runAsync(ms, condition))
    check(met, invariant, () => `${text}, and not so after ${ms} ms: ${this.#story()}`)
  }

  /** Waits for a leader among these nodes that has committed in its term and that all of them follow. */
  async elect(among: readonly SimNode[] = this.cluster.nodes, ms = timeoutMs): Promise<SimNode> {
    let leader: SimNode | null = null
    const elected = (): boolean => {
      leader = null
      for (const node of among) {
        const status = node.node?.raft.status
        if (status?.role !== 'leader' || status.needsNoop || status.commit !== status.last.index) continue
        if (leader === null || leader.node!.raft.status.term < status.term) leader = node
      }
      const key = leader?.key
      return leader !== null && among.every(each => each.node === null || each.node.raft.status.leader === key)
    }
    await this.until('IL1', 'one of a majority leads and commits', elected, ms)
    return leader!
  }

  others(...nodes: readonly SimNode[]): SimNode[] {
    return this.cluster.nodes.filter(node => !nodes.includes(node))
  }

  /** Cuts all links between the two sides until the returned function is called. */
  partition(one: readonly SimNode[], two: readonly SimNode[]): () => void {
    const [a, b] = [one.map(node => node.id), two.map(node => node.id)]
    const lifts = [this.cluster.links.cut(a, b), this.cluster.links.cut(b, a)]
    return () => {
      for (const lift of lifts) lift()
    }
  }

  /** Cuts each of these nodes off from all others until the returned function is called. */
  isolate(...nodes: readonly SimNode[]): () => void {
    const lifts = nodes.map(node => this.partition([node], this.others(node)))
    return () => {
      for (const lift of lifts) lift()
    }
  }

  /** Holds back the messages that `which` chooses. */
  hold(which: (envelope: Envelope) => boolean): HeldMessage[] {
    const held: HeldMessage[] = []
    this.cluster.messages.hold = (envelope, release) => which(envelope) && held.push({ envelope, release }) > 0
    return held
  }

  letAllPass(): void {
    this.cluster.messages.hold = null
  }

  /** A record with one command, the next of this session. */
  nextProposal(command: string, session = 1): Uint8Array {
    const serial = (this.#serials.get(session) ?? 0) + 1
    this.#serials.set(session, serial)
    return proposalOf([command], { session, serial })
  }

  begin(node: SimNode, proposal: Uint8Array): Pending<WriteResult> {
    const pending: Pending<WriteResult> = { result: null }
    node.node!.write(proposal, result => void (pending.result = result))
    return pending
  }

  /** Proposes a command at a leader and waits for the result. */
  async write(node: SimNode, proposal: Uint8Array = this.nextProposal('x')): Promise<WriteResult> {
    const pending = this.begin(node, proposal)
    await this.until('IL5', 'a write is answered', () => pending.result !== null)
    const result = pending.result!
    if (result.kind === 'answer')
      this.cluster.checks.writeAcknowledged(node.key, result.answer.term, result.answer.index)
    return result
  }

  /** Requests the configuration of these voters and learners from a leader. */
  beginChange(node: SimNode, voters: readonly SimNode[], learners: readonly SimNode[] = []): Pending<Index | Error> {
    const pending: Pending<Index | Error> = { result: null }
    node.node!.changeMembership(
      membershipOf(voters, learners),
      (error, index) => void (pending.result = error ?? index)
    )
    return pending
  }

  /** Changes the configuration and waits until the change is committed. */
  async change(node: SimNode, voters: readonly SimNode[], learners: readonly SimNode[] = []): Promise<void> {
    const pending = this.beginChange(node, voters, learners)
    await this.until('IL5', 'a change is answered', () => pending.result !== null)
    if (pending.result instanceof Error) throw pending.result
  }

  /** From now on the nodes flush often, and compact their logs at this size. */
  boundLogs(bytes: number): void {
    for (const { limits } of this.cluster.nodes) {
      limits.logBytesMax = bytes
      limits.flushAfterMs = 200
    }
  }

  /** Stops a follower until the logs of the others lack its next entries. Its snapshot is limited to this rate. */
  async leaveBehind(leader: SimNode, writes: number, bytesPerSecond: number): Promise<SimNode> {
    await this.write(leader)
    await this.awaitConvergence()
    const [absent] = this.others(leader)
    absent!.crash('killed')
    this.boundLogs(32_768)
    for (const { limits } of this.cluster.nodes) limits.snapshotBytesPerSecond = bytesPerSecond
    for (let at = 0; at < writes; at++) await this.write(leader, this.nextProposal('x'.repeat(3_000)))
    await this.pass(500)
    return absent!
  }

  /** Starts a linearizable read of all executed commands. */
  beginRead(
    node: SimNode,
    timeoutMs = 5_000,
    consistency: 'linearizable' | 'lease' = 'linearizable'
  ): Pending<string[] | Error> {
    const pending: Pending<string[] | Error> = { result: null }
    node.node!.read({ consistency, leastIndex: 0, timeoutMs, until: null }, error => {
      if (error !== null) pending.result = error
      else node.machine!.query(nothing, (_, bytes) => void (pending.result = commandsIn(bytes)))
    })
    return pending
  }

  async read(node: SimNode): Promise<string[]> {
    const pending = this.beginRead(node)
    await this.until('IL5', 'a read is answered', () => pending.result !== null)
    if (pending.result instanceof Error) throw pending.result
    return pending.result!
  }

  /**
   * Waits until the metadata on each disk name the last acknowledged entry, by which a node detects
   * that its log is corrupt.
   */
  async awaitMetadata(): Promise<void> {
    await this.pass(100)
  }

  /** Waits until all of these nodes have applied the whole log of the first one. */
  async awaitConvergence(nodes: readonly SimNode[] = this.cluster.nodes): Promise<void> {
    await this.until('IL3', 'all come to the same end', () => {
      const last = nodes[0]!.node?.raft.status.last.index
      return nodes.every(({ node }) => node !== null && node.applied === last && node.raft.status.last.index === last)
    })
  }

  #story(): string {
    const describe = ({ id, node }: SimNode): string => {
      if (node === null) return `${id} is down`
      const { role, term, last, commit, logIntact } = node.raft.status
      return `${id} ${role} of ${term} ends ${last.index}@${last.term} commits ${commit}${logIntact ? '' : ' log corrupt'}`
    }
    return this.cluster.nodes.map(describe).join('; ')
  }
}

/** The configuration, not joint, with these voters and learners. */
export function membershipOf(voters: readonly SimNode[], learners: readonly SimNode[] = []): Membership {
  const members = [...voters, ...learners].map(({ id, key, parts: { address } }) => {
    return { key, id, incarnation: key.slice(id.length + 1), address }
  })
  return {
    voters: voters.map(({ key }) => key),
    outgoing: null,
    learners: learners.map(({ key }) => key),
    members,
    wantedVoters: voters.length
  }
}

/** The configuration of a node as text: `voters | outgoing | learners`, each in order. */
export function configurationOf(node: SimNode): string {
  const { voters, outgoing, learners } = node.node!.raft.status.membership
  return [voters, outgoing ?? [], learners].map(keys => keys.toSorted().join()).join(' | ')
}

/** The blocks on the disk of a node. */
export function blocksOf({ disk: { view } }: SimNode): Block[] {
  const blocks: Block[] = []
  let last = view.base
  while (last !== null && last.index < endOf(view)) {
    const { row } = view.blockOf(last.index + 1)!
    const block = readIndexedBlock(row.key, last.chain, row.value)!
    blocks.push(block)
    last = { ...view.base!, index: lastIndexOf(block), chain: block.chain }
  }
  return blocks
}

/** The last index of the log on the disk of a node. */
export function endOnDisk({ disk: { view } }: SimNode): Index {
  return endOf(view)
}

function endOf({ last }: SimNode['durable']): Index {
  return last?.index ?? 0
}

/** Replaces the blocks on the disk of a stopped node. */
export function corruption(node: SimNode, blocks: readonly Block[]): void {
  const { log } = node.disk
  const removed = blocksOf(node).map(block => ({ block, value: null }))
  const write = [...removed, ...blocks.map(block => ({ block, value: block.bytes }))].map(({ block, value }) => {
    const key = blockKey(block)
    return { text: latinTextOf(key), key, value }
  })
  log.begin(write)
  log.end(write, 'done', true)
  node.corrupt = true
}

/** Removes all blocks above `index` from the disk of a stopped node. */
export function loseEnd(node: SimNode, index: Index): void {
  corruption(
    node,
    blocksOf(node).filter(block => lastIndexOf(block) <= index)
  )
}

function commandsIn(bytes: Uint8Array): string[] {
  return JSON.parse(Buffer.from(bytes).toString()) as string[]
}

const nothing = new Uint8Array(0)

/** A record that resolves this serial: a command that was not applied is cancelled. */
export function resolveOf(session: number, serial: number): Uint8Array {
  const proposal = new Uint8Array(commandHeaderBytes + 8)
  const like = proposalOf([], { session, serial })
  const id = like.slice(commandOffset.session, commandOffset.count)
  writeCommandHeader(proposal, recordKind.resolve, { session: id, count: 1, serial, floor: 0, notAfter: 0 }, 5_000)
  writeU64(proposal, commandOffset.commands, serial)
  return proposal
}

/** The fate of a command, from its own result or from that of a resolve record. */
export function fateIn(result: WriteResult | null): 'applied' | 'not-applied' | 'unknown' {
  if (result?.kind === 'refused') return result.fate
  if (result?.kind !== 'answer') return 'unknown'
  const { answer } = result
  if (answer.refused !== null) return answer.refused.fate
  const { status } = commandResultAt(answer, 0)
  return status === 0 ? 'applied' : fateOfStatus(status)
}
