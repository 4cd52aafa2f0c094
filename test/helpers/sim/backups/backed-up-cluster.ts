// One simulated cluster with a continuous backup, a client that writes to it, and the record of what
// that client was told.
import { packCommand } from '../../../../lib/protocol/kv/commands.ts'
import { pack } from '../../../../lib/protocol/msgpack.ts'
import { commandHeaderBytes, recordKind, writeCommandHeader } from '../../../../lib/protocol/record.ts'
import type { Index } from '../../../../lib/raft/types.ts'
import { BackedUpNode, type BackupWorld, type ManualStart } from './backed-up-node.ts'

/** An acknowledged record with one or two writes. Times are those of the wall clock. */
export interface AcknowledgedWrite {
  readonly names: readonly string[]
  readonly index: Index
  /** That of its first write. */
  readonly revision: number
  readonly sentAt: number
  readonly acknowledgedAt: number
}

export class BackedUpCluster {
  /** Without those that are lost for good. */
  nodes: readonly BackedUpNode[]
  readonly number: number
  /** Empty until the cluster has served. */
  id = ''
  /** What the cluster had when it first served. */
  inherited: ReadonlySet<string> = new Set()
  readonly sent = new Set<string>()
  readonly acknowledged: AcknowledgedWrite[] = []
  /** The furthest that a node has reported as restorable; null before the first report. */
  reported: { readonly index: Index; readonly time: number } | null = null
  /** The error with which a node may end. */
  expectedFailure: RegExp | null = null
  readonly #shared: BackupWorld
  #serial = 0

  /** `nodes`: their number, or existing ones that continue with another history. */
  constructor(
    shared: BackupWorld,
    number: number,
    nodes: number | readonly BackedUpNode[],
    manualStart: ManualStart | null = null
  ) {
    this.#shared = shared
    this.number = number
    const ids = Array.from({ length: typeof nodes === 'number' ? nodes : 0 }, (_, at) => `n${at + 1}`)
    const cluster = new Map(ids.map((id, at) => [id, `127.0.${number}.${at + 1}:7001`]))
    const create = (id: string): BackedUpNode =>
      new BackedUpNode(shared, { id, host: `c${number}-${id}`, cluster, manualStart })
    this.nodes = typeof nodes === 'number' ? ids.map(create) : nodes
  }

  /** An operator has created its data directory. */
  get isManual(): boolean {
    return this.nodes[0]!.parts.manualStart !== null
  }

  get leader(): BackedUpNode | null {
    const leads = ({ runtime }: BackedUpNode): boolean =>
      runtime?.node.raft.status.role === 'leader' && runtime.hasCaughtUp
    return this.nodes.find(leads) ?? null
  }

  /** Every node serves, and has applied its whole log. */
  get isReady(): boolean {
    const last = this.leader?.runtime!.log.tail.index
    return this.nodes.every(({ runtime }) => last !== undefined && runtime?.node.applied === last)
  }

  /** The acknowledged writes that the reports cover, by their index or by their time. */
  get restorable(): readonly AcknowledgedWrite[] {
    const { index = 0, time = 0 } = this.reported ?? {}
    return this.acknowledged.filter(write => write.index <= index || write.acknowledgedAt < time)
  }

  noteReports(): void {
    for (const { uploader } of this.nodes) {
      const { restorableIndex = 0, restorableUpTo = null } = uploader?.status ?? {}
      if (restorableIndex === 0) continue
      const { index = 0, time = 0 } = this.reported ?? {}
      this.reported = { index: Math.max(index, restorableIndex), time: Math.max(time, restorableUpTo ?? 0) }
    }
  }

  /** Sends one record to the leader, if there is one. */
  write(count: number): void {
    const { wallTime, machine } = this.#shared
    const { leader } = this
    if (leader === null) return
    const serial = this.#serial + 1
    this.#serial += count
    const names = Array.from({ length: count }, (_, at) => `${this.number}/${serial + at}`)
    const commands = names.map(name => {
      const key = Buffer.from(name)
      return machine === 'application'
        ? key
        : packCommand({ op: 'put', key, value: key, ifRevision: null, previous: false })
    })
    const proposal = Uint8Array.from(pack(commands, commandHeaderBytes))
    const session = new Uint8Array(18).fill(1, 7, 8).fill(this.number, 17)
    writeCommandHeader(
      proposal,
      recordKind.command,
      { session, count, serial, floor: Math.max(0, serial - 100), notAfter: 0 },
      2_000
    )
    for (const name of names) this.sent.add(name)
    const sentAt = wallTime()
    leader.runtime!.node.write(proposal, result => {
      if (result.kind !== 'answer' || result.answer.refused !== null) return
      const { index, revision } = result.answer
      this.acknowledged.push({ names, index, revision, sentAt, acknowledgedAt: wallTime() })
    })
  }

  start(): void {
    for (const node of this.nodes) node.start()
  }

  crash(): void {
    this.noteReports()
    for (const node of this.nodes) node.crash()
  }
}
