// Finds the event under the pointer, and describes it.
import type { TraceEvent } from '../events.ts'
import { arrowsWithin } from './arrows.ts'
import { faultText, indexText, roleText, timeText } from './event-list.ts'
import { callHeight, distanceTo, faultHeight, gutter, type Scene, timeOf, xOf } from './layout.ts'
import { nodeAt, spansWithin, type TraceModel } from './model.ts'
import { indexChangesWithin } from './nodes.ts'

/**
 * The index of the event at this point of the canvas; -1 if there is none.
 * Small events take precedence over large ones.
 */
export function eventAt(scene: Scene, x: number, y: number): number {
  if (x < gutter) return -1
  const { layout, model, filters } = scene
  const near = layout.nodes.find(node => Math.abs(node.y - y) < 15)
  if (near !== undefined) {
    const change = near.line.startsAndStops.find(
      ({ at }) => Math.abs(xOf(scene, at) - x) < 7 && Math.abs(near.y - y) < 8
    )
    if (change !== undefined) return change.event
    const note = model.notes.find(({ at, node }) => node === near.line.name && Math.abs(xOf(scene, at) - x) < 6)
    if (note !== undefined && y < near.y) return note.event
    if (filters.indexes && y > near.y + 3) {
      const changes = [...indexChangesWithin(near.line.commits, scene), ...indexChangesWithin(near.line.applies, scene)]
      const indexChange = changes.find(
        ({ at, index, event }) => index > 0 && event >= 0 && Math.abs(xOf(scene, at) - x) < 4
      )
      if (indexChange !== undefined) return indexChange.event
    }
  }
  const arrow = arrowAt(scene, x, y)
  if (arrow >= 0) return arrow
  const violation = model.violations.find(({ at }) => Math.abs(xOf(scene, at) - x) < 5)
  if (violation !== undefined) return violation.event
  const time = timeOf(scene, x)
  if (near !== undefined && Math.abs(near.y - y) < 8) {
    const stall = near.line.stalls.find(({ from, to }) => from <= time && time <= to)
    return stall?.event ?? nodeAt(near.line, time).roleSpan.event
  }
  return boxAt(scene, x, y)
}

function arrowAt(scene: Scene, x: number, y: number): number {
  let best = 6
  let found = -1
  for (const { segment, span } of arrowsWithin(scene)) {
    const distance = distanceTo(segment, x, y)
    if (distance >= best) continue
    best = distance
    found = span.event
  }
  return found
}

function boxAt(scene: Scene, x: number, y: number): number {
  const { layout, model } = scene
  // Two pixels wide, so that short events can be hit.
  const from = timeOf(scene, x - 2)
  const to = timeOf(scene, x + 2)
  const call = layout.calls.find(swimlane => y >= swimlane.y && y < swimlane.y + callHeight)
  if (call !== undefined) return spansWithin(call.spans, from, to)[0]?.event ?? -1
  const row = layout.rows.find(each => y >= each.y && y < each.y + faultHeight)
  if (row !== undefined) return spansWithin(row.spans, from, to)[0]?.event ?? -1
  return model.notes.find(({ at, node }) => node === null && at >= from && at <= to)?.event ?? -1
}

/** The title of an event and its named details. */
export interface Detail {
  readonly head: string
  readonly rows: readonly (readonly [name: string, value: string])[]
}

export function detailOf(model: TraceModel, event: TraceEvent): Detail {
  const at = ['at', `${timeText(event.at)} ms`] as const
  switch (event.kind) {
    case 'message': {
      const { text, until, fate, why, from, to, copy, what } = event
      const took = until === null ? '' : ` after ${timeText(until - event.at)} ms`
      const arrived = fate === 'delivered' ? `delivered${took}` : 'not seen to arrive'
      const end = fate === 'dropped' ? `dropped (${why})${took}` : arrived
      const rows = [
        ['sent', `${timeText(event.at)} ms`],
        ['fate', copy ? `${end}; a copy made by the network` : end],
        ['kind', what],
        [`${from} at sending`, stateText(model, from, event.at)],
        [`${to} at ${until === null ? 'sending' : 'the end'}`, stateText(model, to, until ?? event.at)]
      ] as const
      return { head: text, rows }
    }
    case 'call': {
      const { process, text, node, outcome, answer, until } = event
      const end = until === null ? 'open at the end' : `${outcome} after ${timeText(until - event.at)} ms`
      const rows = [at, ['outcome', end], ['result', answer], ['node', node ?? 'any']] as const
      return { head: `client ${process}: ${text}`, rows: rows.filter(([, value]) => value !== '') }
    }
    case 'fault': {
      const until = event.until === null ? 'the end of the run' : `${timeText(event.until)} ms`
      return {
        head: faultText(event),
        rows: [at, ['until', until], ['affects', event.nodes.join(', ') || 'all nodes']]
      }
    }
    case 'role':
      return { head: `${event.node} becomes ${roleText(event.role, event.term, event.leader)}`, rows: [at] }
    case 'commit':
    case 'applied': {
      const verb = event.kind === 'commit' ? 'commits' : 'has applied'
      return {
        head: `${event.node} ${verb} up to ${event.index}`,
        rows: [at, ['state', stateText(model, event.node, event.at)]]
      }
    }
    case 'process': {
      const until = event.until === null ? [] : [['until', `${timeText(event.until)} ms`] as const]
      return { head: `${event.node} ${event.change} ${event.text}`.trim(), rows: [at, ...until] }
    }
    case 'violation':
      return { head: `${event.invariant}: ${event.text}`, rows: [at] }
    default:
      return { head: event.text, rows: event.node === null ? [at] : [at, ['node', event.node]] }
  }
}

/** The state of a node at a time, in one line. */
function stateText(model: TraceModel, name: string, at: number): string {
  const line = model.nodes.find(node => node.name === name)
  if (line === undefined) return 'unknown'
  const { roleSpan, commit, applied, isStalled } = nodeAt(line, at)
  if (!roleSpan.alive) return 'down'
  const role = roleText(roleSpan.role, roleSpan.term, roleSpan.leader)
  return `${role}, commit ${indexText(commit)}, applied ${indexText(applied)}${isStalled ? ', stalled' : ''}`
}
