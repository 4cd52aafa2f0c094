// Finds the time of the wall clock at which a record was written, for restores to a point in time.
//
// A record carries only cluster time, which stands still while there is no leader or the leader stalls. So a node
// regularly samples the offset between the two clocks. If the samples before and after a record have different offsets,
// its time is known only within that difference, which is called the slack.
import { type Block, type Index, lastIndexOf, type Term } from '../../raft/types.ts'

/** One comparison of the two clocks, which a node makes only while it has a leader. */
interface ClockSample {
  /** The wall clock minus cluster time, in milliseconds. */
  readonly offset: number
  readonly term: Term
  /** The records up to here were written before the sample. */
  readonly applied: Index
  /** The records after this one were written after the sample. */
  readonly last: Index
}

interface BlockTime {
  /** Added to the block's cluster time, it gives the latest time at which the block can have been written. */
  readonly offset: number
  /** How much earlier than that the block may have been written; null if that is unknown. */
  readonly slackMs: number | null
}

/** Samples in a row with the same term and nearly the same offset. */
interface Span {
  readonly term: Term
  readonly after: Index
  upTo: Index
  offsetMin: number
  offsetMax: number
}

/** Offsets within this distance count as equal, because rounding and the delay of messages cause such differences. */
const noiseMs = 25
const spansMax = 1_024

/** Converts cluster time to wall-clock time. */
export class RecordTimes {
  readonly #spans: Span[] = []

  add({ offset, term, applied, last }: ClockSample): void {
    const span = this.#spans.at(-1)
    if (span?.term === term && span.offsetMax - offset <= noiseMs && offset - span.offsetMin <= noiseMs) {
      span.upTo = applied
      span.offsetMin = Math.min(span.offsetMin, offset)
      span.offsetMax = Math.max(span.offsetMax, offset)
      return
    }
    if (this.#spans.length === spansMax) this.#spans.shift()
    this.#spans.push({ term, after: last, upTo: applied, offsetMin: offset, offsetMax: offset })
  }

  /** Returns the bounds for the time at which the block was written; null if no sample was taken after it. */
  timeOf(block: Block): BlockTime | null {
    const before = this.#spans.findLastIndex(({ after }) => after < block.first)
    const earlier = this.#spans[before]
    const later = this.#spans.slice(Math.max(0, before)).find(({ upTo }) => upTo >= lastIndexOf(block))
    if (later === undefined) return null
    // A sample from an earlier term is ignored if one from the block's own term follows. Cluster time stood still
    // during the election, but that was before the block was written.
    const lower = later.term === block.term && earlier?.term !== block.term ? later : earlier
    if (lower === undefined) return { offset: later.offsetMax, slackMs: null }
    // The offset normally only grows, but it shrinks if the wall clock is set back. So either sample may have the
    // maximum.
    const offset = Math.max(lower.offsetMax, later.offsetMax)
    return { offset, slackMs: offset - Math.min(lower.offsetMin, later.offsetMin) }
  }
}
