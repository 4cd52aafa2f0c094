// Reports the events of a run to a trace: messages, state changes, faults and client calls.
import type { Envelope } from '../../raft/message.ts'
import type { ClusterObserver } from '../checks/observer.ts'
import type { SimCluster } from '../cluster.ts'
import type { FaultListener } from '../faults/nemesis.ts'
import type { FaultEvent } from '../faults/schedule.ts'
import type { SimNode } from '../node/sim-node.ts'
import type { CallListener } from '../workload/workload.ts'
import type { TracedFault, TracedMessage } from './events.ts'
import type { Trace } from './trace.ts'

/** Observes a simulated cluster and records what happens in a trace. */
export class ClusterTracer implements ClusterObserver, FaultListener {
  readonly #sink: Trace
  readonly #cluster: () => SimCluster
  readonly #open = new Set<TracedFault>()
  readonly #inTransit = new WeakMap<Envelope, TracedMessage>()

  constructor(sink: Trace, cluster: () => SimCluster) {
    this.#sink = sink
    this.#cluster = cluster
  }

  get #now(): number {
    return this.#cluster().world.now
  }

  sent(envelope: Envelope): void {
    this.#inTransit.set(envelope, this.#sink.sent(this.#now, envelope))
  }

  delivered(envelope: Envelope): void {
    const message = this.#inTransit.get(envelope)
    if (message === undefined) return
    const second = message.fate !== 'under way'
    this.#sink.delivered(this.#now, second ? this.#sink.duplicated(this.#now, message) : message)
  }

  dropped(envelope: Envelope, why: string): void {
    const message = this.#inTransit.get(envelope)
    if (message?.fate === 'under way') this.#sink.dropped(this.#now, message, why)
  }

  afterEvent(node: SimNode): void {
    const { raft, applied } = node.node!
    this.#sink.nodeStatus(this.#now, node.id, raft.status, applied)
  }

  runStarted({ id, disk }: SimNode): void {
    this.#sink.processChanged(this.#now, id, 'started', null, `start ${disk.view.metadata?.bootNumber ?? ''}`.trim())
  }

  runEnded({ id, processRun }: SimNode): void {
    this.#sink.processChanged(this.#now, id, processRun === null ? 'crashed' : 'failed')
  }

  faultStarted({ kind, amount }: FaultEvent, nodes: readonly SimNode[], until: number): void {
    const ids = nodes.map(({ id }) => id)
    const lasts = until > this.#now ? until : null
    this.#open.add(this.#sink.fault(this.#now, kind, String(amount), ids, lasts))
    if (kind !== 'pause' && kind !== 'stall') return
    for (const id of ids) this.#sink.processChanged(this.#now, id, kind === 'pause' ? 'paused' : 'stalled', until)
  }

  faultsEnded(): void {
    for (const fault of this.#open) if ((fault.until ?? 0) > this.#now) this.#sink.faultEnded(this.#now, fault)
  }

  warn(node: SimNode, line: string): void {
    this.#sink.note(this.#now, node.id, line)
  }

  readonly call: CallListener = (process, text) => {
    const call = this.#sink.called(this.#now, process, null, text)
    return (outcome, answer) => this.#sink.answered(this.#now, call, outcome, answer)
  }
}
