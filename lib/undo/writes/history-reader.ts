// Reads all transactions of a running cluster in order, first from its history and then as they are committed.
//
// It watches the whole store, because a watch of a range would not show which other keys a transaction has changed.
import { StrettoError } from '../../base/errors/errors.ts'
import type { Client, Entry } from '../../client/client.ts'
import { encodeText } from '../../client/values/encoding.ts'
import type { Batch, Change } from '../../client/watch/watch-options.ts'
import { whileAvailable } from '../../client/watch/while-available.ts'
import { keyText } from '../../protocol/kv/key-text.ts'
import type { PastChange, TakeTransaction } from './past-transaction.ts'
import { receiptKey } from './receipt.ts'

/** A step of an index takes a revision without a visible change, which only a report of progress passes. */
const progressMs = 50

/** A position in the history. Close it to end its watch. */
export class ClusterHistoryReader {
  /** All transactions up to this revision have been passed on. */
  reached: number
  readonly #db: Client<Uint8Array>
  readonly #take: TakeTransaction
  #watch: AsyncIterator<Batch<Uint8Array>> | null = null

  constructor(db: Client<Uint8Array>, after: number, take: TakeTransaction) {
    this.reached = after
    this.#db = db
    this.#take = take
  }

  /**
   * Reads up to the revision `last`, with the entries that the transactions have replaced. Call it before `read`.
   * @throws StrettoError COMPACTED, PERMISSION_DENIED
   */
  async readWithPrevious(last: number): Promise<void> {
    while (this.reached < last) {
      try {
        this.#pass(await this.#next(true))
      } catch (error) {
        if (!(error instanceof StrettoError) || error.code !== 'TOO_LARGE') throw error
        await this.#readLargeTransaction()
      }
    }
    await this.close()
  }

  /** Reads up to the revision `last`. The watch stays open for the next call. */
  async read(last: number): Promise<void> {
    while (this.reached < last) this.#pass(await this.#next(false))
  }

  async close(): Promise<void> {
    await this.#watch?.return?.()
    this.#watch = null
  }

  /** A watch delivers only 8 MiB of replaced entries for one revision, so these are read one by one. */
  async #readLargeTransaction(): Promise<void> {
    await this.close()
    const batch = await this.#next(false)
    await this.close()
    const earlier = { atRevision: batch.revision - 1 }
    const changes: Change<Uint8Array>[] = []
    for (const change of batch.changes)
      changes.push({ ...change, previous: await this.#db.get(bytesOfKey(change.entry), earlier) })
    this.#pass({ ...batch, changes })
  }

  async #next(previous: boolean): Promise<Batch<Uint8Array>> {
    const terms = { prefix: '', fromRevision: this.reached + 1, previous, lost: 'throw', progress: progressMs } as const
    const db = this.#db
    this.#watch ??= whileAvailable(db.internals.session.context.env, db.watch(terms), () => db.read(receiptKey))
    const next = await this.#watch.next()
    if (next.done === true)
      throw new StrettoError('STOPPED', 'the client was closed while it read the history', { fate: 'not-applied' })
    return next.value
  }

  #pass({ revision, changes }: Batch<Uint8Array>): void {
    const isExpiry = changes.some(change => change.type === 'delete' && change.cause === 'expired')
    if (changes.length > 0) this.#take({ revision, isExpiry, changes: changes.map(pastChangeOf) })
    this.reached = revision
  }
}

function pastChangeOf({ entry, previous = null }: Change<Uint8Array>): PastChange {
  return {
    key: keyText(bytesOfKey(entry)),
    value: entry.value,
    leaseId: entry.leaseIdText ?? entry.leaseId,
    previous: previous && { value: previous.value, leaseId: previous.leaseIdText ?? previous.leaseId, expiresAt: null }
  }
}

function bytesOfKey({ key, keyBytes }: Entry<unknown>): Uint8Array {
  return keyBytes ?? encodeText(key)
}
