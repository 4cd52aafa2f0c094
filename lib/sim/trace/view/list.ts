// The event list at the side. Only the visible rows are in the document.

import { partitionPoint } from '../../../base/structures/binary-search.ts'
import type { TraceEvent } from '../events.ts'
import type { BrowserWindow, PageElement } from './dom-types.ts'
import { type Moment, timeText } from './event-list.ts'
import type { Filters } from './layout.ts'
import { type TraceModel } from './model.ts'
import type { TimeRange } from './scale.ts'

const rowHeight = 21

/** Whether the filters show an event. */
function isShown(event: TraceEvent, filters: Filters): boolean {
  switch (event.kind) {
    case 'message':
      return filters.kinds[event.what] && filters.nodes[event.from] === true && filters.nodes[event.to] === true
    case 'commit':
    case 'applied':
      return filters.indexes && filters.nodes[event.node] === true
    case 'call':
      return filters.calls
    case 'fault':
      return filters.faults
    case 'role':
    case 'process':
      return filters.nodes[event.node] === true
    default:
      return true
  }
}

/** The moments that contain all words of the search, ignoring case; all without a search. */
export function momentsMatching(model: TraceModel, filters: Filters, search: string): Moment[] {
  const words = search
    .toLowerCase()
    .split(/\s+/)
    .filter(word => word !== '')
  return model.moments.filter(moment => {
    if (!isShown(model.recording.events[moment.event]!, filters)) return false
    if (words.length === 0) return true
    const whole = `${timeText(moment.at)} ${moment.swimlane} ${moment.verb} ${moment.text}`.toLowerCase()
    return words.every(word => whole.includes(word))
  })
}

/** The class of a row, for its colour. */
function classOf(event: TraceEvent): string {
  if (event.kind === 'message') return event.fate === 'dropped' ? 'drop' : event.what
  if (event.kind === 'role') return event.role
  if (event.kind === 'call') return event.outcome ?? 'quiet'
  if (event.kind === 'process') return event.change === 'started' ? 'ok' : 'drop'
  return event.kind === 'violation' ? 'violation' : event.kind === 'fault' ? 'fault' : 'quiet'
}

/** The scrolling list of events on the trace page. */
export class MomentList {
  readonly #page: BrowserWindow
  readonly #model: TraceModel
  readonly #box: PageElement
  readonly #space: PageElement
  readonly #rows: PageElement
  moments: readonly Moment[] = []

  /** `box` scrolls, `space` has the height of all rows, `rows` contains the visible ones. */
  constructor(page: BrowserWindow, model: TraceModel, box: PageElement, space: PageElement, rows: PageElement) {
    this.#page = page
    this.#model = model
    this.#box = box
    this.#space = space
    this.#rows = rows
  }

  show(moments: readonly Moment[]): void {
    this.moments = moments
    this.#space.style.setProperty('height', `${moments.length * rowHeight}px`)
  }

  /** The moment in the row at this height of the window; undefined below the last. */
  momentAt(clientY: number): Moment | undefined {
    const { top } = this.#box.getBoundingClientRect()
    return this.moments[Math.floor((clientY - top + this.#box.scrollTop) / rowHeight)]
  }

  /** The row of an event, of its beginning if both are shown; -1 if it is hidden. */
  rowOf(event: number): number {
    return this.moments.findIndex(moment => moment.event === event)
  }

  firstRowAt(at: number): number {
    return partitionPoint(this.moments.length, row => this.moments[row]!.at < at)
  }

  /** Scrolls to this row, with some rows before it. */
  reveal(row: number): void {
    const above = row * rowHeight - this.#box.scrollTop
    if (above >= rowHeight && above <= this.#box.clientHeight - 2 * rowHeight) return
    this.#box.scrollTop = Math.max(0, row * rowHeight - this.#box.clientHeight / 3)
  }

  scrollTo(row: number): void {
    this.#box.scrollTop = row * rowHeight
  }

  paint(view: TimeRange, pinned: number, hovered: number): void {
    const first = Math.max(0, Math.floor(this.#box.scrollTop / rowHeight) - 4)
    const count = Math.ceil(this.#box.clientHeight / rowHeight) + 8
    const rows = this.moments.slice(first, first + count).map(moment => this.#row(moment, view, pinned, hovered))
    this.#rows.replaceChildren(...rows)
    this.#rows.style.setProperty('transform', `translateY(${first * rowHeight}px)`)
  }

  #row(moment: Moment, view: TimeRange, pinned: number, hovered: number): PageElement {
    const event = this.#model.recording.events[moment.event]!
    const row = this.#page.document.createElement('div')
    const inView = moment.at >= view.from && moment.at <= view.to ? ' in-view' : ''
    const isPinned = moment.event === pinned ? ' pinned' : ''
    const isHovered = moment.event === hovered ? ' hovered' : ''
    row.className = `row ${classOf(event)}${inView}${isPinned}${isHovered}`
    row.title = moment.text
    row.append(
      this.#cell('time', timeText(moment.at)),
      this.#cell('swimlane', moment.swimlane),
      this.#cell('verb', moment.verb),
      this.#cell('what', moment.text)
    )
    return row
  }

  #cell(name: string, text: string): PageElement {
    const cell = this.#page.document.createElement('span')
    cell.className = name
    cell.textContent = text
    return cell
  }
}
