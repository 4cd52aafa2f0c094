// Records the events of a simulation, up to a limit. Runs without a trace have no sink and no cost.
import { assert, unreachable } from '../../base/assert.ts'
import { describeEnvelope, describeMember } from '../../raft/describe.ts'
import type { Append, AppendReply, Envelope } from '../../raft/message.ts'
import type { Index, MemberKey, Role, Term } from '../../raft/types.ts'
import type {
  CallOutcome,
  LeftOut,
  MessageKind,
  NodeBefore,
  ProcessChange,
  Recording,
  TracedCall,
  TracedFault,
  TracedMessage,
  TraceEvent
} from './events.ts'

/** The part of a core's status that a trace shows. */
export interface TraceStatus {
  readonly role: Role
  readonly term: Term
  readonly leader: MemberKey | null
  readonly commit: Index
}

interface TraceOptions {
  /** Ids or keys in the order of their swimlanes. Other nodes follow in the order of their first event. */
  readonly nodes: readonly MemberKey[]
  /**
   * Limit of messages and index changes. A quarter of it applies to calls, and to landmarks, which
   * are all other events.
   */
  readonly eventsMax?: number
}

const traceEventsMax = 20_000

/** Nodes are given by id or member key: all incarnations of a node share a swimlane. Times must not decrease. */
export class Trace {
  readonly #traffic: EventBuffer
  readonly #calls: EventBuffer
  readonly #landmarks: EventBuffer
  readonly #before = new Map<string, NodeBefore>()
  readonly #now = new Map<string, NodeBefore>()
  readonly #names = new Map<MemberKey, string>()
  readonly #classifier = new MessageClassifier()
  #number = 0
  #until = 0

  constructor(options: TraceOptions) {
    const { nodes, eventsMax = traceEventsMax } = options
    const leave = (event: TraceEvent): void => this.#leave(event)
    this.#traffic = new EventBuffer(eventsMax, leave)
    this.#calls = new EventBuffer(Math.ceil(eventsMax / 4), leave)
    this.#landmarks = new EventBuffer(Math.ceil(eventsMax / 4), leave)
    for (const node of nodes) this.#name(node)
  }

  /** A node sends a message. Pass the returned object to `delivered` or `dropped` later. */
  sent(at: number, envelope: Envelope): TracedMessage {
    const event: TracedMessage = {
      kind: 'message',
      ...this.#stamp(at),
      from: this.#name(envelope.from),
      to: this.#name(envelope.to),
      what: this.#classifier.kindOf(envelope),
      term: envelope.term,
      text: describeEnvelope(envelope),
      copy: false,
      ...underWay
    }
    this.#traffic.add(event)
    return event
  }

  /**
   * The network duplicates a message. The copy has the same sender and time, and is delivered or dropped on its own.
   */
  duplicated(at: number, message: TracedMessage): TracedMessage {
    assert(at >= message.at, 'a message is doubled after it was sent', { at, sentAt: message.at })
    const { number } = this.#stamp(at)
    const copy: TracedMessage = { ...message, number, copy: true, ...underWay }
    this.#traffic.add(copy)
    return copy
  }

  delivered(at: number, message: TracedMessage): void {
    this.#settle(at, message, 'delivered', '')
  }

  /** @param why - One or two words, such as lost, cut, no process, reset. */
  dropped(at: number, message: TracedMessage, why: string): void {
    this.#settle(at, message, 'dropped', why)
  }

  /** Records the changes of a node's state since the last call. */
  nodeStatus(at: number, node: MemberKey, status: TraceStatus, applied: Index): void {
    const name = this.#name(node)
    const seen = this.#now.get(name)!
    const { role, term, commit } = status
    const leader = status.leader === null ? null : this.#name(status.leader)
    if (seen.role !== role || seen.term !== term || seen.leader !== leader) {
      Object.assign(seen, { role, term, leader })
      this.#landmarks.add({ kind: 'role', ...this.#stamp(at), node: name, role, term, leader })
    }
    if (seen.commit !== commit) {
      seen.commit = commit
      this.#traffic.add({ kind: 'commit', ...this.#stamp(at), node: name, index: commit })
    }
    if (seen.applied !== applied) {
      seen.applied = applied
      this.#traffic.add({ kind: 'applied', ...this.#stamp(at), node: name, index: applied })
    }
  }

  /** @param until - The planned end of a stall or pause, if known. */
  processChanged(at: number, node: MemberKey, change: ProcessChange, until: number | null = null, text = ''): void {
    const name = this.#name(node)
    // A restarted node begins without known indexes and reports its role again.
    if (change === 'started') this.#now.set(name, unknown(name))
    this.#landmarks.add({ kind: 'process', ...this.#stamp(at), node: name, change, until, text })
  }

