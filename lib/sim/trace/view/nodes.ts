// Paints the lines of the nodes: roles, terms, restarts, stalls and commit indexes.

import { partitionPoint } from '../../../base/structures/binary-search.ts'
import type { CanvasContext } from './dom-types.ts'
import { gutter, margin, type Scene, xOf } from './layout.ts'
import { type IndexChange, type NodeLine, type RoleSpan } from './model.ts'

export function paintNodes(pen: CanvasContext, scene: Scene): void {
  for (const { line, y } of scene.layout.nodes) {
    for (const span of line.roleSpans) paintRoleSpan(pen, scene, span, y)
    for (const { from, to } of line.stalls) paintStall(pen, scene, from, to, y)
    for (const { at, begins } of line.startsAndStops) paintStartOrStop(pen, scene, at, begins, y)
    if (scene.filters.indexes) paintIndexChanges(pen, scene, line, y)
    paintLabels(pen, scene, line, y)
  }
}

/** The line of a leader is thicker than that of a follower, for people who cannot distinguish the colours. */
function thicknessOf(role: RoleSpan['role']): number {
  return role === 'leader' ? 9 : role === 'candidate' ? 7 : role === 'pre-candidate' ? 5 : role === 'learner' ? 2 : 3
}

function paintRoleSpan(pen: CanvasContext, scene: Scene, span: RoleSpan, y: number): void {
  const x = Math.max(gutter, xOf(scene, span.from))
  const end = Math.min(scene.layout.width - margin, xOf(scene, span.to))
  if (end < x) return
  if (!span.alive) {
    pen.strokeStyle = scene.colours['quiet']
    pen.lineWidth = 1
    pen.setLineDash([2, 5])
    pen.beginPath()
    pen.moveTo(x, y)
    pen.lineTo(end, y)
    pen.stroke()
    pen.setLineDash([])
    return
  }
  const thick = thicknessOf(span.role)
  pen.fillStyle = scene.colours[span.role ?? 'follower']
  pen.fillRect(x, y - thick / 2, Math.max(end - x, 0.6), thick)
}

/** A stalled process has a broken line. */
function paintStall(pen: CanvasContext, scene: Scene, from: number, to: number, y: number): void {
  const x = Math.max(gutter, xOf(scene, from))
  const end = Math.min(scene.layout.width - margin, xOf(scene, to))
  if (end < x) return
  pen.fillStyle = scene.colours['card']
  pen.fillRect(x, y - 6, Math.max(end - x, 1), 12)
  pen.strokeStyle = scene.colours['process']
  pen.lineWidth = 1
  pen.strokeRect(x, y - 4, Math.max(end - x, 1), 8)
  pen.save()
  pen.beginPath()
  pen.rect(x, y - 4, end - x, 8)
  pen.clip()
  pen.beginPath()
  for (let stripe = x - 8; stripe < end; stripe += 6) {
    pen.moveTo(stripe, y + 4)
    pen.lineTo(stripe + 8, y - 4)
  }
  pen.stroke()
  pen.restore()
}

function paintStartOrStop(pen: CanvasContext, scene: Scene, at: number, begins: boolean, y: number): void {
  const x = xOf(scene, at)
  if (x < gutter - 1 || x > scene.layout.width) return
  pen.lineWidth = 2
  pen.beginPath()
  if (begins) {
    pen.strokeStyle = scene.colours['ok']
    pen.fillStyle = scene.colours['card']
    pen.arc(x, y, 4, 0, 2 * Math.PI)
    pen.fill()
  } else {
    pen.strokeStyle = scene.colours['drop']
    pen.moveTo(x - 6, y - 6)
    pen.lineTo(x + 6, y + 6)
    pen.moveTo(x - 6, y + 6)
    pen.lineTo(x + 6, y - 6)
  }
  pen.stroke()
}

/** Paints ticks where the commit index rises and dots where the state machine follows, at most one for each pixel. */
function paintIndexChanges(pen: CanvasContext, scene: Scene, line: NodeLine, y: number): void {
  pen.strokeStyle = scene.colours['commit']
  pen.fillStyle = scene.colours['commit']
  pen.font = '10px ui-monospace, monospace'
  pen.textAlign = 'left'
  pen.textBaseline = 'top'
  pen.lineWidth = 1.5
  const commits = indexChangesWithin(line.commits, scene).filter(({ index, event }) => index > 0 && event >= 0)
  let before = -1
  pen.beginPath()
  for (let position = 0; position < commits.length; position++) {
    const { at, index } = commits[position]!
    const x = xOf(scene, at)
    if (x - before < 1) continue
    before = x
    pen.moveTo(x, y + 2)
    pen.lineTo(x, y + 11)
    const text = String(index)
    const next = commits[position + 1]
    const room = next === undefined ? scene.layout.width - margin - x : xOf(scene, next.at) - x
    if (room > 5 + text.length * 6.2) pen.fillText(text, x + 2, y + 5)
  }
  pen.stroke()
  before = -1
  for (const { at, index, event } of indexChangesWithin(line.applies, scene)) {
    const x = xOf(scene, at)
    if (index <= 0 || event < 0 || x - before < 3) continue
    before = x
    pen.fillRect(x - 1.5, y + 11, 3, 3)
  }
}

export function indexChangesWithin(changes: readonly IndexChange[], { view }: Scene): readonly IndexChange[] {
  const first = partitionPoint(changes.length, at => changes[at]!.at < view.from)
  const last = partitionPoint(changes.length, at => changes[at]!.at < view.to + 1e-9)
  return changes.slice(first, last)
}

interface Label {
  readonly x: number
  readonly text: string
  readonly role: RoleSpan['role']
}

/** Paints role changes as labels. If there is not enough room, leaders come first, then candidates. */
function paintLabels(pen: CanvasContext, scene: Scene, line: NodeLine, y: number): void {
  const labels: Label[] = []
  let before: RoleSpan | null = null
  for (const span of line.roleSpans) {
    const { alive, role, term } = span
    const isNew = before === null || before.role !== role || before.term !== term
    before = span
    const x = Math.max(gutter, xOf(scene, span.from))
    if (!alive || role === null || !isNew || span.to < scene.view.from || span.from > scene.view.to) continue
    labels.push({ x, text: role === 'follower' ? `t${term}` : `${role} t${term}`, role })
  }
  labels.sort((a, b) => thicknessOf(b.role) - thicknessOf(a.role) || a.x - b.x)
  pen.font = '11px system-ui, sans-serif'
  pen.textAlign = 'left'
  pen.textBaseline = 'bottom'
  const taken: { readonly from: number; readonly to: number }[] = []
  for (const { x, text, role } of labels) {
    const to = x + pen.measureText(text).width + 6
    if (to > scene.layout.width || taken.some(other => x < other.to && to > other.from)) continue
    taken.push({ from: x, to })
    pen.globalAlpha = 0.85
    pen.fillStyle = scene.colours['card']
    pen.fillRect(x, y - 19, to - x - 2, 13)
    pen.globalAlpha = 1
    pen.fillStyle = scene.colours[role === 'follower' || role === null ? 'quiet' : role]
    pen.fillText(text, x + 2, y - 6)
  }
}
