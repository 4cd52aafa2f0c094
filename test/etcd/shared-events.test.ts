// Events that several watches of etcd's API see: encoded once, and never mixed up.
import { t } from 'tap'
import type { Change, PutChange } from '../../lib/client/watch/watch-options.ts'
import { SharedEvents } from '../../lib/etcd/store/shared-events.ts'
import { event, watchResponse } from '../../lib/etcd/wire/messages.ts'

const bytes = (text: string): Uint8Array => Buffer.from(text)
const entry = { key: 'a', value: bytes('new'), createRevision: 1, modRevision: 7, version: 2, leaseId: 0 }
const put: PutChange<Uint8Array> = { type: 'put', entry }

t.test('watches with the same view of a change share its event, and others get their own', async t => {
  const events = new SharedEvents()
  const shared = events.of(put)
  t.equal(events.of({ ...put, entry: { ...entry } }), shared)
  const others: readonly Change<Uint8Array>[] = [
    { ...put, previous: { ...entry, value: bytes('old'), modRevision: 1, version: 1 } },
    { ...put, entry: { ...entry, modRevision: 8 } },
    { type: 'delete', entry: { ...entry, value: null } },
    { ...put, entry: { ...entry, key: '\ufffd', keyBytes: Buffer.of(0xff) } },
    { ...put, entry: { ...entry, key: '\ufffd', keyBytes: Buffer.of(0xfe) } }
  ]
  const seen = others.map(change => event.encode(events.of(change)).toString('hex'))
  t.equal(new Set([...seen, event.encode(shared).toString('hex')]).size, others.length + 1)
})

t.test('a shared event reads as one that is encoded for each response', async t => {
  const shared = new SharedEvents().of(put)
  const response = { watchId: 3, events: [shared, shared] }
  const plain = { ...response, events: response.events.map(each => ({ ...each })) }
  t.strictSame(watchResponse.encode(response), watchResponse.encode(plain))
})
