// Pruning removes every earlier value from a backup, and no fault makes it remove what the newest state needs.
import fc from 'fast-check'
import { t } from 'tap'
import { listStates } from '../../lib/backup/objects/catalog.ts'
import { claimGeneration, readLineage } from '../../lib/backup/objects/lineage.ts'
import {
  firstLayoutOf,
  generationPrefix,
  logName,
  ownerName,
  partName,
  stateDirectory
} from '../../lib/backup/objects/object-names.ts'
import { readBack } from '../../lib/backup/restore/read-objects.ts'
import { listRestorableRanges } from '../../lib/backup/restore/restorable-ranges.ts'
import { planRestore } from '../../lib/backup/restore/restore-plan.ts'
import { DirectoryStore } from '../../lib/backup/stores/directory-store.ts'
import type { ObjectStore } from '../../lib/backup/stores/object-store.ts'
import { removeRestorePoints } from '../../lib/backup/upload/prune.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { filesWith } from '../helpers/files-with.ts'
import { backedUp } from '../helpers/sim/backups/uploading-cluster.ts'
import { MemoryBucket } from '../helpers/sim/object-store.ts'

const secret = 'PERSONAL'
const dayMs = 86_400_000

function objectsWithSecret({ objects }: MemoryBucket): string[] {
  return [...objects].filter(([, bytes]) => Buffer.from(bytes).includes(secret)).map(([name]) => name)
}

/** Reads all objects of the newest state, and returns its last record. */
async function restorableIndex(store: ObjectStore): Promise<number> {
  const plan = await planRestore(store, await readLineage(store), {})
  await readBack(store, plan)
  return plan.index
}

/** A cluster whose backup has a replaced value in its log and in a full backup. */
async function withSecret(count: number, isEphemeral: boolean, seed = 1) {
  const setting = await backedUp(count, isEphemeral, { seed })
  const { cluster, clock, db, uploaders, end } = setting
  const makeFullBackup = async (): Promise<void> => {
    clock.offset += dayMs + 1
    await cluster.runAsync(10_000)
  }
  await end(db.put('key', secret))
  await makeFullBackup()
  await end(db.put('key', 'public'))
  const prune = (id = cluster.leader!.id) =>
    end(
      uploaders
        .get(id)!
        .prune()
        .catch((error: Error) => error)
    )
  return { ...setting, makeFullBackup, prune }
}

t.test('a leader prunes under load and with a faulty bucket, and the backup continues', async t => {
  for (const seed of [1, 2, 3, 4]) {
    const { cluster, bucket, store, db, prune, end } = await withSecret(seed > 2 ? 3 : 1, seed % 2 === 0, seed)
    t.match(objectsWithSecret(bucket).join(), '/state/')
    // These records are not uploaded yet when the pruning begins.
    await end(Promise.all([db.put(secret, ''), db.delete(secret)]).then(() => db.put('other', '')))
    const moments: MemoryBucket[] = []
    bucket.onRequest = ({ method }) => {
      if (method === 'DELETE') moments.push(bucket.frozen())
      return 0
    }
    bucket.faultChance = 0.1
    bucket.slowMs = 500
    const load = { isOver: false }
    const write = (): void => {
      if (!load.isOver) void db.put('other', 'value').then(() => cluster.world.after(100, null, write))
    }
    write()
    const pruned = await prune()
    load.isOver = true
    t.same(objectsWithSecret(bucket), [])
    const ranges = await listRestorableRanges(store, await readLineage(store))
    t.match(pruned, { oldestTime: ranges[0]!.from })
    await end(db.put('last', 'value'))
    const { applied } = cluster.leader!.node!
    await cluster.runAsync(10_000)
    t.ok((await restorableIndex(store)) >= applied)
    for (const moment of moments) await t.resolves(restorableIndex(moment.reader(realEnv())))
  }
})

t.test('pruning ends with the reason on a follower, without the bucket, and when the node stops', async t => {
  const { cluster, bucket, uploaders, prune } = await withSecret(3, false)
  const before = objectsWithSecret(bucket)
  t.match(await prune(cluster.nodes.find(node => node !== cluster.leader)!.id), { message: /is not the leader/ })
  bucket.isAway = true
  t.match(await prune(), { message: /SlowDown/ })
  bucket.isAway = false
  await cluster.runAsync(90_000)
  const pruning = prune()
  void uploaders.get(cluster.leader!.id)!.stop()
  t.match(await pruning, { message: /is not the leader/ })
  t.same(objectsWithSecret(bucket), before)
})

