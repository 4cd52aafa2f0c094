// Converts a recording into the form that is painted: the states of each node over time, messages in order, and rows of
// faults.

import { partitionPoint } from '../../../base/structures/binary-search.ts'
import type { Role } from '../../../raft/types.ts'
import type { Recording, TracedCall, TracedFault, TracedMessage, TraceEvent } from '../events.ts'
import { type Moment, momentsOf } from './event-list.ts'

/** A time in which a node has the same role and term. */
export interface RoleSpan {
  readonly from: number
  to: number
  readonly alive: boolean
  readonly role: Role | null
  readonly term: number
  readonly leader: string | null
  /** Index of the event that began it; -1 if the recording omits it. */
  readonly event: number
}

/** A time in which a process is stalled. */
interface StallSpan {
  readonly from: number
  to: number
  readonly event: number
}

/** The index of a node from `at` on; -1 if unknown because the recording omits it. `event` is -1 without an event. */
export interface IndexChange {
  readonly at: number
  readonly index: number
  readonly event: number
}

export interface NodeLine {
  readonly name: string
  readonly roleSpans: RoleSpan[]
  readonly stalls: StallSpan[]
  readonly commits: IndexChange[]
  readonly applies: IndexChange[]
  /** Starts and ends of its processes. */
  readonly startsAndStops: { readonly at: number; readonly begins: boolean; readonly event: number }[]
}

/** An event with a beginning and an end, and its index. */
export interface Spanned<T> {
  readonly from: number
  readonly to: number
  readonly event: number
  readonly of: T
}

export interface TraceModel {
  readonly recording: Recording
  readonly moments: readonly Moment[]
  readonly nodes: readonly NodeLine[]
  readonly messages: Spans<TracedMessage>
  /** The calls of each process by its number. Overlapping calls have separate swimlanes. */
  readonly calls: readonly { readonly process: number; readonly spans: Spans<TracedCall> }[]
  /** Faults that overlap stand in different rows. */
  readonly faults: readonly Spans<TracedFault>[]
  readonly violations: readonly { readonly at: number; readonly text: string; readonly event: number }[]
  readonly notes: readonly { readonly at: number; readonly node: string | null; readonly event: number }[]
}

/** In order of their beginnings. `reach[i]` is the latest end among the first i + 1. */
export interface Spans<T> {
  readonly spans: readonly Spanned<T>[]
  readonly reach: readonly number[]
}

export function modelOf(recording: Recording): TraceModel {
  const { events, until } = recording
  const messages: Spanned<TracedMessage>[] = []
  const faults: Spanned<TracedFault>[] = []
  const calls = new Map<number, Spanned<TracedCall>[]>()
  const violations = []
  const notes = []
  for (let index = 0; index < events.length; index++) {
    const event = events[index]!
    const { at } = event
    if (event.kind === 'message') messages.push({ from: at, to: event.until ?? at, event: index, of: event })
    else if (event.kind === 'fault') faults.push({ from: at, to: event.until ?? until, event: index, of: event })
    else if (event.kind === 'call') {
      const own = calls.get(event.process) ?? []
      own.push({ from: at, to: event.until ?? until, event: index, of: event })
      calls.set(event.process, own)
    } else if (event.kind === 'violation')
      violations.push({ at, text: `${event.invariant} ${event.text}`, event: index })
    else if (event.kind === 'note') notes.push({ at, node: event.node, event: index })
  }
  return {
    recording,
    moments: momentsOf(recording),
    nodes: nodeLinesOf(recording),
    // A copy has the start time of its original but is reported later.
    messages: spansOf(messages.sort((a, b) => a.from - b.from || a.event - b.event)),
    calls: [...calls]
      .sort((a, b) => a[0] - b[0])
      .flatMap(([process, own]) => rowsOf(own, 4).map(row => ({ process, spans: spansOf(row) }))),
    faults: rowsOf(faults, 6).map(spansOf),
    violations,
    notes
  }
}

export function spansOf<T>(spans: readonly Spanned<T>[]): Spans<T> {
  const reach: number[] = []
  let latest = Number.NEGATIVE_INFINITY
  for (const { to } of spans) {
    latest = Math.max(latest, to)
    reach.push(latest)
  }
  return { spans, reach }
}

