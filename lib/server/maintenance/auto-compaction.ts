// Limits history by age and size (`--history`): the leader proposes compaction commands in sessions of its own.
//
// The command contains the revision, so that all replicas compact the same history. If log compaction (`--log-max`) has
// removed more already, the leader proposes nothing.
//
// Each compaction makes all nodes read their whole history, so it waits until a part of the
// configured age or size can go.
import { writeU64 } from '../../base/bytes.ts'
import type { Cancel, Env } from '../../base/env.ts'
import type { Node } from '../../node/node.ts'
import type { ServerMachine } from '../../node/server-machine.ts'
import type { HistoryRetention } from '../../options/options.ts'
import { packCommand } from '../../protocol/kv/commands.ts'
import { pack } from '../../protocol/msgpack.ts'
import {
  commandHeaderBytes,
  nodeCaller,
  recordKind,
  sessionIdBytes,
  withCaller,
  writeCommandHeader
} from '../../protocol/record.ts'

/** At most three compactions a minute. */
const pollIntervalMs = 20_000
/** History can exceed its limit by this part of it, and by the time between two polls. */
const excess = 1 / 8
const timeoutMs = 5_000

interface AutoCompactionParts {
  readonly env: Env
  /** Null while the node restarts, and before the cluster is created. */
  readonly node: () => Pick<Node, 'raft' | 'clusterTime' | 'write'> | null
  readonly machine: () => Pick<ServerMachine, 'compactedRevision' | 'store' | 'users'> | null
}

/** Periodically proposes the compactions that the history limit requires, while this node leads. */
export class AutoCompaction {
  /** Null disables compaction. A change takes effect at the next poll. */
  history: HistoryRetention | null
  readonly #parts: AutoCompactionParts
  /** The last age by which history was limited, and the cluster time of that. */
  #limited: { readonly ageMs: number; readonly at: number } | null = null
  #stop: Cancel = () => {}

  constructor(parts: AutoCompactionParts, history: HistoryRetention | null) {
    this.#parts = parts
    this.history = history
  }

  start(): void {
    this.#stop = this.#parts.env.after(pollIntervalMs, () => {
      this.#compactIfDue()
      this.start()
    })
  }

  stop(): void {
    this.#stop()
  }

  #compactIfDue(): void {
    const { history } = this
    const { node, machine } = this.#parts
    if (history === null) return
    const current = node()
    const currentMachine = machine()
    if (current === null || currentMachine?.store === undefined || current.raft.status.role !== 'leader') return
    const { ageMs, bytes } = history
    const { clusterTime } = current
    const { revisionToCompactAt } = currentMachine.store
    const compact = (): void => {
      const before = ageMs === null ? null : clusterTime - ageMs
      const limited = (): void => void (this.#limited = ageMs === null ? null : { ageMs, at: clusterTime })
      revisionToCompactAt({ before, bytes }, (error, revision) => {
        // After an error the next poll tries again. Scrubbing reports corruption.
        if (error !== null || current !== node()) return
        if (revision <= currentMachine.compactedRevision()) return limited()
        const proposal = this.#compactionProposal(revision, clusterTime)
        // Only machines of a version that knows users read who proposes.
        const needsUser = currentMachine.users?.enabled === true
        current.write(needsUser ? withCaller(proposal, nodeCaller) : proposal, ({ kind }) => {
          if (kind !== 'refused') limited()
        })
      })
    }
    if (ageMs !== null && this.#isAgeDue(ageMs, clusterTime)) return compact()
    if (bytes === null) return
    revisionToCompactAt({ before: null, bytes: bytes * (1 + excess) }, (error, revision) => {
      if (error === null && revision > currentMachine.compactedRevision()) compact()
    })
  }

  #isAgeDue(ageMs: number, clusterTime: number): boolean {
    const limited = this.#limited
    return limited?.ageMs !== ageMs || clusterTime >= limited.at + ageMs * excess
  }

  /** Each proposal has its own session, which is not used again. */
  #compactionProposal(revision: number, time: number): Uint8Array {
    const { env } = this.#parts
    const commands = pack([packCommand({ op: 'compact', revision })])
    const proposal = new Uint8Array(commandHeaderBytes + commands.length)
    const session = new Uint8Array(sessionIdBytes)
    writeU64(session, 0, time)
    for (let at = 8; at < sessionIdBytes; at++) session[at] = env.random(256)
    writeCommandHeader(proposal, recordKind.command, { session, count: 1, serial: 1, floor: 0, notAfter: 0 }, timeoutMs)
    proposal.set(commands, commandHeaderBytes)
    return proposal
  }
}
