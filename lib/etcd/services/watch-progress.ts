// Answers to progress requests: a revision up to which all watches of a call have sent their events.
import type { NodeView } from '../node-view.ts'
import type { Event } from '../wire/messages.ts'

/** After this time without an answer to a progress request, events beyond what the stream has sent wait for it. */
const progressWaitMs = 1_000

export interface ProgressingWatch {
  readonly id: number
  readonly request: { readonly startRevision: number }
  /** Everything up to this revision has been sent; -1 while that is not known. */
  level: number
}

/** Tracks how far the watches of one call have got. */
export class WatchProgress {
  readonly #node: NodeView
  readonly #open: ReadonlyMap<number, ProgressingWatch>
  readonly #respond: (revision: number) => void
  /** The revision that all watches have to reach before a requested progress response is sent; null for none. */
  #wanted: number | null = null
  #wantedAt = 0
  /** The last watch with the lowest level, and that level; null if it has to be found. */
  #slowest: ProgressingWatch | null = null
  #slowestLevel = 0
  /** The highest revision in a response: progress never goes back behind it. */
  #sent = 0

  /**
   * @param open - The watches by their ids.
   * @param respond - Sends a progress response.
   */
  constructor(node: NodeView, open: ReadonlyMap<number, ProgressingWatch>, respond: (revision: number) => void) {
    this.#node = node
    this.#open = open
    this.#respond = respond
  }

  /** The current one of this node, or a later one that has been sent. */
  get revision(): number {
    return Math.max(this.#sent, this.#node.status().revision)
  }

  /** Call it for each response. */
  responded(revision: number): void {
    this.#sent = Math.max(this.#sent, revision)
  }

  /** Call it when a watch has begun. */
  added(): void {
    this.#slowest = null
  }

  /** Answers once all watches have sent everything up to the current revision. */
  request(): void {
    // A request that comes before the answer does not put it off. Watches that begin later have to begin first.
    if (this.#wanted === null) {
      this.#wantedAt = this.#node.env.now()
      this.#wanted = this.revision
      for (const { request } of this.#open.values()) this.#wanted = Math.max(this.#wanted, request.startRevision)
    }
    this.answer()
  }

  reach(watch: ProgressingWatch, revision: number): void {
    watch.level = Math.max(watch.level, revision)
    this.answer()
  }

  /** Answers a request if that is possible now. Call it when a watch has ended. */
  answer(): void {
    if (this.#wanted === null) return
    const level = this.#level
    if (level < Math.max(this.#wanted, this.#sent)) return
    const revision = level === Number.POSITIVE_INFINITY ? this.revision : level
    this.#wanted = null
    this.#respond(revision)
  }

  /**
   * Returns the events that may be sent now. While several watches get events constantly, each is behind some other, so
   * no revision is valid for a progress response. Once that response is overdue, later events wait until all watches
   * have caught up with what was sent.
   */
  sendable(events: Partial<Event>[]): Partial<Event>[] {
    const isLate = this.#wanted !== null && this.#node.env.now() - this.#wantedAt >= progressWaitMs
    if (!isLate || this.#level < this.#wanted!) return events
    const end = events.findIndex(event => revisionOf(event) > this.#sent)
    return end === -1 ? events : events.slice(0, end)
  }

  /** All watches have sent everything up to this revision. */
  get #level(): number {
    const slowest = this.#slowest
    // Until the slowest watch has advanced, there is no need to check the others, of which there may be thousands.
    if (slowest !== null && slowest.level === this.#slowestLevel && this.#open.get(slowest.id) === slowest)
      return slowest.level
    this.#slowest = null
    this.#slowestLevel = Number.POSITIVE_INFINITY
    // The last one: changes arrive in the order of the watches.
    for (const watch of this.#open.values()) {
      if (watch.level > this.#slowestLevel) continue
      this.#slowest = watch
      this.#slowestLevel = watch.level
    }
    return this.#slowestLevel
  }
}

export function revisionOf({ kv }: Partial<Event>): number {
  return kv!.modRevision!
}
