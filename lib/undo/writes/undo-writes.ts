// Takes back whole transactions in a running cluster, newest first: the work of `stretto undo --writes`.
//
// A run reads every transaction from the start of the selection to the present (`transaction-collector.ts`). It then
// repeats three steps (`undo-run.ts`): decide the next transactions (`undo-rule.ts`), commit their undo as one
// transaction (`batch-committer.ts`), and read what has been committed meanwhile.
import { StrettoError } from '../../base/errors/errors.ts'
import { UsageError } from '../../base/errors/usage-error.ts'
import type { Client } from '../../client/client.ts'
import { decodeText } from '../../client/values/encoding.ts'
import { isCompacted } from '../../client/watch/key-changes.ts'
import { keyBytes } from '../../protocol/kv/key-text.ts'
import { BatchCommitter } from './batch-committer.ts'
import { ClusterHistoryReader } from './history-reader.ts'
import type { TakeTransaction, UndoSelection } from './past-transaction.ts'
import { type CollectorTerms, TransactionCollector } from './transaction-collector.ts'
import type { UndoReport } from './undo-report.ts'
import { UndoRun, type UndoRunTerms } from './undo-run.ts'

export interface UndoWritesTerms extends Pick<UndoSelection, 'from' | 'to' | 'after'>, CollectorTerms, UndoRunTerms {
  /** The last selected revision. By default it is the current one, or the one that the first run has used. */
  readonly until?: number | undefined
  /** Reads transactions from a continuous backup, and returns the revision from which the history must continue. */
  readonly readBackup?: ((selection: UndoSelection, take: TakeTransaction) => Promise<number>) | undefined
  /** Called as soon as a batch is applied. From then on, a failure leaves the undo incomplete. */
  readonly onCommit?: (() => void) | undefined
}

export interface UndoWritesResult {
  readonly report: UndoReport
  /** The last selected revision. */
  readonly until: number
  /** True if `until` was taken from an earlier run of the same command. */
  readonly isRepeated: boolean
}

/** @throws UsageError; StrettoError, such as COMPACTED and PERMISSION_DENIED */
export async function undoWrites(db: Client<Uint8Array>, terms: UndoWritesTerms): Promise<UndoWritesResult> {
  const current = await requireReadOfAllKeys(db)
  const { from, to, after, until = current, readBackup } = terms
  if (Math.max(after, until) > current)
    throw new UsageError(`revision ${Math.max(after, until)} does not exist yet: the cluster is at revision ${current}`)
  const collector = new TransactionCollector({ from, to, after, until, isOpenEnded: terms.until === undefined }, terms)
  const take: TakeTransaction = transaction => collector.take(transaction)
  const history = new ClusterHistoryReader(db, (await readBackup?.(collector.selection, take)) ?? after, take)
  try {
    await history.readWithPrevious(until)
    requireListedRevisions(collector, terms)
    requireClearNames(collector, terms)
    const report = await new UndoRun(db, terms, collector, new BatchCommitter(db, history, terms.onCommit)).run()
    return { report, until: collector.selection.until, isRepeated: collector.selection.until !== until }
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

/** Otherwise a forgotten `*` would set back the very keys that the operator wants to leave. */
function requireClearNames({ selected }: TransactionCollector, { namedKeys = [] }: CollectorTerms): void {
  for (const { key } of namedKeys.filter(({ treatment, isPrefix }) => treatment === 'leave' && !isPrefix)) {
    const keys = selected.flatMap(({ writes }) => writes.map(({ timeline }) => timeline.key))
    if (keys.includes(key) || !keys.some(each => each.startsWith(key))) continue
    const shown = JSON.stringify(decodeText(keyBytes(key)))
    throw new UsageError(`--leave ${shown} is only the beginning of changed keys: append * for a prefix, or omit it`)
  }
}

/** A listed revision that is not selected would otherwise stay without a word. */
function requireListedRevisions({ selected }: TransactionCollector, { revisions = new Set() }: CollectorTerms): void {
  const found = new Set(selected.map(({ revision }) => revision))
  const missing = [...revisions].find(revision => !found.has(revision))
  if (missing !== undefined)
    throw new UsageError(`revision ${missing} is not among the transactions that have changed the selected keys`)
}
