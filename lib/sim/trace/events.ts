// The events of a trace: plain JSON data with times in virtual milliseconds, for the trace page and the text output.
import type { Role } from '../../raft/types.ts'

/** The kind of a message. `heartbeat`: an append or reply without new information for the receiver. */
export type MessageKind = 'vote' | 'append' | 'heartbeat' | 'read' | 'snapshot'

export type ProcessChange = 'started' | 'crashed' | 'failed' | 'stalled' | 'paused'

/** The outcome of a call. As in a history, `info` means that it is unknown. */
export type CallOutcome = 'ok' | 'fail' | 'info'

interface Happened {
  /** Orders all events, also those at the same time. */
  readonly number: number
  readonly at: number
}

/** A message. Its delivery or loss is filled in later. */
export interface TracedMessage extends Happened {
  readonly kind: 'message'
  readonly from: string
  readonly to: string
  readonly what: MessageKind
  readonly term: number
  readonly text: string
  /** A duplicate made by the network. */
  readonly copy: boolean
  /** `under way`: neither delivered nor dropped yet, or lost with its connection without a report. */
  fate: 'under way' | 'delivered' | 'dropped'
  /** When it was delivered or dropped, and the number of that event; null if unknown. */
  until: number | null
  untilNumber: number | null
  /** Why it was dropped. */
  why: string
}

interface TracedRole extends Happened {
  readonly kind: 'role'
  readonly node: string
  readonly role: Role
  readonly term: number
  readonly leader: string | null
}

/** The commit index of a node, or the last index that its machine has executed. */
interface TracedIndex extends Happened {
  readonly kind: 'commit' | 'applied'
  readonly node: string
  readonly index: number
}

interface TracedProcessChange extends Happened {
  readonly kind: 'process'
  readonly node: string
  readonly change: ProcessChange
  /** The planned end of a stall or pause; null if unknown. */
  readonly until: number | null
  readonly text: string
}

export interface TracedFault extends Happened {
  readonly kind: 'fault'
  /** The kind of the fault. */
  readonly what: string
  readonly text: string
  /** The affected nodes; empty for all. */
  readonly nodes: readonly string[]
  /** When the fault ends; null if it lasts until the end of the run. */
  until: number | null
}

export interface TracedCall extends Happened {
  readonly kind: 'call'
  /** The calling process. It may have several open calls. */
  readonly process: number
  readonly node: string | null
  readonly text: string
  /** Null until it is answered. */
  outcome: CallOutcome | null
  until: number | null
  untilNumber: number | null
  /** The result of the call. */
  answer: string
}

interface TracedViolation extends Happened {
  readonly kind: 'violation'
  readonly invariant: string
  readonly text: string
}

interface TracedNote extends Happened {
  readonly kind: 'note'
  readonly node: string | null
  readonly text: string
}

export type TraceEvent =
  | TracedMessage
  | TracedRole
  | TracedIndex
  | TracedProcessChange
  | TracedFault
  | TracedCall
  | TracedViolation
  | TracedNote

/** The state of a node before the first event that was kept. */
export interface NodeBefore {
  readonly node: string
  role: Role | null
  term: number
  leader: string | null
  lastChange: ProcessChange | null
  commit: number
  applied: number
}

/** A kind of events of which only the last ones were kept. */
export interface LeftOut {
  readonly what: 'messages and indexes' | 'calls' | 'landmarks'
  readonly kept: number
  readonly leftOut: number
  /** Time of the first kept event. */
  readonly edge: number
}

export interface Recording {
  /** In the order of their swimlanes. */
  readonly nodes: readonly string[]
  /** The end of the run. */
  readonly until: number
  /** In the order in which they happened. */
  readonly events: readonly TraceEvent[]
  readonly before: readonly NodeBefore[]
  readonly leftOut: readonly LeftOut[]
}
