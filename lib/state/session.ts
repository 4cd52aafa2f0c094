// One client session: the results of all serials above its floor.
// They are stored as ranges, so that plain successes need little memory.
//
// Invariants: ranges are in order, do not overlap, and are above the floor; adjacent ranges that can be merged are
// merged. The ranges therefore depend only on the results, not on their order, and are equal on all replicas.
import { assert } from '../base/assert.ts'
import type { CommandResult } from '../protocol/command-result.ts'

/** Maximum distance of a command's serial from the floor. */
export const serialWindow = 4096
/** Maximum distance for a resolve: the floor in the table can be behind that of the client by one window. */
export const cancelWindow = 2 * serialWindow

/** Estimated memory of a session and of a range, in bytes. */
export const sessionCost = 200
export const serialRangeCost = 64

/** Consecutive serials with the same status and, if applied, consecutive revisions. One with an answer stays alone. */
export interface SerialRange {
  serial: number
  count: number
  readonly status: number
  /** Revision of the first serial. */
  revision: number
  readonly answer: Uint8Array | null
  /** The answer was too large to store here. */
  readonly answerTooLarge: boolean
}

/** What the cluster remembers about the commands of one client, so that it can answer retries. */
export class Session {
  /** The 18 bytes of the session id, one character each. */
  readonly id: string
  /** Cluster time at which the client opened it. */
  readonly opened: number
  /** Timestamp of its last record; not before `opened`. */
  usedAt: number
  floor: number
  /** The user that has sent the commands from `userFrom` on; 0 if unknown, as for all earlier ones. */
  user = 0
  userFrom = 0
  /** The lowest serial without a result. */
  next: number
  /** Estimated memory in bytes. */
  cost = sessionCost
  /** Range of the serials in pending batches; `pendingTo` is 0 when there are none. */
  pendingFrom = 0
  pendingTo = 0
  /** Lower bound of `next` after the pending commands have been executed. */
  #pendingNext = 0
  /** Removed from the table: pending commands are still executed, but their results are not stored. */
  dropped = false
  /** Neighbours in order of last use. */
  older: Session | null = null
  newer: Session | null = null
  readonly #serialRanges: SerialRange[] = []

  constructor(id: string, opened: number, usedAt: number, floor: number) {
    this.id = id
    this.opened = opened
    this.usedAt = usedAt
    this.floor = floor
    this.next = floor + 1
  }

  get serialRanges(): readonly SerialRange[] {
    return this.#serialRanges
  }

  /** False if all its commands came without a login. */
  get hasUser(): boolean {
    return this.user !== 0 || this.userFrom !== 0
  }

  /** True if this user has sent the command; `user` 0: true if there were no logins. */
  isCommandOf(user: number, serial: number): boolean {
    return user === this.user && serial >= this.userFrom
  }

  /** The commands from `serial` on come from another user than those before. */
  changeUser(user: number, serial: number): void {
    this.user = user
    this.userFrom = this.#serialRanges.length === 0 ? 0 : serial
  }

  /** True if `serial` and all higher serials have no result and are not pending. */
  unseenFrom(serial: number): boolean {
    const last = this.#serialRanges.at(-1)
    return serial > this.floor && serial > this.pendingTo && (last === undefined || serial >= last.serial + last.count)
  }

  /** True if the serials from `first` to `last` overlap the pending ones. */
  meetsPending(first: number, last: number): boolean {
    return this.pendingTo !== 0 && first <= this.pendingTo && last >= this.pendingFrom
  }

