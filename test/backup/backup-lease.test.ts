// What the lease of an ephemeral node allows, by its two clocks and the number of voters.
import { t } from 'tap'
import {
  advanceBackupLease,
  type BackupLeaseEvent,
  commitLimit,
  noBackupLease,
  writeRefusal
} from '../../lib/backup/lease/backup-lease.ts'
import type { Generation } from '../../lib/backup/objects/lineage.ts'
import { intervals, usualPace } from '../../lib/backup/pace.ts'

const terms = { url: 's3://test', pace: usualPace, waitForBackup: false }
const generation: Generation = {
  cluster: 'a'.repeat(32),
  number: 2,
  parent: { cluster: 'b'.repeat(32), generation: 1, index: 7 },
  revision: 0,
  time: 0,
  isEphemeral: true,
  record: 'complete',
  hasFirstLayout: false
}
const all = Number.POSITIVE_INFINITY
const at = (now: number, wall = now) => ({ now, wall })
const owned: BackupLeaseEvent = { kind: 'found', tenure: { name: 'owner', generation } }
const renewed = (ms: number): BackupLeaseEvent => ({ kind: 'looked', at: at(ms), hasRenewed: true })
const after = (...events: readonly BackupLeaseEvent[]) => events.reduce(advanceBackupLease, noBackupLease)

t.test('a lease outlasts one missed renewal, and ends before a taker may claim', async t => {
  t.ok(intervals.lease > 2 && intervals.lease < intervals.silence)
})

t.test('the lease ends by either clock, and binds only fewer than three voters', async t => {
  const lease = after(owned, renewed(1_000))
  t.equal(commitLimit(terms, lease, 1, at(10_999)), all)
  t.equal(commitLimit(terms, lease, 2, at(11_000, 0)), null, 'the wall clock was set back')
  t.equal(commitLimit(terms, lease, 1, at(1_001, 11_000)), null, 'the computer was suspended')
  t.equal(commitLimit(terms, noBackupLease, 3, at(0)), all)
})

t.test('a look without a head, and an answer that is late, extend nothing', async t => {
  const looked = after(owned, renewed(0), { kind: 'looked', at: at(9_000), hasRenewed: false })
  t.equal(commitLimit(terms, looked, 1, at(10_000)), null)
  t.equal(commitLimit(terms, after(owned, renewed(8_000), renewed(0)), 1, at(17_000)), all)
})

t.test('a cluster that was replaced commits nothing at any size, whatever arrives later', async t => {
  const replaced: BackupLeaseEvent = { kind: 'found', tenure: { name: 'replaced', generation, successor: 'c' } }
  t.equal(commitLimit(terms, after(replaced, owned, renewed(0)), 5, at(0)), null)
})

t.test('with waitForBackup, fewer than three voters commit only what is uploaded', async t => {
  const waiting = { ...terms, waitForBackup: true }
  t.equal(commitLimit(waiting, after(owned, renewed(0)), 2, at(0)), 7)
  t.equal(commitLimit(waiting, after(owned, renewed(0), { kind: 'kept', index: 9 }), 1, at(0)), 9)
  t.equal(commitLimit(waiting, after(owned), 3, at(0)), all)
})

t.test('a cluster that has begun empty refuses writes until it can be restored', async t => {
  const empty: BackupLeaseEvent = {
    kind: 'found',
    tenure: { name: 'owner', generation: { ...generation, parent: null } }
  }
  t.match(writeRefusal(terms, after(empty), 1, 0), /first full backup/)
  t.equal(writeRefusal(terms, after(empty, { kind: 'kept', index: 1 }), 1, 0), null)
  t.equal(writeRefusal(terms, after(owned), 1, 0), null)
})
