// The layout of the canvas: time runs to the right, with faults at the top, nodes in the middle and
// clients at the bottom.
import type { MessageKind, TracedCall, TracedFault, TracedMessage } from '../events.ts'
import type { NodeLine, Spanned, Spans, TraceModel } from './model.ts'
import type { TimeRange } from './scale.ts'

/** The kinds of events that are shown. */
export interface Filters {
  readonly kinds: Record<MessageKind, boolean>
  readonly nodes: Record<string, boolean>
  indexes: boolean
  calls: boolean
  faults: boolean
}

interface Layout {
  readonly width: number
  readonly height: number
  readonly rows: readonly { readonly spans: Spans<TracedFault>; readonly y: number }[]
  readonly nodes: readonly { readonly line: NodeLine; readonly y: number }[]
  /** The height of the line of each visible node. */
  readonly yOf: ReadonlyMap<string, number>
  /** The upper end of the node area. */
  readonly top: number
  readonly bottom: number
  readonly calls: readonly { readonly process: number; readonly spans: Spans<TracedCall>; readonly y: number }[]
}

/** Everything that painting depends on. */
export interface Scene {
  readonly model: TraceModel
  readonly filters: Filters
  readonly layout: Layout
  readonly view: TimeRange
  readonly colours: Record<string, string>
  /** Indexes of the events that match the search; null without a search. */
  readonly matches: ReadonlySet<number> | null
}

/** Width of the left column with the names of the swimlanes, in pixels. */
export const gutter = 138
export const margin = 14
export const axisHeight = 26
export const faultHeight = 17
export const callHeight = 15
const nodeSpaceMin = 64
const nodeSpaceMax = 210

export function layoutOf(model: TraceModel, filters: Filters, width: number, heightLeast: number): Layout {
  const lines = model.nodes.filter(line => filters.nodes[line.name] === true)
  const faults = filters.faults ? model.faults : []
  const calls = filters.calls ? model.calls : []
  const top = axisHeight + faults.length * faultHeight + 6
  const below = calls.length * callHeight + 22
  const space = (heightLeast - top - below) / Math.max(1, lines.length)
  const nodeSpace = Math.min(nodeSpaceMax, Math.max(nodeSpaceMin, space))
  const nodes = lines.map((line, at) => ({ line, y: Math.round(top + (at + 0.55) * nodeSpace) }))
  const bottom = top + nodeSpace * lines.length
  return {
    width,
    height: Math.max(heightLeast, bottom + below),
    rows: faults.map((spans, at) => ({ spans, y: axisHeight + at * faultHeight })),
    nodes,
    yOf: new Map(nodes.map(({ line, y }) => [line.name, y])),
    top,
    bottom,
    calls: calls.map(({ process, spans }, at) => ({ process, spans, y: bottom + 10 + at * callHeight }))
  }
}

export function xOf({ view, layout }: Scene, at: number): number {
  return gutter + ((at - view.from) / (view.to - view.from)) * (layout.width - gutter - margin)
}

export function timeOf({ view, layout }: Scene, x: number): number {
  return view.from + ((x - gutter) / (layout.width - gutter - margin)) * (view.to - view.from)
}

export interface Segment {
  readonly x1: number
  readonly y1: number
  readonly x2: number
  readonly y2: number
}

/**
 * The arrow of a message; null if it is hidden. A message that did not arrive has a short arrow towards its receiver.
 */
export function segmentOf(scene: Scene, { from, to, of }: Spanned<TracedMessage>): Segment | null {
  const { filters, layout } = scene
  if (!filters.kinds[of.what]) return null
  const source = layout.yOf.get(of.from)
  const target = layout.yOf.get(of.to)
  if (source === undefined || target === undefined) return null
  const down = target > source ? 1 : -1
  const x1 = xOf(scene, from)
  const x2 = xOf(scene, to)
  const y1 = source + 5 * down
  const y2 = target - 5 * down
  if (of.fate === 'delivered') return { x1, y1, x2, y2 }
  if (of.fate === 'dropped' && to > from) return { x1, y1, x2, y2: y2 - 9 * down }
  // Short arrows of one broadcast differ in length, so that their crosses do not overlap.
  const swimlanes = Math.abs(target - source) / Math.abs(layout.nodes[1]!.y - layout.nodes[0]!.y)
  return { x1, y1, x2: x1 + 3 + 2 * swimlanes, y2: y1 + (10 + 6 * swimlanes) * down }
}

/** Distance of a point from a segment. */
export function distanceTo({ x1, y1, x2, y2 }: Segment, x: number, y: number): number {
  const length = (x2 - x1) ** 2 + (y2 - y1) ** 2
  const share = length === 0 ? 0 : Math.min(1, Math.max(0, ((x - x1) * (x2 - x1) + (y - y1) * (y2 - y1)) / length))
  return Math.hypot(x - (x1 + share * (x2 - x1)), y - (y1 + share * (y2 - y1)))
}

/** The group of a fault, for its colour. */
export function faultFamily(what: string): 'process' | 'clock' | 'disk' | 'network' {
  if (['crash', 'crash-all', 'pause', 'stall', 'slow'].includes(what)) return 'process'
  if (what === 'clock') return 'clock'
  return /disk|writes|torn|rot|io-/.test(what) ? 'disk' : 'network'
}

/** The text of a message without sender, receiver and term, which its position on the canvas shows. */
export function shortText(text: string): string {
  return text.replace(/^\S+ -> \S+ (@\d+ )?/, '')
}
