// Keeps a counter of ids from falling below an id that is in use, if the counter is raised in writes of its own.
//
// Such an increment shares no key with the record that gets its number, so the rule for conflicts does not tie them
// together. An id can be stored under any key and in any encoding, which leaves only the order of writes as evidence:
// - An increment is kept while a later put stays, because that put may use its number.
// - The transaction of an undo is kept while a later undo that has set a counter back stays. Reversing only the first
//   would bring records back whose ids the counter then issues again.
import { keyText } from '../../protocol/kv/key-text.ts'
import type { KeyTimeline, TimelineWrite } from './key-timeline.ts'
import type { PastChange, UndoSelection } from './past-transaction.ts'

/** A signed integer of 64 bits has no more characters than this. */
const integerLengthMax = 20

/** One counter that a transaction has raised, and one that it has set back. Only an undo can have both. */
export interface CounterKeys {
  readonly raised: string | null
  readonly lowered: string | null
}

export interface FollowedWrite {
  readonly timeline: KeyTimeline
  readonly write: TimelineWrite
}

interface LaterWrite {
  readonly revision: number
  /** Null if the run does not follow the write, which then counts as staying. */
  readonly followed: FollowedWrite | null
}

interface LaterPut extends LaterWrite {
  /** A job no longer counts once it is gone. A deleted record does, because another undo can bring it back. */
  readonly isJob: boolean
}

interface CounterReset extends LaterWrite {
  readonly key: string
  /** The oldest revision that the undo has taken back. */
  readonly target: number
}

export interface CounterObstacle {
  readonly reason: 'counterInUse' | 'counterSetBack'
  readonly key: string
  readonly changedAt: number
}

interface DecidedTransaction {
  readonly revision: number
  readonly counters: CounterKeys
  readonly isUndo: boolean
}

/** Returns why a transaction must be kept, or null. Call it for the transactions of one batch, newest first. */
export type FindCounterObstacle = (
  transaction: DecidedTransaction,
  isInBatch: (write: FollowedWrite) => boolean
) => CounterObstacle | null

/** The writes that can stand in the way of changing a counter. Add them in the order of their revisions. */
export class CounterRule {
  readonly resets: CounterReset[] = []
  readonly #puts: LaterPut[] = []
  /** The puts without the newest ones that are known to be gone, so that no batch searches those again. */
  #candidates: LaterPut[] | null = null

  addPut(put: LaterPut): void {
    for (const puts of [this.#puts, this.#candidates ?? []]) {
      // Only the newest put that stays matters, so puts that are not followed need no memory of their own.
      if (put.followed === null) puts.length = 0
      puts.push(put)
    }
  }

  /** Call this after a commit of another undo, which may have put writes into effect again. */
  reconsiderPuts(): void {
    this.#candidates = null
  }

  /** @param selection - If its range is a single counter, the user has asked for that counter to go back. */
  beginBatch({ from, to }: UndoSelection): FindCounterObstacle {
    this.#candidates ??= [...this.#puts]
    const puts = this.#candidates
    while (puts.length > 0 && !stays(puts.at(-1)!, () => false)) puts.pop()
    let newest = puts.length - 1
    return ({ revision, counters: { raised }, isUndo }, isInBatch) => {
      while (newest >= 0 && !stays(puts[newest]!, isInBatch)) newest--
      const putAt = puts[newest]?.revision ?? 0
      const isSelectedAlone = raised === from && to === `${from}\0`
      if (raised !== null && !isSelectedAlone && putAt > revision)
        return { reason: 'counterInUse', key: raised, changedAt: putAt }
      if (!isUndo) return null
      const reset = this.resets.find(
        each => each.target < revision && each.revision > revision && stays(each, isInBatch)
      )
      return reset === undefined ? null : { reason: 'counterSetBack', key: reset.key, changedAt: reset.revision }
    }
  }
}

function stays(
  { followed, isJob }: LaterWrite & Partial<LaterPut>,
  isInBatch: (write: FollowedWrite) => boolean
): boolean {
  if (followed === null) return true
  if (isJob === true && followed.timeline.modRevision === 0) return false
  return followed.write.isInEffect && !isInBatch(followed)
}

/** The history does not say which call has made a change, so a put of a higher integer counts as an increment too. */
export function isIncrement({ value, previous }: PastChange): boolean {
  const [before, after] = [previous === null ? 0n : integerOf(previous.value), value && integerOf(value)]
  return before !== null && after !== null && after > before
}

function integerOf(bytes: Uint8Array): bigint | null {
  const text = bytes.length > integerLengthMax ? '' : keyText(bytes)
  return /^-?\d+$/.test(text) ? BigInt(text) : null
}
