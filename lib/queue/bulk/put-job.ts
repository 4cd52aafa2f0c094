// Writes a job from its record alone, in one transaction, so that a worker sees all of it or nothing.
//
// The other keys of a queue are derived from its records or belong to its workers. Tools never copy them.
import type { Client } from '../../client/client.ts'
import type { Store } from '../../client/store.ts'
import { cmp } from '../../client/txn/comparisons.ts'
import { decodeText, fromBinaryString, toBinaryString } from '../../client/values/encoding.ts'
import { type Move, operationsOf, waitingMove, withWrites } from '../format/job-moves.ts'
import { decodeJob, emptyValue, isMalformed, type JobRecord, recordOf } from '../format/job-record.ts'
import {
  deadKey,
  frontPriority,
  idOfPosition,
  isRecordKey,
  isReplacementKey,
  type JobQueueKey,
  jobKey,
  limitsKey,
  orderOf,
  parseWaiting,
  pausedKey,
  rankOf,
  replacementKey,
  resultKey,
  splitQueueKey
} from '../format/queue-keys.ts'
import { decodeReplacement } from '../format/replacements.ts'
import { when } from '../format/steps.ts'

interface StoredEntry {
  readonly key: Uint8Array
  readonly value: Uint8Array
}

/**
 * Says how a tool must write a key back. A `job` is a record or a replacement, which `putJob` writes. A `plain` key is
 * copied as it is, such as an application's key, a result or the settings of a group. The other keys of a queue are
 * `derived`.
 */
export function roleOf({ key, value }: StoredEntry): 'job' | 'plain' | 'derived' {
  const rest = splitQueueKey(toBinaryString(key))?.rest
  if (rest === undefined) return 'plain'
  if (isRecordKey(rest) || isReplacementKey(rest)) return value.length === 0 ? 'plain' : 'job'
  return rest === pausedKey || rest.startsWith(resultKey('')) || rest.startsWith(limitsKey('')) ? 'plain' : 'derived'
}

/**
 * A job that was active waits again. Returns false if its record is not at `ifRevision`, where 0 means absent.
 * @param key - That of the record.
 */
export async function putJob(
  db: Client<Uint8Array>,
  key: JobQueueKey,
  record: Uint8Array,
  ifRevision = 0
): Promise<boolean> {
  const queue = db.namespace(fromBinaryString(key.prefix))
  const rest = decodeText(fromBinaryString(key.rest))
  if (isReplacementKey(rest)) return await putReplacement(queue, idOfPosition(rest), record)
  const id = rest.slice(jobKey('').length)
  const operations = operationsOf(moveOf(id, record), { time: Date.now(), order: 0 })
  const step = when([cmp(jobKey(id)).modRevision.eq(ifRevision)], operations)
  const { responses } = await queue.txn().then(step).commit()
  return responses[0]!.succeeded
}

/** A worker lets the replacement take over. False if its id has a replacement, or another job than it was meant for. */
function putReplacement(queue: Store<Uint8Array>, id: string, replacement: Uint8Array): Promise<boolean> {
  return queue.transact(async tx => {
    const [entry = null, present = null] = await tx.getMany([jobKey(id), replacementKey(id)])
    const job = recordOf(entry)
    if (present !== null || (job !== null && job.nonce !== decodeReplacement(replacement).follows)) return false
    tx.put(replacementKey(id), replacement)
    return true
  })
}

/**
 * The jobs of groups, which are held back until all other keys are written. Records come in the order of their ids, but
 * a worker may start a job as soon as it is written. So the pause and the limits of its group must be there before it,
 * and so must the jobs that precede it. Replacements come last, so that no job can run after its replacement.
 */
export class GroupedJobs<Entry extends StoredEntry> {
  readonly #held: { readonly rank: string; readonly entry: Entry }[] = []

  /** Keeps the entry and returns true if it is a replacement, or the record of a job of a group that is not dead. */
  holds(entry: Entry): boolean {
    const rank = roleOf(entry) === 'job' ? heldRankOf(entry) : null
    if (rank === null) return false
    // The bytes are copied, because a view would keep the whole page of results in memory.
    this.#held.push({
      rank,
      entry: { ...entry, key: new Uint8Array(entry.key), value: new Uint8Array(entry.value) }
    })
    return true
  }

  inOrder(): Entry[] {
    return this.#held.toSorted((a, b) => (a.rank < b.rank ? -1 : 1)).map(({ entry }) => entry)
  }
}

/** Null for a job that need not be held back. */
function heldRankOf({ key, value }: StoredEntry): string | null {
  // A tilde sorts behind all ranks.
  if (isReplacementKey(splitQueueKey(toBinaryString(key))!.rest)) return '~'
  const job = decodeJob(value)!
  if (job.group === undefined || job.position.startsWith(deadKey(''))) return null
  const priority = holdsGroup(job) ? frontPriority : (job.priority ?? 0)
  return rankOf(priority, { time: job.time, order: 0 }) + job.position
}

/** Whether the job has begun, so that its ordered group runs no other one first. Version 0.3.0 writes no `isHolder`. */
function holdsGroup({ position, isHolder, failures, concurrency }: JobRecord): boolean {
  return isHolder === true || parseWaiting(position).priority === frontPriority || (failures > 0 && concurrency === 1)
}

function moveOf(id: string, bytes: Uint8Array): Move {
  const job = decodeJob(bytes)!
  const { position, time } = job
  if (isMalformed(job) || position === deadKey(id)) {
    const writes = [
      { key: deadKey(id), value: emptyValue },
      { key: jobKey(id), value: bytes }
    ]
    return { writes }
  }
  const stamp = { time, order: orderOf(position) }
  const move = waitingMove(id, job, stamp, parseWaiting(position).isImmediate ? null : time, holdsGroup(job))
  // If only the record was deleted, its old position still exists. Delete it, or the job would have two.
  return move.writes.some(({ key }) => key === position) ? move : withWrites(move, [{ key: position, value: null }])
}
