// Takes back whole transactions in a running cluster, newest first: the work of `stretto undo --writes`.
//
// A run reads every transaction from the start of the selection to the present (`selected-transactions.ts`). It then
// repeats three steps: read what has been committed meanwhile, decide the next transactions (`undo-batch.ts`), and
// commit their undo as one transaction.
//
// If an index refuses a commit, the batches shrink until the transaction is found, which is then kept. At the end, such
// transactions are tried together with the older ones that they have held back, because only the final values count.
//
// Invariants:
// - A commit takes back only whole transactions, unless the user allows pages. So a run may end after any commit.
// - A commit compares the revision of each of its keys, so it never overwrites an entry that the decision has not seen.
// - An absent key has no revision that would show whether another run has taken back its deletion and its creation
//   meanwhile. So a commit with such a key also compares the revision of the receipt, which every other run changes.
// - The history alone says what has been taken back (`receipt.ts`). A run learns of its own commits in the same way as
//   of those of an earlier or a concurrent run, so a repeated run needs no saved state.
import { StrettoError } from '../../base/errors.ts'
import { UsageError } from '../../base/usage-error.ts'
import { type Client, cmp, op } from '../../client/client.ts'
import { putOfAnySize } from '../../client/put-value.ts'
import { isCompacted } from '../../client/watch/key-changes.ts'
import { type IndexRefusal, indexRefusalOf } from '../../import/index-refusal.ts'
import { orderForUniqueIndexes } from '../../import/unique-order.ts'
import { keyBytes } from '../../protocol/kv/key-text.ts'
import { livingLeases, restoredExpiry } from '../restored-expiry.ts'
import { ClusterHistoryReader } from './history-reader.ts'
import type { TakeTransaction, UndoSelection } from './past-transaction.ts'
import { packReceipt, receiptKey } from './receipt.ts'
import { type SelectedTransaction, SelectedTransactions } from './selected-transactions.ts'
import { type IndexLimits, TransactionSpace, UndoBatch } from './undo-batch.ts'
import { UndoReport } from './undo-report.ts'

export interface UndoWritesTerms extends Pick<UndoSelection, 'from' | 'to' | 'after'> {
  /** The last selected revision. By default it is the current one, or the one that the first run has used. */
  readonly until?: number | undefined
  /** True only finds out what would happen. */
  readonly isPreview: boolean
  /** Takes back a transaction in several steps if its undo is too large for one. */
  readonly isPaged?: boolean | undefined
  /** Takes transactions back even if a counter may then issue an id that is in use. */
  readonly allCounters?: boolean | undefined
  /** The ttl for entries whose remaining time is unknown, in milliseconds. Without it, their transactions are kept. */
  readonly ttlMs?: number | undefined
  /** The wall clock, in milliseconds since 1970. */
  readonly now: () => number
  /** Reads transactions from a continuous backup, and returns the revision from which the history must continue. */
  readonly readBackup?: ((selection: UndoSelection, take: TakeTransaction) => Promise<number>) | undefined
  /** Called after each batch, with numbers of transactions. */
  readonly progress?: ((decided: number, selected: number) => void) | undefined
}

export interface UndoWritesResult {
  readonly report: UndoReport
  /** The last selected revision. */
  readonly until: number
  /** True if `until` was taken from an earlier run of the same command. */
  readonly isRepeated: boolean
}

/** Batches grow from one transaction to this size, and shrink when the application changes their keys meanwhile. */
const batchKeysMax = 1_024
/**
 * The cluster removes the last receipt of an interrupted run after this time. It is the shortest possible ttl, because
 * a receipt contains names of keys, which a physical compaction cannot erase while it exists.
 */
const receiptTtl = '1s'
/** An empty receipt names no keys, and must outlast the next decision even on a slow machine. */
const emptyReceiptTtl = '1h'

/** @throws UsageError; StrettoError, such as COMPACTED, PERMISSION_DENIED and QUOTA_EXCEEDED */
export async function undoWrites(db: Client<Uint8Array>, terms: UndoWritesTerms): Promise<UndoWritesResult> {
  const current = await requireReadOfAllKeys(db)
  const { from, to, after, until = current, readBackup } = terms
  if (Math.max(after, until) > current)
    throw new UsageError(`revision ${Math.max(after, until)} does not exist yet: the cluster is at revision ${current}`)
  const selected = new SelectedTransactions({ from, to, after, until, isOpenEnded: terms.until === undefined })
  const take: TakeTransaction = transaction => selected.take(transaction)
  const history = new ClusterHistoryReader(db, (await readBackup?.(selected.selection, take)) ?? after, take)
  try {
    await history.readWithPrevious(until)
    const report = await new UndoRun(db, terms, selected, history).run()
    return { report, until: selected.selection.until, isRepeated: selected.selection.until !== until }
  } catch (error) {
    if (!isCompacted(error)) throw error
    const missing = readBackup === undefined ? 'the history no longer has' : 'neither the backup nor the history has'
    throw new StrettoError('COMPACTED', `${missing} the writes that directly follow revision ${history.reached}`)
  } finally {
    await history.close()
  }
}

