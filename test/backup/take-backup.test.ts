// A takeover of a continuous backup counts only if its owner stays silent until the claim is complete.
import { t } from 'tap'
import { OwnerWatch } from '../../lib/backup/lease/owner-watch.ts'
import { revisionStep, type Takeover, takeBackup } from '../../lib/backup/lease/take-backup.ts'
import { claimGeneration, readBackupHead, writeBackupHead } from '../../lib/backup/objects/lineage.ts'
import { headName, ownerName, partName, stateDirectory } from '../../lib/backup/objects/object-names.ts'
import { usualPace } from '../../lib/backup/pace.ts'
import { ColdStart } from '../../lib/backup/start/cold-start.ts'
import type { ObjectStore } from '../../lib/backup/stores/object-store.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { noMembership } from '../../lib/raft/membership.ts'
import { MemoryBucket } from '../helpers/sim/object-store.ts'
import { hurried } from '../helpers/time/auto-advancing-time.ts'
import { VirtualTime } from '../helpers/time/virtual-time.ts'

const next = { cluster: 'b'.repeat(32), number: 2 }

/** An owner that has been silent for long enough. The hooks run before the requests of the next one. */
async function silentOwner(isEphemeral = true) {
  const bucket = new MemoryBucket()
  const plain = bucket.reader(realEnv())
  const record = { cluster: 'a'.repeat(32), parent: null, revision: 0, time: 1, ...(isEphemeral && { isEphemeral }) }
  const owner = await claimGeneration(plain, 1, record)
  let nonce = 0
  const renew = (): Promise<void> =>
    writeBackupHead(plain, owner, { nonce: ++nonce, isClosed: false, revision: 0, promised: 0, restorable: null })
  await renew()
  const hooks = {
    write: async (_name: string, _isOnce?: boolean): Promise<void> => {},
    list: async (): Promise<void> => {}
  }
  const store: ObjectStore = {
    url: plain.url,
    get: name => plain.get(name),
    list: (prefix, range) => hooks.list().then(() => plain.list(prefix, range)),
    directories: prefix => plain.directories(prefix),
    remove: name => plain.remove(name),
    keepsVersions: probe => plain.keepsVersions(probe),
    put: (name, bytes, isOnce) => hooks.write(name, isOnce).then(() => plain.put(name, bytes)),
    create: (name, bytes) => hooks.write(name).then(() => plain.create(name, bytes))
  }
  let now = 0
  const watch = new OwnerWatch(store, { now: () => (now += 500) }, usualPace, { isEphemeral })
  while ((await watch.observe(owner)) !== 'stopped');
  return {
    bucket,
    plain,
    owner,
    store,
    hooks,
    renew,
    observe: () => watch.observe(owner),
    take: (terms: Partial<Takeover> = {}) =>
      takeBackup({ store, watch, secrets: {}, cluster: next.cluster, founders: 'n1', time: 2, ...terms }),
    /** A claim is void while the nonce of its head is 0. */
    isValid: async () => ((await readBackupHead(plain, next))?.nonce ?? 0) > 0
  }
}

t.test('the generation after a silent owner is claimed, and closed at once if nobody will use it', async t => {
  for (const isEnd of [false, true]) {
    const { take, plain } = await silentOwner()
    t.match(await take(isEnd ? { isEnd } : {}), { ...next, parent: null, revision: 0, isEphemeral: true })
    t.match(await readBackupHead(plain, next), { nonce: 1, isClosed: isEnd })
  }
})

t.test('a successor begins with the data of the owner, above every revision that the owner has seen', async t => {
  const { take, bucket, owner } = await silentOwner()
  const state = stateDirectory(owner, { index: 5, time: 1, revision: 0, chain: 1, bytes: 1 }, 0)
  bucket.objects.set(state + partName(0, true), new Uint8Array(1))
  t.match(await take(), { parent: { cluster: owner.cluster, generation: 1, index: 5 }, revision: revisionStep })
})

t.test('the store must not repeat the head that makes a claim valid, since a late one would hide a newer', async t => {
  const { take, hooks } = await silentOwner()
  let isLastHeadOnce: boolean | undefined
  hooks.write = async (name, isOnce) => void (name === headName(next) && (isLastHeadOnce = isOnce))
  t.match(await take(), next)
  t.equal(isLastHeadOnce, true)
})

t.test('an owner that has written since the last look is not disturbed by a claim', async t => {
  for (const isObserved of [false, true]) {
    const { take, renew, observe, bucket } = await silentOwner()
    await renew()
    if (isObserved) await observe()
    t.equal(await take(), null)
    t.notOk(bucket.objects.has(ownerName(2)), 'a record would keep the owner from renewing its lease')
  }
})

t.test('a claim is void if the owner writes while it is made, or if it is not confirmed', async t => {
  const overtaken = await silentOwner()
  overtaken.hooks.write = async name => void (name === ownerName(2) && (await overtaken.renew()))
  t.strictSame([await overtaken.take(), await overtaken.isValid()], [null, false])
  const withdrawn = await silentOwner()
  t.strictSame([await withdrawn.take({ confirm: () => false }), await withdrawn.isValid()], [null, false])
})

t.test('a record of another cluster, or of an earlier attempt, is not the own claim', async t => {
  for (const other of [{ cluster: 'c'.repeat(32) }, { time: 1 }]) {
    const { take, hooks, plain, isValid } = await silentOwner()
    const record = { cluster: next.cluster, parent: null, revision: revisionStep, time: 2, ...other }
    hooks.write = async name => void (name === ownerName(2) && (await claimGeneration(plain, 2, record)))
    t.strictSame([await take(), await isValid()], [null, false])
  }
})

t.test('the head that makes a claim valid is written up to six times, each with another nonce', async t => {
  const failing = async (failures: number) => {
    const site = await silentOwner()
    let left = failures
    site.hooks.write = async name => {
      if (name === headName(next) && site.bucket.objects.has(ownerName(2)) && left-- > 0) throw new Error('no answer')
    }
    return site
  }
  const slow = await failing(5)
  t.match(await slow.take(), next)
  t.match(await readBackupHead(slow.plain, next), { nonce: 6 })
  await t.rejects((await failing(6)).take(), { message: 'no answer' })
})

t.test('a cluster that restores the backup claims nothing if the owner returns while it plans', async t => {
  const firstStep = async (returns: boolean): Promise<string> => {
    const { bucket, store, owner, hooks, renew } = await silentOwner(false)
    const state = stateDirectory(owner, { index: 1, time: 1, revision: 1, chain: 1, bytes: 1 }, 0)
    bucket.objects.set(state + partName(0, true), new Uint8Array(1))
    const halt = new AbortController()
    const coldStart = new ColdStart({
      env: hurried(new VirtualTime(), 'n1'),
      store,
      options: { id: 'n1', restoreFromBackup: true },
      pace: usualPace,
      wallTime: () => 2,
      warn: () => {},
      waits: reason => {
        // While it watches the owner it lists nothing, so its next listing belongs to the plan.
        if (!reason.includes('makes sure')) halt.abort(reason)
        else if (returns) hooks.list = renew
      },
      runtime: () => null,
      restart: () => {},
      halt: halt.signal
    })
    hooks.write = async name => void (name === ownerName(2) && halt.abort('it claims'))
    const cluster = { clusterId: next.cluster, membership: noMembership }
    // It is halted before it needs a disk.
    await t.rejects(coldStart.runParts(null as never, false).beginLog!(cluster, null as never))
    return halt.signal.reason as string
  }
  t.equal(await firstStep(false), 'it claims')
  t.match(await firstStep(true), /^cluster a+ still writes into /)
})