  /** True if all lower serials have a result, or will have one after the pending commands have been executed. */
  isInOrder(serial: number): boolean {
    return serial <= Math.max(this.next, this.#pendingNext)
  }

  pend(first: number, last: number): void {
    if (this.isInOrder(first)) this.#pendingNext = Math.max(this.#pendingNext, last + 1)
    if (this.pendingTo === 0 || first < this.pendingFrom) this.pendingFrom = first
    if (last > this.pendingTo) this.pendingTo = last
  }

  settle(): void {
    this.pendingFrom = 0
    this.pendingTo = 0
    this.#pendingNext = 0
  }

  /** The result of a serial above the floor; null if there is none. */
  resultOf(serial: number): CommandResult | null {
    const range = this.#serialRanges[this.#after(serial) - 1]
    if (range === undefined || serial >= range.serial + range.count) return null
    const revision = range.status === 0 ? range.revision + serial - range.serial : range.revision
    const { status, answer } = range
    return range.answerTooLarge ? { status, revision, answer, answerTooLarge: true } : { status, revision, answer }
  }

  /** Stores the result of `count` new serials; those at or below the floor are skipped. */
  store(
    serial: number,
    count: number,
    status: number,
    revision: number,
    answer: Uint8Array | null,
    answerTooLarge: boolean
  ): void {
    const below = Math.max(0, this.floor + 1 - serial)
    if (below >= count) return
    const from = serial + below
    const range = {
      serial: from,
      count: count - below,
      status,
      revision: later(status, revision, below),
      answer,
      answerTooLarge
    }
    const at = this.#after(from)
    const previous = this.#serialRanges[at - 1]
    const next = this.#serialRanges[at]
    assert(previous === undefined || previous.serial + previous.count <= from, 'a serial is decided once', {
      from,
      count: range.count
    })
    assert(next === undefined || from + range.count <= next.serial, 'a serial is decided once', {
      from,
      count: range.count
    })
    const joinsNext = next !== undefined && continues(range, next)
    if (previous !== undefined && continues(previous, range)) {
      previous.count += range.count
      if (joinsNext) {
        previous.count += next.count
        this.#serialRanges.splice(at, 1)
        this.cost -= serialRangeCost
      }
    } else if (joinsNext) {
      next.serial = range.serial
      next.count += range.count
      next.revision = range.revision
    } else {
      if (at === this.#serialRanges.length) this.#serialRanges.push(range)
      else this.#serialRanges.splice(at, 0, range)
      this.cost += costOf(range)
    }
    if (from === this.next) this.#advanceNext(from)
  }

  /** The client has the answers up to `floor`: deletes their results. These serials are never executed again. */
  raiseFloor(floor: number): void {
    if (floor <= this.floor) return
    this.floor = floor
    if (floor >= this.next) this.#advanceNext(floor + 1)
    let over = 0
    for (const range of this.#serialRanges) {
      if (range.serial + range.count - 1 > floor) break
      this.cost -= costOf(range)
      over++
    }
    if (over === 1) this.#serialRanges.shift()
    else if (over > 1) this.#serialRanges.splice(0, over)
    const first = this.#serialRanges[0]
    if (first === undefined || first.serial > floor) return
    const below = floor + 1 - first.serial
    first.serial += below
    first.count -= below
    first.revision = later(first.status, first.revision, below)
  }

  /** Sets `next` to `serial`, or to the end of the ranges that continue from there without a gap. */
  #advanceNext(serial: number): void {
    this.next = serial
    for (let at = Math.max(0, this.#after(serial) - 1); at < this.#serialRanges.length; at++) {
      const range = this.#serialRanges[at]!
      if (range.serial > this.next) return
      this.next = Math.max(this.next, range.serial + range.count)
    }
  }

  /** Position of the first range that begins above `serial`. */
  #after(serial: number): number {
    let low = 0
    let high = this.#serialRanges.length
    const last = this.#serialRanges[high - 1]
    if (last === undefined || last.serial <= serial) return high
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#serialRanges[middle]!.serial <= serial) low = middle + 1
      else high = middle
    }
    return low
  }
}

function later(status: number, revision: number, by: number): number {
  return status === 0 ? revision + by : revision
}

function continues(range: SerialRange, next: SerialRange): boolean {
  return (
    range.serial + range.count === next.serial &&
    range.status === next.status &&
    range.answerTooLarge === next.answerTooLarge &&
    range.answer === null &&
    next.answer === null &&
    later(range.status, range.revision, range.count) === next.revision
  )
}

function costOf(range: SerialRange): number {
  return serialRangeCost + (range.answer === null ? 0 : range.answer.length)
}
