// Asks the key-value store for its revision after a lost connection, to notice that its disks have been rolled back.
// A client that only watches, or reads with the consistency `session`, would otherwise get no linearizable answer.
import { clientFrameKind, readQueryReply, writeQueryFrame } from '../../protocol/client.ts'
import { pack } from '../../protocol/msgpack.ts'
import type { Connection } from '../connection/connection.ts'
import { type ClientContext, Request, unexpectedReply } from '../connection/requests.ts'
import { copySeen, noticeRollback, type SeenState } from '../connection/seen-state.ts'
import { numberOf, unpackResult } from '../results.ts'

/** A linearizable read of no keys, which needs no permission. It has no deadline, because no caller waits for it. */
export class RollbackProbe extends Request {
  override readonly endsOnClose = true
  readonly #seenBefore: SeenState

  constructor(context: ClientContext) {
    super(context)
    this.#seenBefore = copySeen(context)
  }

  override get isAwaited(): boolean {
    return false
  }

  protected override transmit(connection: Connection): void {
    const terms = { consistency: 'linearizable', timeoutMs: 0, maxAgeMs: 0, leastIndex: 0, leastRevision: 0 } as const
    connection.send(writeQueryFrame({ ...terms, scan: false, number: this.number, body: pack([]) }))
  }

  override answered(frame: Uint8Array): void {
    if (frame[4] !== clientFrameKind.answered) throw unexpectedReply()
    const { index, body } = readQueryReply(frame)
    const revision = numberOf(unpackResult(body)[0])
    this.end()
    noticeRollback(this.context, this.#seenBefore, index, revision)
  }

  /** A final refusal, such as that of a login, also reaches the calls and watches. */
  protected override fail(): void {}
}
