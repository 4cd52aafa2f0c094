// A cluster of cores whose writes and messages take time.
import type { Persist } from '../../../lib/raft/interface.ts'
import type { Envelope } from '../../../lib/raft/message.ts'
import { CoreCluster, type CoreClusterOptions, type Member } from './raft-cluster.ts'

export interface Delays {
  readonly writeMs: number
  readonly oneWayMs: number
}

/** Time advances in steps of a millisecond. The inherited `run` and `settle` still deliver without a delay. */
export class DelayedCluster extends CoreCluster {
  /** Returns how long a write takes that begins now. */
  writeMsOf: (member: Member) => number
  /** Returns how many whole milliseconds a message takes; Infinity if it is lost. */
  delayOf: (envelope: Envelope) => number
  readonly #durableAt = new WeakMap<Persist, number>()
  /** The messages under way, by the step in which they arrive. */
  readonly #arrivals = new Map<number, Envelope[]>()
  #steps = 0

  constructor(options: CoreClusterOptions, { writeMs, oneWayMs }: Delays) {
    super(options)
    this.writeMsOf = () => writeMs
    this.delayOf = () => oneWayMs
  }

  /** Advances time until the condition holds, at most by `ms`. Returns the time that has passed. */
  until(condition: () => boolean, ms: number): number {
    this.autoFlush = false
    const begun = this.now
    while (!condition() && this.now < begun + ms) {
      this.#schedule()
      this.now++
      for (const member of this.members.values()) {
        while (this.#isDue(member.writes[0])) this.flush(member, 1)
        if (member.up && this.wakeAt(member) <= this.now) this.step(member, { kind: 'time' })
      }
      for (const envelope of this.#arrivals.get(++this.#steps) ?? [])
        this.step(this.members.get(envelope.to)!, { kind: 'receive', envelope })
      this.#arrivals.delete(this.#steps)
    }
    return this.now - begun
  }

  pass(ms: number): void {
    this.until(() => false, ms)
  }

  /** Decides when the new writes end, and when the new messages arrive. */
  #schedule(): void {
    for (const member of this.members.values())
      for (const write of member.writes)
        if (!this.#durableAt.has(write)) this.#durableAt.set(write, this.now + this.writeMsOf(member))
    for (const envelope of this.network.splice(0)) {
      const step = this.#steps + Math.max(1, this.delayOf(envelope))
      if (Number.isFinite(step)) this.#arrivals.set(step, [...(this.#arrivals.get(step) ?? []), envelope])
    }
  }

  #isDue(write: Persist | undefined): boolean {
    return write !== undefined && (this.#durableAt.get(write) ?? Number.POSITIVE_INFINITY) <= this.now
  }
}
