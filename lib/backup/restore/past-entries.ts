// Reads the entries that a continuous backup has at one moment, without creating a cluster from it.
import { UsageError } from '../../base/errors/usage-error.ts'
import { toPromise } from '../../base/process/to-promise.ts'
import { restoreState, stateIn } from '../../offline/state-directory.ts'
import { withTemporaryDirectory } from '../../offline/temporary-directory.ts'
import type { KeyRange, LeaseId } from '../../protocol/kv/fields.ts'
import { packLeaseQuery } from '../../protocol/kv/lease-queries.ts'
import { packScan } from '../../protocol/kv/queries.ts'
import { readPageContent } from '../../protocol/kv/read-page.ts'
import { pack, unpack } from '../../protocol/msgpack.ts'
import { nodeCaller } from '../../protocol/record.ts'
import type { ReplicatedMachine } from '../../state/replicated-machine.ts'
import type { ScanPage } from '../../state/state-machine.ts'
import { readLineage } from '../objects/lineage.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import { openStateObject } from './read-objects.ts'
import { countObjects, type RestoredMoment, type RestoreProgress, replayPlan } from './restore-cluster.ts'
import { planRestore, type RestoreLimit } from './restore-plan.ts'

/** An entry as it was at an earlier moment. */
export interface EarlierEntry {
  readonly key: Uint8Array
  readonly value: Uint8Array
  /** The lease of the entry; 0 for none. */
  readonly leaseId: LeaseId
  /** When its lease was to expire, in milliseconds since 1970; null without a lease, or if that is unknown. */
  readonly expiresAt: number | null
}

/** Each call reads the entries of the range again, in the order of their keys. */
export type ReadEarlierEntries = (range: KeyRange) => AsyncIterable<EarlierEntry>

const pageBytes = 1_048_576

/**
 * Restores the moment into a temporary directory, which exists while `use` runs.
 * @throws UsageError if the backup does not have that moment; StrettoError CORRUPT
 */
export async function withPastEntries<T>(
  store: ObjectStore,
  limit: RestoreLimit,
  progress: RestoreProgress,
  use: (read: ReadEarlierEntries, moment: RestoredMoment) => Promise<T>
): Promise<T> {
  const plan = await planRestore(store, await readLineage(store), limit)
  const objectRead = countObjects(plan, progress)
  const { kind, snapshot } = await openStateObject(store, plan, objectRead)
  if (kind !== 'key-value')
    throw new UsageError(`${store.url} is the backup of an application's own state machine, which has no keys`)
  return withTemporaryDirectory(async directory => {
    await restoreState(stateIn(directory), snapshot)
    const { machine, moment } = await replayPlan(store, plan, stateIn(directory), objectRead)
    try {
      return await use(range => entriesOf(machine, range, moment.time), moment)
    } finally {
      await toPromise(done => machine.close(done))
    }
  })
}

/** Yields the entries of a range. `time` is the wall-clock time of the restored moment, from which expiries follow. */
async function* entriesOf(
  machine: ReplicatedMachine,
  { from, to }: KeyRange,
  time: number
): AsyncGenerator<EarlierEntry> {
  const source = machine.inner.scan(
    packScan({ from, to, limit: 0, reverse: false, keysOnly: false, atRevision: 0 }),
    nodeCaller
  )
  try {
    for (let isLast = false; !isLast; ) {
      const page = await toPromise<ScanPage>(done => source.page(pageBytes, done))
      isLast = page.last
      for (const { key, value, leaseId } of readPageContent(page.bytes).entries) {
        const expiresAt = leaseId === 0 ? null : time + (await remainingMsOf(machine, leaseId))
        yield { key, value: value!, leaseId, expiresAt }
      }
    }
  } finally {
    source.close()
  }
}

async function remainingMsOf(machine: ReplicatedMachine, id: LeaseId): Promise<number> {
  const request = pack([packLeaseQuery({ op: 'lease', id, afterKey: null, limit: 0 })])
  const answer = await toPromise<Uint8Array>(done => machine.inner.query(request, done, machine.time, nodeCaller))
  const [, lease] = unpack(answer) as readonly [
    revision: number,
    lease: readonly [ttlMs: number, remainingMs: number] | null
  ]
  return lease?.[1] ?? 0
}