t.test('the removal', async t => {
  const { cluster, bucket: original, store, db, makeFullBackup, end } = await withSecret(1, false)
  const { applied } = cluster.leader!.node!
  original.onRequest = ({ method }) => (method === 'DELETE' ? dayMs : 0)
  await makeFullBackup()
  await end(db.put('later', 'value'))
  await cluster.runAsync(10_000)
  const owner = (await readLineage(store))[0]!
  const plan = await planRestore(store, [owner], {})
  const former = { cluster: 'a'.repeat(32), number: 0 }
  await claimGeneration(store, former.number, { ...former, parent: null, revision: 0, time: 1 })
  const position = { index: 1, time: 1, chain: 1, bytes: 1 }
  const log = { ...position, first: 1, slackMs: 0, previousChain: 0 }
  const leftovers = [former, owner].flatMap(generation => [
    logName(generation, log),
    stateDirectory(generation, { ...position, revision: 1 }, 0) + partName(0, false)
  ])
  for (const name of leftovers) original.objects.set(name, Buffer.from(secret))
  const copy = () => {
    const bucket = original.frozen()
    return { bucket, store: bucket.reader(realEnv()) }
  }

  t.test('can fail at each object, and a second attempt completes it', async t => {
    let failures = 0
    for (let hasFailed = true; hasFailed; failures++) {
      const { bucket, store } = copy()
      const failing = bucket.reader(realEnv())
      let left = failures
      failing.remove = name => (left-- > 0 ? store.remove(name) : Promise.reject(new Error('refused')))
      hasFailed = (await removeRestorePoints(failing, owner, applied).catch(() => null)) === null
      t.equal(hasFailed, left < 0)
      t.equal(await restorableIndex(store), plan.index)
      await removeRestorePoints(store, owner, applied)
      t.same(objectsWithSecret(bucket), [])
      t.same(await listStates(store, owner), [plan.state])
      t.ok(bucket.objects.has(ownerName(former.number)))
    }
    t.ok(failures > leftovers.length)
  })

  t.test('includes every earlier generation, whatever their number, clusters and layouts', async t => {
    const anyGeneration = fc.record({
      digit: fc.constantFrom('a', 'b', 'c'),
      hasRecord: fc.boolean(),
      hasFirstLayout: fc.boolean(),
      logs: fc.nat(40),
      states: fc.nat(3)
    })
    const property = fc.asyncProperty(fc.array(anyGeneration, { maxLength: 8 }), async earlier => {
      const bucket = new MemoryBucket()
      const store = bucket.reader(realEnv())
      for (const [at, { digit, hasRecord, hasFirstLayout, logs, states }] of earlier.entries()) {
        const generation = { cluster: digit.repeat(32), number: at + 1 }
        if (hasRecord) await claimGeneration(store, at + 1, { ...generation, parent: null, revision: 0, time: 1 })
        const names = [
          ...Array.from({ length: logs }, (_, at) => logName(generation, { ...log, index: 1 + 3_000 * at })),
          ...Array.from(
            { length: states },
            (_, at) => stateDirectory(generation, { ...position, revision: 1 }, at) + partName(0, at > 0)
          )
        ]
        const one = '1'.padStart(16, '0')
        const { statePrefix, logPrefix } = firstLayoutOf(generation.cluster)
        if (hasFirstLayout)
          names.push(`${statePrefix}${one}-${one}-${one}-n1/${partName(0, true)}`, `${logPrefix}${one}-${one}-${one}`)
        for (const name of names) bucket.objects.set(name, Buffer.from(secret))
      }
      const newest = { ...owner, number: earlier.length + 1 }
      await claimGeneration(store, newest.number, newest)
      const [from, to] = [generationPrefix(owner), generationPrefix(newest)]
      for (const [name, bytes] of original.objects)
        if (name.startsWith(from)) bucket.objects.set(name.replace(from, to), bytes)
      await removeRestorePoints(store, newest, applied)
      return objectsWithSecret(bucket).length === 0 && (await restorableIndex(store)) === plan.index
    })
    await t.resolves(fc.assert(property, { numRuns: 30 }))
  })

  t.test('removes nothing if the newest state is damaged, or another cluster owns the backup', async t => {
    const needed = [plan.state.parts[0]!, plan.logs[0]!.name]
    const faults: ((store: ObjectStore) => Promise<unknown>)[] = [
      ...needed.map(name => (store: ObjectStore) => store.remove(name)),
      ...needed.map(name => (store: ObjectStore) => store.put(name, original.objects.get(name)!.subarray(0, -1))),
      store => claimGeneration(store, 2, { cluster: 'b'.repeat(32), parent: null, revision: 0, time: 1 })
    ]
    for (const fault of faults) {
      const { bucket, store } = copy()
      await fault(store)
      const names = [...bucket.objects.keys()]
      await t.rejects(removeRestorePoints(store, owner, applied), /missing|gap|corrupt|no longer owns/)
      t.same([...bucket.objects.keys()], names)
    }
  })

  t.test('includes the files of interrupted uploads, but not those of running ones', async t => {
    const directory = t.testdir()
    const store = new DirectoryStore('file:', directory, realEnv())
    for (const [name, bytes] of original.objects) await store.put(name, bytes)
    const logFrom = (first: number) => logName(owner, { ...log, first, index: applied + 9 })
    const interrupted = [...leftovers, logFrom(applied), logName(former, { ...log, first: 999_999, index: 999_999 })]
    const running = [logFrom(applied + 1), plan.state.parts[0]!]
    for (const name of interrupted) await store.put(`${name}-7.part`, Buffer.from(secret))
    for (const name of running) await store.put(`${name}-7.part`, Buffer.from('RUNNING'))
    await removeRestorePoints(store, owner, applied)
    t.same(filesWith(directory, secret), [])
    t.equal(filesWith(directory, 'RUNNING').length, running.length)
    t.equal(await restorableIndex(store), plan.index)
  })

  t.test('names an earlier object that is still there afterwards', async t => {
    for (const late of leftovers) {
      const { bucket, store } = copy()
      store.remove = async name => void (name === late || bucket.objects.delete(name))
      await t.rejects(removeRestorePoints(store, owner, applied), { message: late })
    }
  })
})
