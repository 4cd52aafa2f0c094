// Paints the overview of the whole run: message density, leaders, faults, and the range that the diagram shows.
import type { CanvasContext } from './dom-types.ts'
import { gutter, margin, type Scene } from './layout.ts'
import type { TimeRange } from './scale.ts'

export const mapHeight = 46

function mapX(whole: TimeRange, width: number, at: number): number {
  return gutter + ((at - whole.from) / (whole.to - whole.from)) * (width - gutter - margin)
}

export function mapTime(whole: TimeRange, width: number, x: number): number {
  return whole.from + ((x - gutter) / (width - gutter - margin)) * (whole.to - whole.from)
}

export function paintMap(pen: CanvasContext, scene: Scene, whole: TimeRange): void {
  const { layout, colours, view, model } = scene
  const { width } = layout
  pen.clearRect(0, 0, width, mapHeight)
  paintDensity(pen, scene, whole)
  for (const { line } of layout.nodes) {
    for (const { from, to, alive, role } of line.roleSpans) {
      if (!alive || role === null || role === 'follower' || role === 'learner') continue
      const x = mapX(whole, width, from)
      pen.fillStyle = colours[role]
      pen.fillRect(x, role === 'leader' ? mapHeight - 6 : mapHeight - 10, Math.max(1, mapX(whole, width, to) - x), 4)
    }
    pen.fillStyle = colours['drop']
    for (const { at, begins } of line.startsAndStops)
      if (!begins) pen.fillRect(mapX(whole, width, at) - 1, mapHeight - 16, 2, 6)
  }
  pen.fillStyle = colours['drop']
  for (const { at } of model.violations) pen.fillRect(mapX(whole, width, at) - 1, 0, 3, mapHeight)
  const from = mapX(whole, width, view.from)
  const to = mapX(whole, width, view.to)
  pen.fillStyle = colours['ground']
  pen.globalAlpha = 0.6
  pen.fillRect(gutter, 0, from - gutter, mapHeight)
  pen.fillRect(to, 0, width - margin - to, mapHeight)
  pen.globalAlpha = 1
  pen.strokeStyle = colours['ink']
  pen.lineWidth = 1.5
  pen.strokeRect(from, 1, Math.max(3, to - from), mapHeight - 2)
  pen.font = '11px system-ui, sans-serif'
  pen.textAlign = 'left'
  pen.textBaseline = 'middle'
  pen.fillStyle = colours['quiet']
  pen.fillText('the whole run', 10, mapHeight / 2)
}

/** Paints the number of messages for each two pixels of time, with the lost ones on top. */
function paintDensity(pen: CanvasContext, scene: Scene, whole: TimeRange): void {
  const { model, filters, layout, colours } = scene
  const sent = new Map<number, { all: number; lost: number }>()
  let most = 1
  for (const { from, of } of model.messages.spans) {
    if (!filters.kinds[of.what]) continue
    const column = Math.floor(mapX(whole, layout.width, from) / 2)
    const counts = sent.get(column) ?? { all: 0, lost: 0 }
    counts.all++
    if (of.fate === 'dropped') counts.lost++
    most = Math.max(most, counts.all)
    sent.set(column, counts)
  }
  // Bars grow with the square root, so that a burst does not hide everything else.
  const heightOf = (count: number): number => Math.sqrt(count / most) * (mapHeight - 18)
  for (const [column, { all, lost }] of sent) {
    pen.fillStyle = colours['append']
    pen.fillRect(column * 2, mapHeight - 12 - heightOf(all), 2, heightOf(all))
    pen.fillStyle = colours['drop']
    if (lost > 0) pen.fillRect(column * 2, mapHeight - 12 - heightOf(lost), 2, heightOf(lost))
  }
}
