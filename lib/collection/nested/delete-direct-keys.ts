// `deleteRange` of a collection with `nested: false`.
import { StrettoError } from '../../base/errors/errors.ts'
import type { OptimisticRetry } from '../../client/contention/optimistic-retry.ts'
import type { DeleteRangeOptions } from '../../client/options.ts'
import { readPackedList, unpackResult } from '../../client/results.ts'
import type { SessionClient } from '../../client/session-client.ts'
import { readAll } from '../../client/store-requests.ts'
import type { DeleteRangeResult } from '../../client/txn/delete-range.ts'
import { fromBinaryString, type Namespace, toBinaryString } from '../../client/values/encoding.ts'
import { decodeDeleted, type ResultDecoder } from '../../client/write/result-decoders.ts'
import { packCommand, txnStepsMax } from '../../protocol/kv/commands.ts'
import type { KeyRange } from '../../protocol/kv/fields.ts'

/**
 * Nodes cannot leave nested keys out of a range, so this reads the other keys, and deletes them unless the range has
 * got a new key meanwhile.
 */
export async function deleteDirectKeys(
  session: SessionClient,
  namespace: Namespace,
  parts: readonly KeyRange[],
  options: DeleteRangeOptions,
  attempts: OptimisticRetry
): Promise<DeleteRangeResult> {
  const range = { from: parts[0]!.from, to: parts.at(-1)!.to }
  const keysMax = txnStepsMax - parts.length
  const scan = { ...range, keysOnly: true, limit: keysMax + 1, hiddenRangeOf: namespace.hiddenKeysIn(range) }
  const endCall = session.beginCall(attempts.deadline)
  try {
    for (;;) {
      const { timeout, signal = null } = attempts.options
      const { revision, entries } = await readAll(session, { ...scan, timeoutMs: Number(timeout), signal })
      if (entries.length > keysMax)
        throw new StrettoError(
          'TOO_LARGE',
          `the range has more than ${keysMax} keys: delete it in pages, with \`atomic: false\``
        )
      const command = packCommand({
        op: 'txn',
        compares: parts.map(part => ({ target: 'createRevision', relation: 'lt', ...part, operand: revision + 1 })),
        onTrue: entries.map(({ key }) => ({
          op: 'delete',
          key: fromBinaryString(key),
          ifRevision: null,
          previous: false
        })),
        onFalse: []
      })
      const contentBytes = entries.reduce((sum, { key }) => sum + key.length, 0)
      const request = { read: decodeDeletedKeys, namespace, command, contentBytes, condition: 'comparisons' } as const
      const { succeeded, ...result }: DeleteRangeResult & { readonly succeeded: boolean } = await session.sendWrite(
        request,
        { ...options, ...attempts.writeOptions }
      )
      if (succeeded) return result
      await attempts.rest([toBinaryString(range.from)])
    }
  } finally {
    attempts.end()
    endCall()
  }
}

/** The answer of a failed comparison is small, so only that of a deletion can have been too large to keep. */
const decodeDeletedKeys: ResultDecoder = (revision, answer) => {
  if (answer === null) return { succeeded: true, ...(decodeDeleted(revision, null) as object) }
  const [succeeded, responses] = unpackResult(answer)
  const deleted = readPackedList(responses).filter(response => readPackedList(response)[0] === 1).length
  return { succeeded: succeeded === 1, deleted, revision }
}
