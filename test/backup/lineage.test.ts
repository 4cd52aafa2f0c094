// Which generations a continuous backup has, in which order, and how one is found from another.
import { t } from 'tap'
import {
  claimGeneration,
  findParent,
  findPrevious,
  type Generation,
  readBackupHead,
  readLineage,
  readLineageEnd,
  writeBackupHead
} from '../../lib/backup/objects/lineage.ts'
import { isClusterId, ownerName, partName, stateDirectory } from '../../lib/backup/objects/object-names.ts'
import { claimBackup, type GenerationClaimParts } from '../../lib/backup/upload/generation-claim.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { MemoryBucket } from '../helpers/sim/object-store.ts'

const clusterOf = (digit: string): string => digit.repeat(32)
const nameOf = (generation: Generation | null): string | null =>
  generation && `${generation.cluster[0]}${generation.number}`

/** A bucket with a generation for each digit, which names its cluster. Each has a full backup. */
async function bucketOf(digits: string) {
  const bucket = new MemoryBucket()
  const store = bucket.reader(realEnv())
  const addState = (cluster: string, number: number): void => {
    const directory = stateDirectory({ cluster, number }, { index: 1, time: 1, revision: 1, chain: 1, bytes: 1 }, 0)
    bucket.objects.set(directory + partName(0, true), new Uint8Array(1))
  }
  for (const [at, cluster] of Array.from(digits, clusterOf).entries()) {
    await claimGeneration(store, at + 1, { cluster, parent: null, revision: 0, time: 1 })
    addState(cluster, at + 1)
  }
  return { bucket, store, addState }
}

t.test('a generation whose record is lost keeps its place, but before one that has got its number', async t => {
  const { bucket, store, addState } = await bucketOf('cba')
  bucket.objects.delete(ownerName(1))
  addState(clusterOf('d'), 3)
  t.strictSame(
    (await readLineage(store)).map(each => `${nameOf(each)} ${each.record}`),
    ['c1 missing', 'b2 complete', 'd3 missing', 'a3 complete']
  )
})

t.test('a directory whose name only contains the id of a cluster is no generation', async t => {
  const { store, addState } = await bucketOf('a')
  for (const name of [`old-${clusterOf('b')}`, `${clusterOf('b')}.old`, clusterOf('B'), 'b'.repeat(31)]) {
    t.notOk(isClusterId(name))
    addState(name, 2)
  }
  t.strictSame((await readLineage(store)).map(nameOf), ['a1'])
})

t.test('a branch leads to the generation with its cluster and number, from any part of the lineage', async t => {
  const { store } = await bucketOf('abbc')
  for (const lineage of [await readLineage(store), await readLineageEnd(store)]) {
    const parentOf = async (digit: string, generation: number): Promise<string | null> =>
      nameOf(await findParent(store, lineage, { cluster: clusterOf(digit), generation, index: 1 }))
    t.equal(await parentOf('b', 3), 'b3')
    t.equal(await parentOf('b', 0), 'b2', '0 stands for the first one of the cluster')
    t.equal(await parentOf('b', 1), null)
    t.equal(await parentOf('d', 0), null)
  }
})

t.test('the previous generation is the nearest that is left, from any part of the lineage', async t => {
  const { bucket, store } = await bucketOf('abcd')
  for (const name of bucket.objects.keys())
    if (name === ownerName(2) || name.startsWith(clusterOf('b'))) bucket.objects.delete(name)
  const whole = await readLineage(store)
  for (const lineage of [whole, await readLineageEnd(store)]) {
    const previous = await Promise.all(whole.map(each => findPrevious(store, lineage, each)))
    t.strictSame(previous.map(nameOf), [null, 'a1', 'c3'])
  }
})

t.test('an ephemeral cluster learns that it was replaced without reading all generations', async t => {
  const { store } = await bucketOf(`${'ab'.repeat(20)}cde`)
  const read = new Set<string>()
  const get = store.get.bind(store)
  store.get = name => (read.add(name), get(name))
  const runtime = { metadataStore: { metadata: { clusterId: clusterOf('c') } } }
  const parts = { store, runtime, options: { ephemeral: true } } as unknown as GenerationClaimParts
  t.match(await claimBackup(parts, { kind: 'complete' }), { kind: 'refused', reason: /^cluster e+ has taken over/ })
  t.same([...read].filter(name => name.startsWith('owner/')).toSorted(), [ownerName(41), ownerName(43)])
})

t.test('a head whose addresses or secrets are no list is corrupt', async t => {
  const { store } = await bucketOf('a')
  const owner = (await readLineage(store))[0]!
  const head = { nonce: 1, isClosed: false, revision: 0, promised: 0, restorable: null }
  for (const field of ['addresses', 'secrets']) {
    await writeBackupHead(store, owner, { ...head, [field]: ['a'] })
    t.has(await readBackupHead(store, owner), { [field]: ['a'] })
    await writeBackupHead(store, owner, { ...head, [field]: 'a' })
    await t.rejects(readBackupHead(store, owner), { code: 'CORRUPT' })
  }
})

t.test('a head whose machine version or end of a dispute is no count is corrupt', async t => {
  const { store } = await bucketOf('a')
  const owner = (await readLineage(store))[0]!
  const head = { nonce: 1, isClosed: false, revision: 0, promised: 0, restorable: null }
  for (const field of ['machineVersion', 'disputedUntil']) {
    await writeBackupHead(store, owner, { ...head, [field]: 'a' })
    await t.rejects(readBackupHead(store, owner), { code: 'CORRUPT' })
  }
})
