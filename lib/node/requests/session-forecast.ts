// Predicts which commands of a record the session table will execute, once the records before it are applied.
//
// It follows `state/deduplication.ts`, but cannot foresee everything, such as the eviction of a session. A wrong
// prediction only costs a few refused commands (`leader-execution.ts`).
import { readU16, readU64 } from '../../base/bytes.ts'
import { commandOffset, hasFlag, inOrderFlag } from '../../protocol/record.ts'
import type { Index } from '../../raft/types.ts'
import { type SessionTable, sessionId } from '../../state/session-table.ts'

export interface RecordForecast {
  readonly executes: (serial: number) => boolean
  /** The first `count` commands have become the record at `index`. */
  onProposed(count: number, index: Index): void
}

const expired: RecordForecast = { executes: () => false, onProposed: () => {} }

/** Knows what the unapplied records of a leader will do to their sessions. */
export class SessionForecast {
  readonly #table: SessionTable
  /** The lowest serial without a result after the record at `index`, or null if it is unknown. Ordered by index. */
  readonly #pending = new Map<string, { readonly next: number | null; readonly index: Index }>()

  constructor(table: SessionTable) {
    this.#table = table
  }

  /** Considers the commands from the serial `first` on. Returns null if they must wait for an earlier request. */
  forecast(proposal: Uint8Array, first: number, time: number): RecordForecast | null {
    const session = this.#table.find(proposal, commandOffset.session)
    if (!this.#table.admits(session, proposal, commandOffset.session, time)) return expired
    const id = sessionId(proposal, commandOffset.session)
    const pending = this.#pending.get(id)
    let next = Math.max(pending?.next ?? 0, session?.next ?? 0, readU64(proposal, commandOffset.floor) + 1)
    while (session?.resultOf(next)) next++
    if (pending?.next === null || (first > next && hasFlag(proposal, 0, inOrderFlag))) return null
    const notAfter = readU64(proposal, commandOffset.notAfter)
    const isLate = notAfter !== 0 && notAfter < time
    return {
      executes: serial => !isLate && serial >= next && !session?.resultOf(serial),
      onProposed: (count, index) => this.#note(id, first <= next ? Math.max(next, first + count) : null, index)
    }
  }

  /**
   * If a resolve record cancels serials, the commands of its session wait until it is applied. After a timeout, it
   * usually follows its command and cancels nothing. A second wait in the queue would make the next call time out too.
   */
  onResolve(proposal: Uint8Array, index: Index): void {
    const id = sessionId(proposal, commandOffset.session)
    const next = (this.#pending.get(id) ?? this.#table.find(proposal, commandOffset.session))?.next ?? 0
    let highest = readU64(proposal, commandOffset.floor)
    for (let at = 0; at < readU16(proposal, commandOffset.count); at++)
      highest = Math.max(highest, readU64(proposal, commandOffset.commands + 8 * at))
    if (highest >= next) this.#note(id, null, index)
  }

  onApplied(applied: Index): void {
    for (const [id, { index }] of this.#pending) {
      if (index > applied) return
      this.#pending.delete(id)
    }
  }

  #note(id: string, next: number | null, index: Index): void {
    this.#pending.delete(id)
    this.#pending.set(id, { next, index })
  }
}
