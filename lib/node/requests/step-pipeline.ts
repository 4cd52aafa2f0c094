// Keeps several steps of background work in flight, as far as the distance between the nodes calls for that.
//
// The rule: a step follows the one before it as soon as it would if the nodes were near. The *distance* is the shortest
// wait for a quorum, less the shortest local sync. The rest of a step's time is its *cost*: disks, CPUs and queues.
// Steps begin one cost apart, so they fill only the time in which the nodes would be idle, and a queue slows them down.
import type { Index } from '../../raft/types.ts'
import type { WriteTimeline } from '../health/write-timeline.ts'

/** This bounds the steps that still arrive after the work has ended, or after a disk has become nearly full. */
export const stepsInFlightMax = 32
/** Shorter times are within the noise of timers and of a local network. */
const noiseMs = 5
/** If no step has been as fast as the distance for this long, the distance may have grown. */
export const distanceLifetimeMs = 2_000

/** The steps that one leader has in flight, and what the earlier ones have taken. All times are cluster times. */
export class StepPipeline {
  /** The cost of the last applied step. */
  costMs = Number.POSITIVE_INFINITY
  isDistanceOutdated = false
  readonly #timeline: Pick<WriteTimeline, 'commitOf'>
  readonly #steps: { readonly index: Index; readonly proposedAt: number }[] = []
  #lastProposedAt = 0
  #quorumMsMin = Number.POSITIVE_INFINITY
  #syncMsMin = Number.POSITIVE_INFINITY
  #distanceMs = 0
  #confirmedAt = 0

  /** @param applied - The record before the steps. It counts too, because steps can make a slow follower seem far. */
  constructor(timeline: Pick<WriteTimeline, 'commitOf'>, applied: Index, time: number) {
    this.#timeline = timeline
    this.#measureDistance(applied, time)
  }

  /** When a step may follow without waiting for the last one; Infinity if it may not. */
  get nextStepAt(): number {
    const overlapping = Math.min(Math.floor(this.#distanceMs / this.costMs), stepsInFlightMax - 1)
    const hasRoom = overlapping > 0 && this.#steps.length <= overlapping
    return hasRoom ? this.#lastProposedAt + this.costMs : Number.POSITIVE_INFINITY
  }

  hasStepUpTo(index: Index): boolean {
    return this.#steps.length > 0 && this.#steps[0]!.index <= index
  }

  onProposed(index: Index, time: number): void {
    this.#steps.push({ index, proposedAt: time })
    this.#lastProposedAt = time
  }

  onApplied(applied: Index, time: number): void {
    while (this.hasStepUpTo(applied)) {
      const { index, proposedAt } = this.#steps.shift()!
      this.#measureDistance(index, time)
      this.costMs = Math.max(noiseMs, time - proposedAt - this.#distanceMs)
    }
  }

  #measureDistance(index: Index, time: number): void {
    const { quorumMs, syncMs } = this.#timeline.commitOf(index)
    this.#quorumMsMin = Math.min(this.#quorumMsMin, quorumMs)
    this.#syncMsMin = Math.min(this.#syncMsMin, syncMs)
    this.#distanceMs = this.#quorumMsMin - this.#syncMsMin
    if (quorumMs - syncMs <= this.#distanceMs + noiseMs) this.#confirmedAt = time
    this.isDistanceOutdated = time - this.#confirmedAt > distanceLifetimeMs
  }
}
