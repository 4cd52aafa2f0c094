// What a process verifies about the location of its backup, and what `stretto snapshot prepare` stores there.
import { randomFillSync } from 'node:crypto'
import { t } from 'tap'
import { LocationGuard } from '../../lib/backup/access/location-guard.ts'
import { prepareLocation, requirePrepared } from '../../lib/backup/access/prepared-location.ts'
import { withEncryption } from '../../lib/backup/objects/encrypted-store.ts'
import { claimGeneration, readLineage } from '../../lib/backup/objects/lineage.ts'
import { ownerName } from '../../lib/backup/objects/object-names.ts'
import { reencryptObjects } from '../../lib/backup/reencrypt.ts'
import type { ObjectStore } from '../../lib/backup/stores/object-store.ts'
import type { S3Answer, S3Request } from '../../lib/backup/stores/s3-store.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { MemoryBucket, s3Fault } from '../helpers/sim/object-store.ts'

const cluster = 'a'.repeat(32)
const unprepared = { name: 'UsageError', message: /is not prepared: .*stretto snapshot prepare s3:\/\/simulated/ }
const claim = (store: ObjectStore, number = 1) =>
  claimGeneration(store, number, { cluster, parent: null, revision: 0, time: 1 })

class Bucket extends MemoryBucket {
  readonly store = this.reader(realEnv())
  refused: 'LIST' | 'GET' | 'CREATE' | 'PUT' | 'DELETE' | null = null

  get names(): string[] {
    return [...this.objects.keys()]
  }

  override answer(request: S3Request): S3Answer {
    const kind = request.query ? 'LIST' : request.headers?.['if-none-match'] ? 'CREATE' : request.method
    return kind === this.refused ? s3Fault(403, 'AccessDenied') : super.answer(request)
  }

  guarded(requiresPrepared: boolean, hasCluster = false): ObjectStore {
    return new LocationGuard({ env: realEnv(), requiresPrepared, hasCluster: () => hasCluster }).protect(this.store)
  }
}

t.test('a location is refused until it is prepared, and preparing it again changes nothing', async t => {
  const bucket = new Bucket()
  const store = bucket.guarded(true)
  await t.rejects(claim(store), unprepared)
  t.same(bucket.names, [])
  t.same(await prepareLocation(bucket.store, 1), { url: 's3://simulated', warnings: [] })
  t.same(bucket.names, ['prepared'])
  await claim(store)
  const before = new Map(bucket.objects)
  await prepareLocation(bucket.store, 2)
  t.same(bucket.objects, before)
})

t.test('a backup counts as prepared, and other objects do not', async t => {
  const holding = (name: string): Promise<void> => {
    const bucket = new Bucket()
    bucket.objects.set(name, Buffer.from(cluster))
    return requirePrepared(bucket.store)
  }
  await t.resolves(holding(ownerName(1)), 'in the first layout')
  await t.resolves(holding(`${cluster}/0000000000000003/state/part`), 'after the loss of its record')
  for (const name of ['shop/prepared', 'prepared-meals', 'probe-0000000000000001', 'owner/photo'])
    await t.rejects(holding(name), unprepared, name)
})

t.test('a bucket that refuses a listing is not reported as unprepared', async t => {
  const bucket = new Bucket()
  bucket.refused = 'LIST'
  await t.rejects(requirePrepared(bucket.store), { name: /^Error$/, message: /AccessDenied/ })
})

t.test('only credentials that could keep a backup prepare a location', async t => {
  for (const refused of ['LIST', 'GET', 'CREATE', 'PUT'] as const) {
    const bucket = Object.assign(new Bucket(), { refused })
    const message = refused === 'PUT' ? /could not be replaced.*AccessDenied.*retention policy/ : /AccessDenied/
    await t.rejects(prepareLocation(bucket.store, 1), { message }, refused)
    t.notOk(bucket.objects.has('prepared'))
  }
  const bucket = Object.assign(new Bucket(), { refused: 'DELETE' as const })
  t.match(await prepareLocation(bucket.store, 1), { warnings: [/cannot be removed.*AccessDenied/] })
  t.ok(bucket.objects.has('prepared'))
})

t.test('the mark needs no key, and a change of the key leaves it alone', async t => {
  const bucket = new Bucket()
  const keys = [new Uint8Array(32)]
  const encrypted = withEncryption(bucket.store, keys, randomFillSync)
  await prepareLocation(bucket.store, 1)
  await t.resolves(requirePrepared(encrypted))
  await claim(encrypted)
  await t.resolves(prepareLocation(bucket.store, 1))
  t.match(await reencryptObjects(bucket.store, keys, randomFillSync, () => {}), { rewritten: 0 })
  t.ok(bucket.objects.has('prepared'))
})

t.test('a running cluster fills an emptied location again, and a new one does not begin there', async t => {
  const bucket = new Bucket()
  await claim(bucket.guarded(false))
  const [member, waiting] = [bucket.guarded(true, true), bucket.guarded(true)]
  for (const store of [member, waiting]) t.equal((await readLineage(store)).length, 1)
  bucket.objects.clear()
  await t.rejects(claim(waiting), unprepared)
  t.same(await readLineage(bucket.store), [])
  t.match(await claim(member), { number: 1 })
})

t.test('a new cluster claims no generation until it can replace an object', async t => {
  const bucket = new Bucket()
  const store = bucket.guarded(false)
  bucket.refused = 'PUT'
  for (const number of [1, 2]) await t.rejects(claim(store, number), { message: /could not be replaced/ })
  t.same(await readLineage(bucket.store), [])
  t.equal(bucket.names.filter(name => name.startsWith('probe-')).length, 1, 'the attempts share one object')
  bucket.refused = null
  t.match(await claim(store), { number: 1 })
  bucket.refused = 'PUT'
  t.match(await claim(store, 2), { number: 2 }, 'one successful trial is enough')
})
