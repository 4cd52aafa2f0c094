// What the uploader of a node writes and reports, in virtual time.
import { t } from 'tap'
import { followLog, listLogs, listStates } from '../../lib/backup/objects/catalog.ts'
import { claimGeneration, readLineage } from '../../lib/backup/objects/lineage.ts'
import { logName } from '../../lib/backup/objects/object-names.ts'
import { usualPace } from '../../lib/backup/pace.ts'
import { backedUp } from '../helpers/sim/backups/uploading-cluster.ts'
import { epoch } from '../helpers/sim/platform/instance-backup.ts'

const hourMs = 3_600_000

t.test('followers report what the head says, and nothing once another cluster has taken over', async t => {
  const { cluster, store, db, statusOf, until, end } = await backedUp(3, false)
  const reported = (): number[] => cluster.nodes.map(({ id }) => statusOf(id).restorableIndex)
  await end(db.put('a', '1'))
  const { applied } = cluster.leader!.node!
  await cluster.runAsync(usualPace.uploadMs + 3 * usualPace.headMs)
  t.ok(Math.min(...reported()) >= applied)
  await claimGeneration(store, 2, { cluster: 'b'.repeat(32), parent: null, revision: 0, time: 1 })
  await until(() => Math.max(...reported()) === 0)
})

t.test('a jump of the wall clock makes only the time of the records around it uncertain', async t => {
  const { cluster, bucket, store, clock, db, statusOf, until, end } = await backedUp(1, false)
  const write = async (): Promise<number> => {
    await end(db.put('a', '1'))
    const { applied } = cluster.leader!.node!
    // The leader compares the clocks in each attempt to upload, also in one that fails.
    await cluster.runAsync(60_000)
    return applied
  }
  // All records wait for the same upload.
  bucket.isAway = true
  const indexes = [await write()]
  clock.offset += hourMs
  indexes.push(await write(), await write())
  clock.offset += hourMs
  await cluster.runAsync(60_000)
  indexes.push(await write())
  bucket.isAway = false
  await until(() => statusOf('n1').restorableIndex >= indexes.at(-1)!)
  const logs = await listLogs(store, (await readLineage(store))[0]!, 0)
  const hoursOf = (index: number): number[] => {
    const { time, slackMs } = logs.find(log => log.index >= index)!
    return [time - epoch, slackMs].map(ms => Math.round(ms / hourMs))
  }
  t.strictSame(indexes.map(hoursOf), [
    [0, 0],
    [1, 1],
    [1, 0],
    [2, 0]
  ])
})

t.test('the last ephemeral voter reports a loss only if its writes may be missing from the backup', async t => {
  for (const isUploaded of [true, false]) {
    const { cluster, bucket, warnings, losses, db, end } = await backedUp(1, true)
    bucket.isAway = !isUploaded
    bucket.onRequest = ({ method, key }) => (method === 'PUT' && key.endsWith('/last-head') ? hourMs : 0)
    await end(db.put('a', '1'))
    await end(cluster.nodes[0]!.stop())
    t.match(warnings.at(-1), isUploaded ? /^the backup was not closed/ : /may be missing the last writes/)
    t.equal(losses.length, isUploaded ? 0 : 1)
  }
})

t.test('an ephemeral node whose backup has disappeared says so after a restart, and begins no new one', async t => {
  const { cluster, bucket, statusOf } = await backedUp(1, true)
  cluster.nodes[0]!.crash('killed')
  bucket.objects.clear()
  cluster.nodes[0]!.start()
  await cluster.runAsync(3 * usualPace.headMs)
  t.match(statusOf('n1'), { refused: true, problem: /no longer has the backup of this cluster/ })
  t.equal(bucket.objects.size, 0)
})

t.test('an ephemeral leader writes one head in each interval, and learns of a successor with the next', async t => {
  const { cluster, bucket, store, uploaders } = await backedUp(1, true)
  let heads = 0
  bucket.onRequest = ({ method, key }) => {
    if (method === 'PUT' && key.endsWith('/head')) heads++
    return 0
  }
  await cluster.runAsync(5 * usualPace.headMs)
  t.equal(heads, 5)
  const successor = 'b'.repeat(32)
  await claimGeneration(store, 2, { cluster: successor, parent: null, revision: 0, time: 1 })
  await cluster.runAsync(usualPace.headMs + 500)
  t.match(uploaders.get('n1')!.tenure, { name: 'replaced', successor })
})

