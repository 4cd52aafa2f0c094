// Reads the changes of the compaction revision for an etcd watch that starts there. The protocol of our own clients has
// no such request, so the changes come directly from the state machine of this node.
import { toPromise } from '../../base/process/to-promise.ts'
import type { Client } from '../../client/client.ts'
import { etcdLeaseId, type KeyBounds } from '../../etcd/node-view.ts'
import { type Event, eventType } from '../../etcd/wire/messages.ts'
import { keyBytes, keyText } from '../../protocol/kv/key-text.ts'
import type { ChangesPage, KeyChange } from '../../state/kv/history/changes.ts'
import type { KvMachine } from '../../state/kv/kv-machine.ts'

/**
 * @param db - A client with the permissions of the caller.
 * @throws StrettoError COMPACTED, PERMISSION_DENIED
 */
export async function readCompactedEvents<V>(
  machine: Pick<KvMachine, 'changes'>,
  db: Client<V>,
  revision: number,
  bounds: KeyBounds
): Promise<Partial<Event>[]> {
  // The state machine does not know the caller, so a read of the same range checks the permission.
  for await (const _ of db.range({ ...bounds, limit: 1, keysOnly: true }));
  const from = keyText(bounds.from)
  const to = bounds.to === undefined ? null : keyText(bounds.to)
  const cursor = machine.changes({
    after: revision - 1,
    upTo: revision,
    includesCompacted: true,
    wants: key => key >= from && (to === null || key < to),
    previous: false,
    previousBytesMax: 0
  })
  try {
    // A revision is never split, so all pages before the last one are empty.
    for (;;) {
      const { each, last } = await toPromise<ChangesPage>(done => cursor.next(Number.POSITIVE_INFINITY, done))
      if (last) return each.flatMap(({ changes }) => changes.map(change => eventOf(change, revision)))
    }
  } finally {
    cursor.close()
  }
}

function eventOf({ key, value, createRevision, version, leaseId }: KeyChange, modRevision: number): Partial<Event> {
  const kv = { key: keyBytes(key), modRevision }
  if (value === null) return { type: eventType.delete, kv }
  return { type: eventType.put, kv: { ...kv, value, createRevision, version, lease: etcdLeaseId(leaseId) } }
}
