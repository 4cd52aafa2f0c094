// The messages on simulated connections. Consensus messages may be lost, duplicated or reordered, because a real
// connection would only delay them, and the nodes would then hardly ever differ. The checks see these messages and
// the answers to clients.
import { readU32, readU64 } from '../../base/bytes.ts'
import type { MemoryLink, MemoryNetwork } from '../../network/memory-net.ts'
import { clientFrameKind as clientFrame, framesOf } from '../../protocol/client.ts'
import { type PeerFrame, peerFrameKind as peerFrame, readPeerFrame } from '../../protocol/peer.ts'
import type { Envelope } from '../../raft/message.ts'
import type { NetworkLinks } from '../faults/links.ts'
import type { SimNode } from '../node/sim-node.ts'
import { Violation } from '../oracle/violation.ts'
import type { ClusterChecker } from './cluster-checker.ts'
import type { ClusterObserver } from './observer.ts'

/** Intercepts the messages of the in-memory network, to inject faults and to inform the checks. */
export class SimulatedMessages implements NonNullable<MemoryNetwork['observer']> {
  /** Scenarios set this to hold back a message: return true, and call `release` later or never. */
  hold: ((envelope: Envelope, release: () => void) => boolean) | null = null
  readonly #nodes: ReadonlyMap<string, SimNode>
  readonly #links: NetworkLinks
  readonly #checks: ClusterChecker
  readonly #observer: ClusterObserver
  /** Messages in transit, by the bytes that carry them. */
  readonly #inTransit = new WeakMap<Uint8Array, Envelope>()

  constructor(
    nodes: ReadonlyMap<string, SimNode>,
    links: NetworkLinks,
    checks: ClusterChecker,
    observer: ClusterObserver
  ) {
    this.#nodes = nodes
    this.#links = links
    this.#checks = checks
    this.#observer = observer
  }

  sent(from: string, to: string, bytes: Uint8Array): void {
    const node = this.#nodes.get(from)
    if (node?.processRun == null || !node.beforeEffect(node.processRun)) return
    if (!this.#nodes.has(to)) this.#answered(node, bytes)
    else if (bytes[0] === peerFrame.envelope) {
      const frame = read(from, bytes)
      if (frame.kind !== 'envelope') return
      this.#inTransit.set(bytes, frame.envelope)
      // The observer comes first, so that a trace contains the message that violates a rule.
      this.#observer.sent?.(frame.envelope)
      this.#checks.sent(frame.envelope)
    } else if (bytes[0] === peerFrame.answer) this.#checks.answeredPeer(node.key)
  }

  arrived(_from: string, _to: string, bytes: Uint8Array): void {
    const envelope = this.#inTransit.get(bytes)
    if (envelope !== undefined) this.#observer.delivered?.(envelope)
  }

  lost(_from: string, _to: string, bytes: Uint8Array): void {
    const envelope = this.#inTransit.get(bytes)
    if (envelope !== undefined) this.#observer.dropped?.(envelope, 'link ended')
  }

  /** Carries a message of the consensus to this end of its connection; false for any other. */
  carry(bytes: Uint8Array, end: MemoryLink): boolean {
    const envelope = this.#inTransit.get(bytes)
    if (envelope === undefined) return false
    const release = (): void => this.#release(envelope, bytes, end)
    if (this.hold === null || !this.hold(envelope, release)) release()
    return true
  }

  #release(envelope: Envelope, bytes: Uint8Array, end: MemoryLink): void {
    const { lost, overtakes, delayMs, duplicateMs } = this.#links.planDelivery(end.remote, end.host, bytes.length)
    const isCut = this.#links.isCut(end.remote, end.host)
    if (lost || isCut) return this.#observer.dropped?.(envelope, isCut ? 'cut' : 'lost')
    if (overtakes) end.arriveAlone(bytes, delayMs)
    else end.arrive(bytes, delayMs)
    if (duplicateMs > 0) end.arriveAlone(bytes, delayMs + duplicateMs)
  }

  #answered(node: SimNode, bytes: Uint8Array): void {
    for (const frame of framesOf(bytes) ?? []) {
      if (frame[4] === clientFrame.applied)
        this.#checks.writeAcknowledged(node.key, readU32(frame, 12), readU64(frame, 16))
    }
  }
}

/** An invalid message is an error of the sender. */
function read(from: string, bytes: Uint8Array): PeerFrame {
  try {
    return readPeerFrame(bytes)
  } catch (error) {
    throw new Violation('IX1', `${from} sends a malformed message: ${(error as Error).message}`)
  }
}