t.test('the log is kept for a backup that lags, but not for one that the cluster may not write', async t => {
  const { bucket, store, db, uploaders, statusOf, until, end } = await backedUp(1, false)
  const uploader = uploaders.get('n1')!
  bucket.isAway = true
  await end(db.put('a', '1'))
  t.equal(uploader.backedUpTo, statusOf('n1').restorableIndex)
  bucket.isAway = false
  await claimGeneration(store, 2, { cluster: 'b'.repeat(32), parent: null, revision: 0, time: 1 })
  await until(() => statusOf('n1').refused)
  t.equal(uploader.backedUpTo, Number.POSITIVE_INFINITY)
})

t.test('a leader that stops begins no further turn of its uploads', async t => {
  const { cluster, bucket, db, uploaders, until, end } = await backedUp(1, false)
  const { counters } = cluster.leader!.node!
  let isUploading = false
  bucket.onRequest = ({ method, key }) => {
    if (isUploading || method !== 'PUT' || !key.includes('/log/')) return 0
    isUploading = true
    // This turn ends after the stop.
    return usualPace.uploadMs / 2
  }
  await end(db.put('a', '1'))
  await until(() => isUploading)
  await end(uploaders.get('n1')!.stop())
  // Each turn begins with a read.
  const { reads } = counters
  await cluster.runAsync(5 * usualPace.uploadMs)
  t.equal(counters.reads, reads)
})

t.test('the last ephemeral voter does not close a backup that goes on beyond its log', async t => {
  const { cluster, bucket, store, losses, end } = await backedUp(1, true)
  // The node finds this if its disk is an older snapshot.
  const later = { first: 1, index: 1_000, time: epoch, slackMs: 0, previousChain: 0, chain: 1, bytes: 1 }
  bucket.objects.set(logName((await readLineage(store))[0]!, later), new Uint8Array(1))
  await end(cluster.nodes[0]!.stop())
  t.equal(losses.length, 1)
  t.notOk([...bucket.objects.keys()].some(name => name.endsWith('/last-head')))
})

t.test('the log has the writes that directly precede a full backup', async t => {
  const { cluster, store, clock, db, end } = await backedUp(3, false)
  const generation = (await end(readLineage(store)))[0]!
  const load = { isOver: false }
  const writing = (async () => {
    while (!load.isOver) await db.put('key', 'value')
  })()
  clock.offset += 25 * hourMs
  // The next leader chooses the end of its upload, checks the backup, and only then freezes a state with more writes.
  cluster.leader!.crash('killed')
  const listed = () => end(listStates(store, generation))
  while ((await listed()).length < 2) await end(db.put('other', 'value'))
  load.isOver = true
  await end(writing)
  await cluster.runAsync(5_000)
  const [first, second] = await listed()
  const logs = followLog(await end(listLogs(store, generation, first!.index)), first!)
  t.ok((logs.at(-1) ?? first!).index >= second!.index)
})

t.test('the other nodes warn once and report a lag while a node without a backup leads', async t => {
  const { cluster, warnings, uploaders, statusOf, until } = await backedUp(3, false)
  const first = cluster.leader!
  const bare = cluster.nodes.find(node => node !== first)!
  bare.crash('killed')
  Object.assign(bare.parts, { backup: undefined })
  bare.start()
  await cluster.runAsync(5_000)
  t.strictSame(warnings, [])
  first.node!.transferLeadership(bare.key)
  await until(() => cluster.leader === bare)
  await cluster.runAsync(11_000)
  const { problem } = statusOf(first.id)
  t.match(problem, `the leader ${bare.id} has no --backup-to`)
  t.strictSame(warnings, [problem, problem])
  t.ok(uploaders.get(first.id)!.lagMs > 10_000)
  bare.crash('killed')
  await until(() => statusOf(first.id).problem === null && uploaders.get(first.id)!.lagMs === 0)
})