/** The spans that overlap [from, to]. */
export function spansWithin<T>({ spans, reach }: Spans<T>, from: number, to: number): Spanned<T>[] {
  const found: Spanned<T>[] = []
  for (let index = partitionPoint(reach.length, at => reach[at]! < from); index < spans.length; index++) {
    const span = spans[index]!
    if (span.from > to) break
    if (span.to >= from) found.push(span)
  }
  return found
}

/** The row of each span: the first free one, or the one that becomes free first if there are too many. */
export function rowsOf<T>(spans: readonly Spanned<T>[], rowsMax: number): Spanned<T>[][] {
  const rows: Spanned<T>[][] = []
  const freeAt: number[] = []
  for (const span of spans) {
    let row = freeAt.findIndex(at => at <= span.from)
    if (row < 0) row = rows.length < rowsMax ? rows.length : freeAt.indexOf(Math.min(...freeAt))
    ;(rows[row] ??= []).push(span)
    freeAt[row] = Math.max(freeAt[row] ?? 0, span.to)
  }
  return rows
}

export function nodeLinesOf(recording: Recording): NodeLine[] {
  const { nodes, before, events, until } = recording
  const lines = new Map<string, NodeLine>()
  const missing = recording.leftOut.find(({ what }) => what === 'messages and indexes')
  for (const name of nodes)
    lines.set(name, { name, roleSpans: [], stalls: [], commits: [], applies: [], startsAndStops: [] })
  for (const { node, role, term, leader, lastChange, commit, applied } of before) {
    const line = lines.get(node)!
    // Without process events, a node counts as running from the beginning.
    const alive =
      lastChange === null ? !isFirstStarted(events, node) : lastChange !== 'crashed' && lastChange !== 'failed'
    line.roleSpans.push({ from: 0, to: until, alive, role, term, leader, event: -1 })
    if (missing === undefined) continue
    line.commits.push({ at: 0, index: -1, event: -1 }, { at: missing.edge, index: commit, event: -1 })
    line.applies.push({ at: 0, index: -1, event: -1 }, { at: missing.edge, index: applied, event: -1 })
  }
  for (let index = 0; index < events.length; index++) followNode(lines, events[index]!, index, until)
  return [...lines.values()]
}

function isFirstStarted(events: readonly TraceEvent[], node: string): boolean {
  const first = events.find(event => event.kind === 'process' && event.node === node)
  return first?.kind === 'process' && first.change === 'started'
}

function followNode(lines: ReadonlyMap<string, NodeLine>, event: TraceEvent, index: number, until: number): void {
  if (event.kind !== 'role' && event.kind !== 'process' && event.kind !== 'commit' && event.kind !== 'applied') return
  const line = lines.get(event.node)!
  const { at } = event
  const last = line.roleSpans.at(-1)!
  const begin = (state: Pick<RoleSpan, 'alive' | 'role' | 'term' | 'leader'>): void => {
    last.to = at
    line.roleSpans.push({ from: at, to: until, event: index, ...state })
  }
  if (event.kind === 'role') begin({ alive: true, role: event.role, term: event.term, leader: event.leader })
  else if (event.kind !== 'process') {
    const changes = event.kind === 'commit' ? line.commits : line.applies
    changes.push({ at, index: event.index, event: index })
  } else {
    const stall = line.stalls.at(-1)
    if (stall !== undefined && stall.to > at) stall.to = at
    if (event.change === 'stalled' || event.change === 'paused') {
      line.stalls.push({ from: at, to: Math.min(event.until ?? until, until), event: index })
    } else {
      const begins = event.change === 'started'
      line.startsAndStops.push({ at, begins, event: index })
      begin({ alive: begins, role: null, term: last.term, leader: null })
      if (begins) line.commits.push({ at, index: 0, event: index })
      if (begins) line.applies.push({ at, index: 0, event: index })
    }
  }
}

/** The state of a node at a time. */
export function nodeAt(
  line: NodeLine,
  at: number
): { roleSpan: RoleSpan; commit: number; applied: number; isStalled: boolean } {
  const { roleSpans, commits, applies, stalls } = line
  const last = <T>(list: readonly T[], timeOf: (item: T) => number): T | undefined =>
    list[partitionPoint(list.length, index => timeOf(list[index]!) < at + 1e-9) - 1]
  const stall = last(stalls, item => item.from)
  return {
    roleSpan: last(roleSpans, item => item.from) ?? roleSpans[0]!,
    commit: last(commits, item => item.at)?.index ?? 0,
    applied: last(applies, item => item.at)?.index ?? 0,
    isStalled: stall !== undefined && stall.to > at
  }
}
