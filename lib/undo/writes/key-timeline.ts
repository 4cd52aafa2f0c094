// The writes of one key, and which of them are in effect after the undos that have happened since.
//
// Each write points to the write that it replaced, and the chain from `newest` explains the entry that the key has now.
// An undo takes writes back in one of two ways:
// - A rewind restores an earlier entry. It moves `newest` to where it was at that time.
// - A subtraction takes writes out of a number from below later ones. It is a new link of the chain.
// Each step remembers which writes it has switched on or off, so that either kind of undo can be taken back in turn.
import type { LeaseId } from '../../protocol/kv/fields.ts'
import type { PastChange, PastTransaction } from './past-transaction.ts'

type Switch = readonly [write: TimelineWrite, isInEffect: boolean]

export interface TimelineWrite {
  readonly revision: number
  /** Null for the entry that the key had when its timeline began. */
  readonly replaced: TimelineWrite | null
  isInEffect: boolean
  /** Only a subtraction has these. Any other write only switches itself on. */
  readonly switches?: readonly Switch[]
}

export interface FollowedWrite<Timeline = KeyTimeline> {
  readonly timeline: Timeline
  readonly write: TimelineWrite
}

interface TimelineStep {
  readonly revision: number
  readonly newest: TimelineWrite | null
  /** Only a rewind has these. Any other step has those of `newest`. */
  readonly switches?: readonly Switch[]
}

/** The timeline of a key, which begins with the first of its writes that the run follows. */
export class KeyTimeline {
  /** The key, with one character for each byte. */
  readonly key: string
  /** The revision and the lease of the entry that the store has now. Both are 0 while the key is absent. */
  modRevision = 0
  leaseId: LeaseId = 0
  /** The revision of the last change of any kind, which may be a deletion. */
  changedAt = 0
  readonly #steps: TimelineStep[] = []

  constructor(key: string) {
    this.key = key
  }

  /** The write that has given the key its current entry. Only this one can be taken back by a rewind. */
  get newest(): TimelineWrite | null {
    return this.#steps.at(-1)?.newest ?? null
  }

  /** Call it for every change of the key, whether an application, an undo or an expiry has made it. */
  observe({ revision }: PastTransaction, { value, leaseId }: PastChange): void {
    this.modRevision = value === null ? 0 : revision
    this.changedAt = revision
    this.leaseId = leaseId
  }

  write(revision: number): TimelineWrite {
    const newest = { revision, replaced: this.newest, isInEffect: true }
    this.#steps.push({ revision, newest })
    return newest
  }

  /**
   * Records that an undo at `revision` has restored the entry that the key had directly before `target`. Returns true
   * if that has put a write into effect again.
   * @param decidedAt - The last revision that the undo had seen. Its comparisons miss an absent key that was created
   *   and deleted again after that. Those writes were not taken back, so they stay in effect and count as conflicts.
   */
  rewind(revision: number, target: number, decidedAt = revision): boolean {
    const newest = this.#steps[this.#countBefore(target) - 1]?.newest ?? null
    const left: TimelineWrite[] = []
    const entered: TimelineWrite[] = []
    // Both chains are followed back to the write that they have in common.
    for (let [from, to] = [this.newest, newest]; from !== to; ) {
      if (from !== null && from.revision > (to?.revision ?? 0)) {
        if (from.revision <= decidedAt) left.push(from)
        from = from.replaced
      } else {
        entered.push(to!)
        to = to!.replaced
      }
    }
    const switches = [...reverseOf(left.toReversed().flatMap(switchesOf)), ...entered.toReversed().flatMap(switchesOf)]
    this.#steps.push({ revision, newest, switches })
    return apply(switches)
  }

  /**
   * Records that an undo at `revision` has subtracted what the revisions `targets`, newest first, had added. Returns
   * true if that has put a write into effect again.
   */
  subtract(revision: number, targets: readonly number[]): boolean {
    const switches = targets.flatMap(target => {
      const steps = this.#steps.slice(this.#countBefore(target), this.#countBefore(target + 1))
      return reverseOf(steps.flatMap(step => step.switches ?? switchesOf(step.newest!)))
    })
    this.#steps.push({ revision, newest: { revision, replaced: this.newest, isInEffect: true, switches } })
    return apply(switches)
  }

  #countBefore(revision: number): number {
    let [low, high] = [0, this.#steps.length]
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#steps[middle]!.revision < revision) low = middle + 1
      else high = middle
    }
    return low
  }
}

function switchesOf(write: TimelineWrite): readonly Switch[] {
  return write.switches ?? [[write, true]]
}

function reverseOf(switches: readonly Switch[]): Switch[] {
  return switches.toReversed().map(([write, isInEffect]) => [write, !isInEffect])
}

function apply(switches: readonly Switch[]): boolean {
  for (const [write, isInEffect] of switches) write.isInEffect = isInEffect
  return switches.some(([, isInEffect]) => isInEffect)
}
