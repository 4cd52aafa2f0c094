// Stores what a handler has returned, and waits for it.
import { StrettoError } from '../../base/errors.ts'
import { quote } from '../../base/message-text.ts'
import { addAbortListener, removeAbortListener } from '../../client/core/call.ts'
import { encodeValue, json } from '../../client/encoding.ts'
import { withRetries } from '../../client/lock/wait-queue.ts'
import { checkSize, valueBytesMax } from '../../protocol/kv/fields.ts'
import { hasCode } from '../format/error-text.ts'
import type { KeyWrite } from '../format/job-moves.ts'
import { emptyValue, recordOf } from '../format/job-record.ts'
import { deadKey, jobKey, resultKey } from '../format/queue-keys.ts'
import type { JobClaim, JobTable } from './job-table.ts'

/** How a job has ended: the result of `result`. */
export type JobEnd =
  | { readonly state: 'completed'; readonly value: unknown }
  | { readonly state: 'dead'; readonly error: string }

/** @throws StrettoError BAD_REQUEST or TOO_LARGE if the job keeps its result, and JSON cannot hold it */
export function resultWrites({ id, record }: JobClaim, result: unknown): KeyWrite[] {
  if (record.resultMs === undefined) return []
  const value = result === undefined ? emptyValue : encodeValue(json, result)
  checkSize('result of the job', value.length, valueBytesMax)
  return [{ key: resultKey(id), value, ttl: record.resultMs }]
}

/** Rejects with TIMED_OUT after `waitMs`, and with the reason of `signal`. */
export async function awaitResult(
  jobs: JobTable,
  id: string,
  waitMs: number,
  signal: AbortSignal | undefined
): Promise<JobEnd | null> {
  signal?.throwIfAborted()
  const waiting = new AbortController()
  const abort = (): void => waiting.abort(signal?.reason)
  const late = (): void =>
    waiting.abort(
      new StrettoError('TIMED_OUT', `the job ${quote(id)} has not ended within ${waitMs} ms`, { fate: 'not-applied' })
    )
  const cancel = waitMs === Infinity ? null : jobs.env.after(waitMs, late)
  if (signal !== undefined) addAbortListener(signal, abort)
  try {
    return await follow(jobs, id, waiting.signal)
  } finally {
    cancel?.()
    if (signal !== undefined) removeAbortListener(signal, abort)
  }
}

async function follow({ store }: JobTable, id: string, signal: AbortSignal): Promise<JobEnd | null> {
  for (;;) {
    const keys = [jobKey(id), resultKey(id)]
    const [job = null, result = null] = await withRetries(timeout => store.getMany(keys, { timeout, signal }), signal)
    const record = recordOf(job)
    if (record === null) {
      if (result === null) return null
      return { state: 'completed', value: result.value.length === 0 ? undefined : json.decode(result.value) }
    }
    if (record.position === deadKey(id)) return { state: 'dead', error: record.error ?? '' }
    // The record may be older than the history, so the watch begins at a revision that is read now.
    const { entry, revision } = await withRetries(timeout => store.read(jobKey(id), { timeout, signal }), signal)
    if (entry?.modRevision !== job!.modRevision) continue
    try {
      for await (const _ of store.watch({ key: jobKey(id), fromRevision: revision + 1, lost: 'throw', signal })) break
    } catch (error) {
      if (!hasCode(error, 'COMPACTED')) throw error
    }
    signal.throwIfAborted()
  }
}
