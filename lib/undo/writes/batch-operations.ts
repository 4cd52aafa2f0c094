// Turns a batch into the comparisons and operations of one transaction.
import { type Client, cmp, op } from '../../client/client.ts'
import { putOfAnySize } from '../../client/put-value.ts'
import type { Comparison } from '../../client/txn/comparisons.ts'
import { Op } from '../../client/txn/operations.ts'
import { keyBytes } from '../../protocol/kv/key-text.ts'
import { partsOfJobKey, removingMove, returningMove } from '../../queue/bulk/job-changes.ts'
import { Wakes } from '../../queue/format/group-tickets.ts'
import { writeOperationsOf } from '../../queue/format/job-moves.ts'
import { replacementKey, type Stamp } from '../../queue/format/queue-keys.ts'
import { type Operation, when } from '../../queue/format/steps.ts'
import type { KeyTimeline } from './key-timeline.ts'
import type { SelectedJob, SelectedWrite } from './selected-transaction.ts'
import type { UndoBatch } from './undo-batch.ts'

/** These hold as long as nothing has happened after the revision `decidedAt` that would change a decision. */
export function comparisonsOfBatch(batch: UndoBatch, decidedAt: number): Comparison<Uint8Array>[] {
  return [
    ...[...batch.restored.keys()].map(({ key, modRevision }) => cmp(keyBytes(key)).modRevision.eq(modRevision)),
    // A total may change all the time. The subtraction requires only that it has not been deleted.
    ...onlySubtracted(batch).flatMap(({ key }) => {
      const total = cmp(keyBytes(key))
      return [total.exists(), total.createRevision.lt(decidedAt + 1)]
    }),
    ...[...batch.jobs.values()].flatMap(job => comparisonsOfJob(job, decidedAt))
  ]
}

/** @param stamp - Ranks the tickets of the groups that get or lose a job. */
export function operationsOfBatch(db: Client<Uint8Array>, batch: UndoBatch, stamp: Stamp): Operation[] {
  const queues = new Map<string, SelectedJob[]>()
  for (const job of batch.jobs.values()) {
    const { prefix } = partsOfJobKey(job.timeline.key)
    if (!queues.has(prefix)) queues.set(prefix, [])
    queues.get(prefix)!.push(job)
  }
  return [
    ...[...batch.restored.values()].map(write => restoringOperation(write, batch)),
    ...onlySubtracted(batch).map(total => op.add(keyBytes(total.key), Number(-batch.subtracted.get(total)!.sum))),
    ...[...queues].map(([prefix, jobs]) => inNamespace(db, prefix, operationsOfQueue(jobs, stamp)))
  ]
}

function onlySubtracted({ subtracted, restored }: UndoBatch): KeyTimeline[] {
  return [...subtracted.keys()].filter(timeline => !restored.has(timeline))
}

function restoringOperation(write: SelectedWrite, batch: UndoBatch): Operation {
  const key = keyBytes(write.timeline.key)
  const value = batch.valueAfter(write.timeline)
  const expiry = write.previous === null ? 'absent' : batch.expiryOf(write.previous)
  return typeof value === 'string' || typeof expiry === 'string' ? op.delete(key) : putOfAnySize(key, value, expiry)
}

/** A claim or a removal deletes the key at which the job waits. Any other step writes its record or its replacement. */
function comparisonsOfJob(
  { timeline: { key, location }, before }: SelectedJob,
  decidedAt: number
): Comparison<Uint8Array>[] {
  const { prefix, id } = partsOfJobKey(key)
  const hasReplacement = location?.position === null || before?.position === null
  const records = hasReplacement ? [key, prefix + replacementKey(id)] : [key]
  const unwritten = records.map(record => cmp(keyBytes(record)).modRevision.lt(decidedAt + 1))
  if (location === null) return unwritten
  return [...unwritten, cmp(keyBytes(prefix + (location.position?.key ?? replacementKey(id)))).exists()]
}

function operationsOfQueue(jobs: readonly SelectedJob[], stamp: Stamp): Operation[] {
  const moves = [
    ...jobs.map(({ timeline: { key, location } }) => location && removingMove(partsOfJobKey(key).id, location)),
    ...jobs.map(({ timeline: { key }, before }) => before && returningMove(partsOfJobKey(key).id, before))
  ].filter(move => move !== null)
  const wakes = new Wakes()
  for (const { wake } of moves) if (wake !== undefined) wakes.add(wake)
  // A transaction may write a key only once, so what returns replaces the deletion of the same key.
  const writes = new Map(moves.flatMap(move => move.writes.map(write => [write.key, write])))
  return [...writeOperationsOf([...writes.values()]), ...wakes.steps(() => stamp).values()]
}

function inNamespace(db: Client<Uint8Array>, prefix: string, operations: readonly Operation[]): Operation {
  const { namespace } = db.namespace(keyBytes(prefix)).internals
  return new Op(
    'txn',
    (_, depth) => when([], operations).pack(namespace, depth),
    () => ({})
  )
}
