// Finds the time of the wall clock at which a record was written.
//
// A record carries only cluster time, which stands still while there is no leader or the leader stalls. So a node
// notes the offset between the two clocks every few seconds. A record between two notes with different offsets
// has an uncertain time.
import { type Block, type Index, lastIndexOf, type Term } from '../../raft/types.ts'

/** What a node that has a leader sees at one moment. */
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
  /** How much earlier it may have been; null if that is unknown. */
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

/** Offsets that differ by less are the same but for rounding and the delay of messages. */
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

  /** Null if no sample was taken after the block. */
  timeOf(block: Block): BlockTime | null {
    const before = this.#spans.findLastIndex(({ after }) => after < block.first)
    const earlier = this.#spans[before]
    const later = this.#spans.slice(Math.max(0, before)).find(({ upTo }) => upTo >= lastIndexOf(block))
    if (later === undefined) return null
    // The clock of the block's own leader has run since the election, whatever happened before that.
    const lower = later.term === block.term && earlier?.term !== block.term ? later : earlier
    if (lower === undefined) return { offset: later.offsetMax, slackMs: null }
    // The wall clock may also have been set back.
    const offset = Math.max(lower.offsetMax, later.offsetMax)
    return { offset, slackMs: offset - Math.min(lower.offsetMin, later.offsetMin) }
  }
}
