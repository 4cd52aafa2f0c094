// Decides how long a write may wait in its client for an obstacle, such as the build of a unique index.
//
// Writes keep their order, so a held write blocks all later ones. It gives up as soon as its obstacle is expected to
// outlast its own time, or half of the time of a write that waits only because of the order. That write keeps the other
// half for its round trip and its retries.
import type { Cancel, Env } from '../../base/env.ts'
import type { ClientContext } from '../connection/requests.ts'
import type { WriteObstacle } from '../values/encoding.ts'
import type { PendingWrite, WriteTerms } from './write-batch.ts'

const reviewEveryMs = 25

/** Writes that have no serials yet. */
interface Queued {
  readonly terms: WriteTerms
  readonly calls: readonly PendingWrite[]
}

/** The writes of one queue that wait for the hooks of their namespaces. */
export class HeldWrites {
  readonly #env: Env
  readonly #queued: Iterable<Queued>
  readonly #onReleased: () => void
  readonly #obstacles = new WeakMap<PendingWrite, Set<WriteObstacle>>()
  readonly #releasedAt = new WeakMap<PendingWrite, number>()
  /** Null while no write waits for an obstacle. */
  #nextReview: { readonly at: number; readonly cancel: Cancel } | null = null

  /** @param queued - Yields the current content of the queue, in call order. */
  constructor(context: ClientContext, queued: Iterable<Queued>) {
    this.#env = context.env
    this.#queued = queued
    this.#onReleased = () => context.scheduleTurn()
  }

  /** Call it for each write that has joined the queue. */
  add(write: PendingWrite, terms: WriteTerms): void {
    const waits = write.namespace?.hooks?.flatMap(
      hook => hook.beforeWrite(write, obstacle => this.#waitFor(obstacle, write, terms)) ?? []
    )
    if (waits?.length) void this.#hold(write, waits)
    else if (this.#nextReview !== null) this.#reviewBy(this.#dueAt(write, terms))
  }

  async #hold(write: PendingWrite, waits: readonly Promise<unknown>[]): Promise<void> {
    write.isHeld = true
    try {
      await Promise.all(waits)
      write.isHeld = false
      this.#releasedAt.set(write, this.#env.now())
      this.#onReleased()
    } catch (error) {
      giveUp(write, error)
    }
  }

  async #waitFor(obstacle: WriteObstacle, write: PendingWrite, terms: WriteTerms): Promise<void> {
    if (obstacle.endsAt > lateAt(terms)) throw obstacle.createError()
    const obstacles = this.#obstacles.get(write) ?? new Set()
    this.#obstacles.set(write, obstacles.add(obstacle))
    if (this.#nextReview === null) this.#reviewBy(this.#env.now())
    await obstacle.ended(write)
    obstacles.delete(obstacle)
  }

  #review(): void {
    this.#nextReview = null
    const now = this.#env.now()
    let laterDueAt = Infinity
    for (const { terms, calls } of [...this.#queued].toReversed()) {
      for (const write of calls.toReversed()) {
        if (!write.isHeld) laterDueAt = Math.min(laterDueAt, this.#dueAt(write, terms))
        for (const obstacle of this.#obstacles.get(write) ?? []) {
          const mayWait = now < laterDueAt && obstacle.endsAt <= Math.min(laterDueAt, lateAt(terms))
          if (mayWait) this.#reviewBy(Math.min(laterDueAt, now + reviewEveryMs))
          else giveUp(write, obstacle.createError())
        }
      }
    }
  }

  #reviewBy(at: number): void {
    if (this.#nextReview !== null && this.#nextReview.at <= at) return
    this.#nextReview?.cancel()
    this.#nextReview = { at, cancel: this.#env.after(Math.max(1, at - this.#env.now()), () => this.#review()) }
  }

  /** When a write that is not held must no longer be blocked. */
  #dueAt(write: PendingWrite, terms: WriteTerms): number {
    return ((this.#releasedAt.get(write) ?? terms.calledAt) + lateAt(terms)) / 2
  }
}

function lateAt({ calledAt, deadline, notAfterMs }: WriteTerms): number {
  return notAfterMs === 0 ? deadline : Math.min(deadline, calledAt + notAfterMs)
}

function giveUp(write: PendingWrite, error: unknown): void {
  if (write.settled) return
  write.fail(error)
  write.request!.abandon(write)
}