  /**
   * @param nodes - The affected nodes; empty for all.
   * @param until - The planned end; null if `faultEnded` will report it.
   */
  fault(at: number, what: string, text: string, nodes: readonly MemberKey[], until: number | null): TracedFault {
    const names = nodes.map(node => this.#name(node))
    const event: TracedFault = { kind: 'fault', ...this.#stamp(at), what, text, nodes: names, until }
    this.#landmarks.add(event)
    return event
  }

  faultEnded(at: number, fault: TracedFault): void {
    this.#stamp(at)
    fault.until = at
  }

  called(at: number, process: number, node: MemberKey | null, text: string): TracedCall {
    const name = node === null ? null : this.#name(node)
    const open = { outcome: null, until: null, untilNumber: null, answer: '' }
    const event: TracedCall = { kind: 'call', ...this.#stamp(at), process, node: name, text, ...open }
    this.#calls.add(event)
    return event
  }

  answered(at: number, call: TracedCall, outcome: CallOutcome, answer: string): void {
    assert(call.until === null, 'a call is answered once')
    call.untilNumber = this.#stamp(at).number
    call.until = at
    call.outcome = outcome
    call.answer = answer
  }

  violation(at: number, invariant: string, text: string): void {
    this.#landmarks.add({ kind: 'violation', ...this.#stamp(at), invariant, text })
  }

  note(at: number, node: MemberKey | null, text: string): void {
    this.#landmarks.add({ kind: 'note', ...this.#stamp(at), node: node === null ? null : this.#name(node), text })
  }

  /** The events kept so far. Open messages and calls in it still change. */
  recorded(): Recording {
    const buffers = [this.#traffic, this.#calls, this.#landmarks]
    const events = buffers.flatMap(buffer => buffer.events).sort((a, b) => a.number - b.number)
    const names = ['messages and indexes', 'calls', 'landmarks'] as const
    const leftOut: LeftOut[] = []
    for (const [at, what] of names.entries()) {
      const { leftOut: count, events: kept } = buffers[at]!
      if (count > 0) leftOut.push({ what, kept: kept.length, leftOut: count, edge: kept[0]!.at })
    }
    return { nodes: [...this.#now.keys()], until: this.#until, events, before: [...this.#before.values()], leftOut }
  }

  #settle(at: number, message: TracedMessage, fate: 'delivered' | 'dropped', why: string): void {
    assert(message.until === null, 'a message has one fate')
    message.untilNumber = this.#stamp(at).number
    message.until = at
    message.fate = fate
    message.why = why
  }

  #stamp(at: number): { readonly number: number; readonly at: number } {
    assert(at >= this.#until, 'what is traced happens in order', { at, until: this.#until })
    this.#until = at
    return { number: this.#number++, at }
  }

  /** The name of the swimlane of a node; adds the swimlane if it is new. */
  #name(key: MemberKey): string {
    const known = this.#names.get(key)
    if (known !== undefined) return known
    const name = describeMember(key)
    this.#names.set(key, name)
    if (!this.#now.has(name)) {
      this.#now.set(name, unknown(name))
      this.#before.set(name, unknown(name))
    }
    return name
  }

  /** Applies an event that is dropped from the beginning to the initial state of its node. */
  #leave(event: TraceEvent): void {
    if (event.kind !== 'role' && event.kind !== 'process' && event.kind !== 'commit' && event.kind !== 'applied') return
    const before = this.#before.get(event.node)!
    if (event.kind === 'role') Object.assign(before, { role: event.role, term: event.term, leader: event.leader })
    else if (event.kind === 'process') before.lastChange = event.change
    else before[event.kind] = event.index
  }
}

/** A message that has neither arrived nor been lost. */
const underWay = { fate: 'under way', until: null, untilNumber: null, why: '' } as const

/** The last events of one kind: a violation occurs at the end of a run. */
class EventBuffer {
  readonly #countMax: number
  readonly #leave: (event: TraceEvent) => void
  readonly #slots: TraceEvent[] = []
  /** Position of the oldest event once the buffer is full. */
  #oldest = 0
  leftOut = 0

  constructor(countMax: number, leave: (event: TraceEvent) => void) {
    assert(countMax > 0, 'a trace holds at least one event of each kind')
    this.#countMax = countMax
    this.#leave = leave
  }

  get events(): readonly TraceEvent[] {
    return [...this.#slots.slice(this.#oldest), ...this.#slots.slice(0, this.#oldest)]
  }

  add(event: TraceEvent): void {
    if (this.#slots.length < this.#countMax) {
      this.#slots.push(event)
      return
    }
    this.leftOut++
    this.#leave(this.#slots[this.#oldest]!)
    this.#slots[this.#oldest] = event
    this.#oldest = (this.#oldest + 1) % this.#countMax
  }
}

function unknown(node: string): NodeBefore {
  return { node, role: null, term: 0, leader: null, lastChange: null, commit: 0, applied: 0 }
}

/** The last append or append reply from one node to another. */
interface LastAppend {
  readonly kind: Append['kind'] | AppendReply['kind']
  readonly term: Term
  readonly round: number
  /** The index of the record before an append, or of the last matching record. */
  readonly logPosition: Index
  readonly commit: Index
}

/** Classifies messages. An append or a reply without new information is a heartbeat. */
class MessageClassifier {
  readonly #lastAppends = new Map<string, LastAppend>()

  kindOf(envelope: Envelope): MessageKind {
    const { message } = envelope
    switch (message.kind) {
      case 'vote':
      case 'vote-reply':
      case 'timeout-now':
        return 'vote'
      case 'read-index':
      case 'read-index-reply':
        return 'read'
      case 'snapshot':
      case 'snapshot-reply':
        return 'snapshot'
      case 'append':
        return this.#classifyAppend(envelope, message.prev.index, message.commit, message.blocks.length > 0)
      case 'append-reply':
        return this.#classifyAppend(envelope, message.match, 0, message.reject !== null)
      default:
        return unreachable(message)
    }
  }

  /** A message without records is new only if its log position, commit index or read round has changed. */
  #classifyAppend(envelope: Envelope, position: Index, commit: Index, brings: boolean): MessageKind {
    const { from, to, term, message } = envelope
    assert(
      message.kind === 'append' || message.kind === 'append-reply',
      'only appends and their answers have news',
      message
    )
    const pair = `${from}>${to}`
    const before = this.#lastAppends.get(pair)
    const { kind, round } = message
    this.#lastAppends.set(pair, { kind, term, round, logPosition: position, commit })
    if (brings || before === undefined || before.term !== term || before.kind !== kind) return 'append'
    if (before.logPosition !== position || before.commit !== commit) return 'append'
    return before.round === round ? 'heartbeat' : 'read'
  }
}
