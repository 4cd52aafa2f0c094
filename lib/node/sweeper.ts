// Schedules the housekeeping of a node: deadlines, health, voters and log compaction.
//
// While the node is active, a timer starts a sweep every `sweepMs`. A node that only exchanges heartbeats is idle. It
// sweeps less often, right after a heartbeat, because waking a process costs more CPU time than the sweep itself.
import type { Cancel, Env } from '../base/env.ts'
import type { NodeLimits } from './limits.ts'

interface SweeperParts {
  readonly env: Pick<Env, 'now' | 'after' | 'defer'>
  readonly limits: Pick<NodeLimits, 'sweepMs'>
  /** `lateMs`: the delay of the timer, which indicates a stall of the event loop. */
  readonly sweep: (now: number, lateMs: number) => void
  /** Whether something is pending that has a deadline, or that a sweep must advance. */
  readonly hasWork: () => boolean
}

/** A node becomes idle after this many sweeps without activity. */
const activeSweeps = 20
/** An idle node sweeps at the first turn after this many intervals. */
const idleIntervals = 5
/**
 * Without a turn, it sweeps after this many intervals.
 * That is still in time to notice a large message that arrives in parts.
 */
const idleIntervalsMax = 8

/** Calls the housekeeping of a node at a pace that follows its activity. */
export class Sweeper {
  readonly #parts: SweeperParts
  /** Zero while the node is idle. */
  #activeSweepsLeft = activeSweeps
  #sweptAt = 0
  #dueAt = 0
  /** Null before the start, after the stop, and from the moment at which a sweep is due until its end. */
  #timer: Cancel | null = null
  #isStopped = false
  #listeners: (() => void)[] = []

  constructor(parts: SweeperParts) {
    this.#parts = parts
  }

  start(): void {
    this.#schedule()
  }

  stop(): void {
    this.#isStopped = true
    this.#cancel()
    this.#notify()
  }

  /** Something other than a heartbeat has happened. */
  noteActivity(): void {
    const wasIdle = this.#activeSweepsLeft === 0
    this.#activeSweepsLeft = activeSweeps
    if (wasIdle && this.#cancel()) this.#schedule()
  }

  /** Call it in each turn of the node. */
  onTurn(now: number): void {
    if (this.#activeSweepsLeft > 0) return
    const { env, limits, hasWork } = this.#parts
    if (hasWork()) this.noteActivity()
    else if (now >= this.#sweptAt + idleIntervals * limits.sweepMs && this.#cancel()) env.defer(() => this.#sweep())
  }

  /** Calls `listener` once: after the next sweep of an active node, or at the stop. */
  whenActive(listener: () => void): void {
    if (this.#isStopped) this.#parts.env.defer(listener)
    else this.#listeners.push(listener)
  }

  #sweep(): void {
    if (this.#isStopped) return
    const { env, sweep, hasWork } = this.#parts
    const now = env.now()
    this.#timer = null
    sweep(now, now - this.#dueAt)
    if (this.#isStopped) return
    if (hasWork()) this.#activeSweepsLeft = activeSweeps
    const isActive = this.#activeSweepsLeft > 0
    if (isActive) this.#activeSweepsLeft--
    this.#schedule()
    if (isActive) this.#notify()
  }

  #schedule(): void {
    const { env, limits } = this.#parts
    const ms = limits.sweepMs * (this.#activeSweepsLeft > 0 ? 1 : idleIntervalsMax)
    this.#sweptAt = env.now()
    this.#dueAt = this.#sweptAt + ms
    this.#timer = env.after(ms, () => this.#sweep())
  }

  /** Returns whether a timer was set. */
  #cancel(): boolean {
    const timer = this.#timer
    this.#timer = null
    timer?.()
    return timer !== null
  }

  #notify(): void {
    for (const listener of this.#listeners.splice(0)) listener()
  }
}
