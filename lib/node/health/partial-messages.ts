// Finds members that are in the middle of sending a very large message. Nothing else can arrive from them meanwhile.

import type { Transport } from '../../network/transport.ts'
import type { Raft } from '../../raft/interface.ts'
import type { MemberKey } from '../../raft/types.ts'

/** Pings and their answers have fewer bytes between two calls. */
const pingBytesMax = 1_024

/** Compares the bytes received from each member between two calls. */
export class PartialMessages {
  readonly #raft: Pick<Raft, 'status'>
  readonly #transport: Pick<Transport, 'bytesReceived'>
  /** The bytes received from each member as of the last call. */
  #bytesReceived: ReadonlyMap<MemberKey, number> = new Map()
  /** After a gap on a slow link, this node knows no leader until the message of that leader is complete. */
  #lastLeader: MemberKey | null = null

  constructor(raft: Pick<Raft, 'status'>, transport: Pick<Transport, 'bytesReceived'>) {
    this.#raft = raft
    this.#transport = transport
  }

  /** Returns the members that have sent more than pings since the last call: the leader, or on a leader its peers. */
  senders(): MemberKey[] {
    const { role, leader, peers } = this.#raft.status
    this.#lastLeader = leader ?? this.#lastLeader
    const before = this.#bytesReceived
    const now = new Map<MemberKey, number>()
    const senders: MemberKey[] = []
    for (const peer of role === 'leader' ? peers : [this.#lastLeader].filter(key => key !== null)) {
      const bytes = this.#transport.bytesReceived?.(peer) ?? null
      if (bytes === null) continue
      now.set(peer, bytes)
      if (bytes - (before.get(peer) ?? bytes) > pingBytesMax) senders.push(peer)
    }
    this.#bytesReceived = now
    return senders
  }
}
