// Prints the result of `stretto undo --writes` as one JSON object, which lists every selected transaction.
import { tupleKeyText } from '../../../lib/console/keys/tuple-key-text.ts'
import { jsonOfBytes, textOfBytes } from '../../../lib/node/json-entry.ts'
import { keyBytes } from '../../../lib/protocol/kv/key-text.ts'
import { isOverdue, partsOfJobKey } from '../../../lib/queue/bulk/job-changes.ts'
import { decodeJob } from '../../../lib/queue/format/job-record.ts'
import type { StoredJob } from '../../../lib/queue/format/job-transitions.ts'
import type { NamedKey } from '../../../lib/undo/writes/numbers.ts'
import type { SelectedTransaction, SelectedWrite } from '../../../lib/undo/writes/selected-transaction.ts'
import type { UndoDecision } from '../../../lib/undo/writes/undo-rule.ts'
import type { UndoWritesResult } from '../../../lib/undo/writes/undo-writes.ts'
import { formatText, outputDrained } from '../output/print.ts'

export interface PrintedUndo extends UndoWritesResult {
  readonly after: number
  readonly isPreview: boolean
  readonly namedKeys: readonly NamedKey[]
  /** The wall clock, in milliseconds since 1970. */
  readonly now: number
}

const firstKeysMax = 20

/** Writes the transactions one by one, because all values together may exceed the longest possible string. */
export async function printUndoJson(undo: PrintedUndo): Promise<void> {
  process.stdout.write(`${formatText(JSON.stringify(summaryOf(undo))).slice(0, -1)},"selected":[`)
  let separator = ''
  for (const [transaction, decision] of undo.report.decisions) {
    process.stdout.write(separator + formatText(JSON.stringify(jsonOfTransaction(transaction, decision))))
    separator = ','
    await outputDrained()
  }
  process.stdout.write(']}\n')
}

function summaryOf({ report, after, until, isPreview, now }: PrintedUndo): object {
  const { undone, alreadyUndone, internal, left, removedJobs, returnedJobs, untouchedJobs, keys } = report
  return {
    written: !isPreview,
    at: after,
    until,
    transactions: undone,
    keys: keys.size,
    alreadyUndone,
    internal,
    left,
    expired: report.expiredKeys,
    removedJobs: removedJobs.length,
    returnedJobs: returnedJobs.length,
    untouchedJobs: untouchedJobs.length,
    first: [...keys]
      .slice(0, firstKeysMax)
      .map(([key, value]) => ({ ...jsonOfKey(key), action: typeof value === 'string' ? 'delete' : 'put' })),
    counters: [...report.counters].map(jsonOfKey),
    leftKeys: [...report.leftKeys].map(jsonOfKey),
    kept: report.kept.map(({ key, isPartial, isNumber = false, ...rest }) => ({
      ...rest,
      ...jsonOfKey(key),
      partial: isPartial,
      number: isNumber
    })),
    jobs: [
      ...returnedJobs.map(({ key, job }) => ({ ...jsonOfJob(key), action: 'return', ...jsonOfTime(job, now) })),
      ...removedJobs.map(key => ({ ...jsonOfJob(key), action: 'remove' })),
      ...untouchedJobs.map(({ key, reason }) => ({ ...jsonOfJob(key), action: 'skip', reason }))
    ]
  }
}

function jsonOfTransaction({ revision, writes, jobs, ranJobs }: SelectedTransaction, { kind }: UndoDecision): object {
  const jobKeys = new Set([...jobs.map(({ timeline }) => timeline.key), ...ranJobs])
  return { revision, outcome: kind, changes: writes.map(jsonOfWrite), jobs: [...jobKeys].map(jsonOfJob) }
}

function jsonOfWrite({ timeline, previous, value }: SelectedWrite): object {
  const values = value !== undefined && { ...jsonOfValue('old', previous?.value ?? null), ...jsonOfValue('new', value) }
  return { ...jsonOfKey(timeline.key), ...values }
}

function jsonOfValue(name: string, value: Uint8Array | null): object {
  return value === null ? { [name]: null } : jsonOfBytes(name, value)
}

function jsonOfKey(key: string): object {
  const bytes = keyBytes(key)
  return { ...jsonOfBytes('key', bytes), tuple: tupleKeyText(textOfBytes(bytes) ?? '') ?? undefined }
}

function jsonOfJob(key: string): object {
  const { namespace, name, id } = partsOfJobKey(key)
  return {
    ...jsonOfBytes('namespace', keyBytes(namespace)),
    ...jsonOfBytes('queue', keyBytes(name)),
    ...jsonOfBytes('id', keyBytes(id))
  }
}

function jsonOfTime(job: StoredJob, now: number): object {
  return { time: decodeJob(job.record)?.time, overdue: isOverdue(job, now) }
}