/** Returns the current revision. */
async function requireReadOfAllKeys(db: Client<Uint8Array>): Promise<number> {
  try {
    return (await db.page({ prefix: '', limit: 1, keysOnly: true })).revision
  } catch (error) {
    if (!(error instanceof StrettoError) || error.code !== 'PERMISSION_DENIED') throw error
    const why = 'a transaction may have changed any key, so taking it back needs the permission to read all keys'
    throw new StrettoError('PERMISSION_DENIED', `${error.message}; ${why}`)
  }
}

/** Decides and commits the batches of one run. */
class UndoRun {
  readonly #db: Client<Uint8Array>
  readonly #terms: UndoWritesTerms
  readonly #selected: SelectedTransactions
  readonly #history: ClusterHistoryReader
  readonly #indexLimits = new Map<SelectedTransaction, IndexLimits>()
  #hasWritten = false
  /** The revision of the receipt when the history was last read; 0 if there was none. */
  #receiptRevision = 0

  constructor(
    db: Client<Uint8Array>,
    terms: UndoWritesTerms,
    selected: SelectedTransactions,
    history: ClusterHistoryReader
  ) {
    this.#db = db
    this.#terms = terms
    this.#selected = selected
    this.#history = history
  }

  async run(): Promise<UndoReport> {
    const { isPreview, progress } = this.#terms
    const report = new UndoReport()
    const { length } = this.#selected.list
    await this.#catchUp()
    for (let [left, keys] = [length, 1]; left > 0; ) {
      const transactions = this.#nextTransactions(left, keys)
      const batch = await this.#emptyBatchFor(transactions)
      const decisions = transactions.map(transaction => batch.decide(transaction, this.#indexLimits.get(transaction)))
      if (isPreview) {
        for (const [timeline, { write }] of batch.oldest) timeline.rewind(Number.POSITIVE_INFINITY, write.revision)
      } else if (batch.oldest.size > 0 && !(await this.#commitOrLimit(batch, transactions))) {
        keys = Math.ceil(keys / 2)
        continue
      }
      for (const [at, decision] of decisions.entries()) report.add(transactions[at]!, decision, batch)
      left -= decisions.filter(({ kind }) => kind !== 'page').length
      keys = Math.min(2 * keys, batchKeysMax)
      progress?.(length - left, length)
    }
    if (report.kept.some(({ reason }) => reason === 'index')) await this.#undoKeptTogether(report)
    if (this.#hasWritten) await this.#db.delete(receiptKey)
    return report
  }

  /** Returns false if the transactions must be decided again. A refusal of a single one limits its next decision. */
  async #commitOrLimit(batch: UndoBatch, transactions: readonly SelectedTransaction[]): Promise<boolean> {
    const outcome = await this.#commit(batch)
    if (typeof outcome === 'boolean') return outcome
    const keysMax = Math.floor(batch.oldest.size / 2)
    const mayFitInPages = outcome.kind === 'tooManyEntries' && keysMax > 0
    if (transactions.length === 1)
      this.#indexLimits.set(transactions[0]!, mayFitInPages ? { keysMax } : { refusal: outcome.text })
    return false
  }

  /** Takes back those kept transactions for which only the values on the way to the oldest ones are refused. */
  async #undoKeptTogether(report: UndoReport): Promise<void> {
    const revisions = new Set(report.kept.map(({ revision }) => revision))
    const kept = this.#selected.list.filter(({ revision }) => revisions.has(revision)).toReversed()
    const plan = await this.#emptyBatchFor(kept)
    const possible = kept.filter(transaction => plan.decide(transaction).kind === 'undone')
    const groups = await orderForUniqueIndexes(this.#db, possible, ({ writes }) =>
      writes.map(({ timeline }) => ({ key: timeline.key, value: plan.oldest.get(timeline)?.previous?.value ?? null }))
    )
    for (const group of groups)
      await this.#undoGroup(
        group.toSorted((a, b) => b.revision - a.revision),
        report
      )
  }

  /** Commits the undo of these transactions, if it fits into one transaction and the indexes accept it. */
  async #undoGroup(transactions: readonly SelectedTransaction[], report: UndoReport): Promise<void> {
    for (let outcome: boolean | IndexRefusal = false; outcome === false; ) {
      const batch = await this.#emptyBatchFor(transactions)
      const decisions = transactions.map(transaction => batch.decide(transaction))
      if (!new TransactionSpace().take([...batch.oldest.values()])) return
      outcome = batch.oldest.size === 0 || (await this.#commit(batch))
      if (outcome === true)
        for (const [at, decision] of decisions.entries()) report.add(transactions[at]!, decision, batch)
    }
  }

  /**
   * Returns the newest of the first `left` transactions: as many as fit into one batch, and at least one. The smallest
   * batch has exactly one, even if others have no keys, so that a refusal can be attributed to it.
   */
  #nextTransactions(left: number, keys: number): SelectedTransaction[] {
    const space = new TransactionSpace(keys)
    const transactions: SelectedTransaction[] = []
    for (let at = left - 1; at >= 0 && transactions.length < keys; at--) {
      const transaction = this.#selected.list[at]!
      if (!space.take([...transaction.writes, ...transaction.addedJobs.flat()]) && transactions.length > 0) break
      transactions.push(transaction)
      // It may be taken back in pages, which must end before an older transaction is decided.
      if (this.#indexLimits.has(transaction)) break
    }
    return transactions
  }

  async #emptyBatchFor(transactions: readonly SelectedTransaction[]): Promise<UndoBatch> {
    const { now, ttlMs, isPaged = false, allCounters = false } = this.#terms
    const entries = transactions.flatMap(({ writes }) => writes.flatMap(({ previous }) => previous ?? []))
    const terms = { living: await livingLeases(this.#db, entries), now: now(), ttlMs }
    const { expiredLeases, counterRule, selection } = this.#selected
    return new UndoBatch(
      entry => (expiredLeases.has(entry.leaseId) ? 'expired' : restoredExpiry(entry, terms)),
      isPaged,
      allCounters ? () => null : counterRule.beginBatch(selection)
    )
  }

  /** Returns false if a key or a lease has changed since the decision, so that the batch must be decided again. */
  async #commit(batch: UndoBatch): Promise<boolean | IndexRefusal> {
    const hasAbsentKey = [...batch.oldest.keys()].some(({ modRevision }) => modRevision === 0)
    const receiptRevision = hasAbsentKey ? this.#receiptRevision : null
    if (receiptRevision === 0) {
      // Another run could write a receipt and delete it again unnoticed, so there has to be one to compare.
      await this.#db.put(receiptKey, new Uint8Array(0), { ttl: emptyReceiptTtl })
      this.#hasWritten = true
      await this.#catchUp()
      return false
    }
    const decidedAt = this.#history.reached
    let hasSucceeded: boolean | null = null
    try {
      hasSucceeded = await this.#send(batch, decidedAt, receiptRevision)
    } catch (error) {
      const refusal = indexRefusalOf(error)
      if (refusal !== null) return refusal
      // After SESSION_EXPIRED the answer is lost, but the history shows whether the batch was applied.
      if (!(error instanceof StrettoError) || !['LEASE_NOT_FOUND', 'SESSION_EXPIRED'].includes(error.code)) throw error
    }
    await this.#catchUp()
    const hasChanged =
      (hasAbsentKey && receiptRevision !== this.#receiptRevision) ||
      [...batch.oldest.keys()].some(({ changedAt }) => changedAt > decidedAt)
    if (hasSucceeded === false && !hasChanged)
      throw new StrettoError(
        'CORRUPT',
        'the keys of the cluster do not match the writes that were read: check the backup'
      )
    hasSucceeded ??= [...batch.oldest.values()].every(({ write }) => !write.isInEffect)
    this.#hasWritten ||= hasSucceeded
    return hasSucceeded
  }

  async #send(
    { oldest, expiryOf, counters }: UndoBatch,
    decidedAt: number,
    receiptRevision: number | null
  ): Promise<boolean> {
    const writes = [...oldest.values()]
    const unchanged = writes.map(({ timeline }) => cmp(keyBytes(timeline.key)).modRevision.eq(timeline.modRevision))
    if (receiptRevision !== null) unchanged.push(cmp(receiptKey).modRevision.eq(receiptRevision))
    const operations = writes.map(({ timeline, previous }) => {
      const key = keyBytes(timeline.key)
      if (previous === null) return op.delete(key)
      const expiry = expiryOf(previous)
      return typeof expiry === 'string' ? op.delete(key) : putOfAnySize(key, previous.value, expiry)
    })
    const rewinds = writes.map(({ timeline, write }) => [timeline.key, write.revision] as const)
    const { selection } = this.#selected
    const receipt = op.put(receiptKey, packReceipt({ selection, decidedAt, rewinds, counters }), { ttl: receiptTtl })
    const { succeeded } = await this.#db
      .txn()
      .if(...unchanged)
      .then(receipt, ...operations)
      .commit()
    return succeeded
  }

  async #catchUp(): Promise<void> {
    const { entry, revision } = await this.#db.read(receiptKey)
    this.#receiptRevision = entry?.modRevision ?? 0
    await this.#history.read(revision)
  }
}
