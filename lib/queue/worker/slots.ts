// Counts the slots of a worker, and decides how long a job keeps its slot.
//
//   in a slot ──its handler ends──► storing its outcome ──► ended
//       └────────────┬───────────────────────┘                ▲
//                    └──a quota refuses──► waiting for room ──┘
//
// A slot is free as soon as its handler has ended, so that the outcome and the next claim share one log entry. A job
// that waits for room has no slot either, because completing other jobs frees that room.
import type { Terms } from '../format/job-record.ts'
import { pauseMs } from './worker-context.ts'

/** A job that a worker has claimed. */
export interface Occupant {
  /** Null for a job without a group. */
  readonly group: string | null
  /** The terms under which it was claimed, with the limits that were in effect. */
  readonly terms: Terms
}

/** What the dispatcher knows of the slots. */
export interface SlotUse {
  readonly concurrency: number
  readonly free: number
  /** No job is running, and all outcomes are stored or wait for room. */
  readonly isEmpty: boolean
  /** How many slots each group has. */
  countByGroup(): ReadonlyMap<string | null, number>
}

/**
 * While this many jobs wait for room, each further one stays busy for one pause. Otherwise the worker could soon hold
 * the whole queue in memory, and all those handlers would run again after a crash. It only slows down and does not
 * stop, because the next job may be the one that frees the room.
 */
const manyWaitingForRoom = 1000
/** Together, the jobs that wait for room repeat about one write in this time. */
const roomPauseMsPerJob = 5

/** The jobs of one worker, from their claims until their outcomes are stored. */
export class Slots implements SlotUse {
  readonly concurrency: number
  /** The jobs that are in a slot or store their outcomes. */
  readonly #busy = new Set<Occupant>()
  readonly #inSlot = new Set<Occupant>()
  readonly #waitingForRoom = new Set<Occupant>()

  constructor(concurrency: number) {
    this.concurrency = concurrency
  }

  /** At most one outcome for each slot may be on its way to the store. */
  get free(): number {
    return this.concurrency - Math.max(this.#inSlot.size, this.#busy.size - this.concurrency)
  }

  /** How long a job waits before it repeats a write that a quota has refused. */
  get roomPauseMs(): number {
    return Math.max(pauseMs, this.#waitingForRoom.size * roomPauseMsPerJob)
  }

  get isEmpty(): boolean {
    return this.#busy.size === 0
  }

  countByGroup(): ReadonlyMap<string | null, number> {
    const counts = new Map<string | null, number>()
    for (const { group } of this.#inSlot) counts.set(group, (counts.get(group) ?? 0) + 1)
    return counts
  }

  occupy(job: Occupant): void {
    this.#busy.add(job)
    this.#inSlot.add(job)
  }

  /**
   * Returns whether the slot is free now. A job keeps it if the next job of its group may depend on the stored outcome,
   * because a less urgent job would otherwise take the slot meanwhile.
   */
  endHandler(job: Occupant, isCompleted: boolean): boolean {
    const keepsSlot = job.group !== null && (!isCompleted || this.#blocksGroup(job))
    return !keepsSlot && this.#inSlot.delete(job)
  }

  /** Returns whether the job begins to wait now. */
  waitForRoom(job: Occupant, wasRefusedBefore: boolean): boolean {
    // It waits already, or has ended: a handler that has timed out may still call `complete`.
    if (!this.#busy.has(job)) return false
    if (!wasRefusedBefore && this.#waitingForRoom.size >= manyWaitingForRoom) return false
    this.end(job)
    this.#waitingForRoom.add(job)
    return true
  }

  end(job: Occupant): void {
    for (const jobs of [this.#busy, this.#inSlot, this.#waitingForRoom]) jobs.delete(job)
  }

  /** The jobs of other workers are not counted. */
  #blocksGroup({ group, terms: { isRun, concurrency = Infinity } }: Occupant): boolean {
    if (isRun === true) return true
    return concurrency <= this.#busy.size && [...this.#busy].filter(job => job.group === group).length >= concurrency
  }
}
