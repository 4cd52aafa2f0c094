// The receipt by which a later run recognizes the transactions that `undo --writes` itself has committed.
//
// Values alone cannot show that, since an application may also set a key back to an earlier value. So each transaction
// of an undo puts a receipt under one fixed key. Later runs read the receipts from the history or the backup, which
// means that the key itself need not stay.
//
// A receipt is this msgpack array:
//   [1, from, to | null, after, until, 1 if open-ended, decided at, [[key, revision], ...],
//    raised | null, lowered | null].
// The last two are the keys of a counter that the transaction has raised, and of one that it has set back.
// An empty value takes nothing back. It only gives the key a revision that the next transaction can compare.
import { isBytes } from '../../base/bytes.ts'
import { UsageError } from '../../base/usage-error.ts'
import { reservedPrefix } from '../../client/reserved-keys.ts'
import { malformedError, readList, readNumber } from '../../protocol/kv/fields.ts'
import { keyBytes, keyText } from '../../protocol/kv/key-text.ts'
import { type MsgpackValue, pack, unpack } from '../../protocol/msgpack.ts'
import type { CounterKeys } from './counter-rule.ts'
import type { PastTransaction, UndoSelection } from './past-transaction.ts'

/** The key lies among those of locks, because typed namespaces of earlier releases already leave these out. */
export const receiptKey = `${reservedPrefix('lock', 'stretto-undo')}receipt`
const format = 1

/** A key has got back the entry that it had directly before this revision. */
export type Rewind = readonly [key: string, revision: number]

export interface UndoReceipt {
  readonly selection: UndoSelection
  /** The last revision that the run had read when it decided on this transaction. */
  readonly decidedAt: number
  readonly rewinds: readonly Rewind[]
  readonly counters: CounterKeys
}

export function packReceipt({ selection, decidedAt, rewinds, counters }: UndoReceipt): Uint8Array {
  const { from, to, after, until, isOpenEnded } = selection
  const keys = rewinds.map(([key, revision]) => [keyBytes(key), revision])
  return pack([
    format,
    keyBytes(from),
    bytesOrNull(to),
    after,
    until,
    Number(isOpenEnded),
    decidedAt,
    keys,
    bytesOrNull(counters.raised),
    bytesOrNull(counters.lowered)
  ])
}

/**
 * Returns null for a transaction that no undo has committed.
 * @throws UsageError if the receipt has an unknown format
 */
export function receiptOf({ revision, changes }: PastTransaction): UndoReceipt | null {
  const bytes = changes.find(({ key }) => key === receiptKey)?.value
  if (bytes == null || bytes.length === 0) return null
  try {
    const fields = readList(unpack(bytes), 'a receipt')
    const [version, from, to, after, until, isOpenEnded, decidedAt, keys, raised, lowered] = fields
    if (version !== format) throw malformedError('another format')
    const range = { from: textOf(from), to: textOrNull(to) }
    const pairs = readList(keys, 'a receipt').map(pair => readList(pair, 'a receipt'))
    return {
      selection: { ...range, after: revisionOf(after), until: revisionOf(until), isOpenEnded: isOpenEnded === 1 },
      decidedAt: revisionOf(decidedAt),
      rewinds: pairs.map(([key, before]) => [textOf(key), revisionOf(before)]),
      counters: { raised: textOrNull(raised), lowered: textOrNull(lowered) }
    }
  } catch (cause) {
    throw new UsageError(
      `cannot read what the undo at revision ${revision} has taken back: use the release that ran it`,
      { cause }
    )
  }
}

function bytesOrNull(key: string | null): Uint8Array | null {
  return key === null ? null : keyBytes(key)
}

function textOrNull(field: MsgpackValue | undefined): string | null {
  return field === null ? null : textOf(field)
}

function textOf(field: MsgpackValue | undefined): string {
  if (!isBytes(field)) throw malformedError('a key that is not binary')
  return keyText(field)
}

function revisionOf(field: MsgpackValue | undefined): number {
  return readNumber(field, 'a revision', 1)
}
