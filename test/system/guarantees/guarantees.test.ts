// Each guarantee of docs/core/guarantees.md, on one cluster of three processes that get killed.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { realEnv } from '../../../lib/base/process/real-env.ts'
import { StrettoError } from '../../../lib/client/client.ts'
import { Client } from '../../../lib/client/kv-client.ts'
import { slotPageBytes } from '../../../lib/storage/log/metadata/file-slots.ts'
import { readMetadata, slotBytesMax } from '../../../lib/storage/log/metadata/format.ts'
import { FaultyLinks } from '../../helpers/client/faulty-links.ts'
import { Load } from '../../helpers/cluster/checked-load.ts'
import { RealCluster } from '../../helpers/cluster/real-cluster.ts'
import { until } from '../../helpers/time/awaited.ts'
import { scenario as loseLogEnd } from '../../sim/scenarios/corruption/corrupt-node-votes-by-acknowledged-id.ts'
import { scenario as failPower } from '../../sim/scenarios/storage/acknowledged-write-survives-power-failure.ts'

/** On a busy machine an election takes longer than the default timeout of a call. */
const patient = { timeout: '60s' }

t.test('three processes', async t => {
  const cluster = await RealCluster.start(t)
  const db = cluster.client()
  const links = new FaultyLinks()
  const unlucky = new Client<string>({ env: realEnv(), net: links }, cluster.endpoints, patient)
  t.teardown(() => void unlucky.close())

  await t.test('A write is acknowledged only after a majority of the voters have it on disk', async t => {
    await t.resolves(failPower(), 'simulated power failures, which lose whatever was not synced')
    await survivesKills(t, cluster)
  })

  await t.test('A read is linearizable unless the caller selects a weaker level', async t => {
    for (const id of cluster.ids) {
      const reader = cluster.clientOf(id)
      await db.put('latest', id, patient)
      t.equal((await reader.get('latest', patient))?.value, id, `${id} returns the latest write`)
      // A node cannot tell whether the others are paused, or cut off from it and writing newer values.
      const others = cluster.ids.filter(other => other !== id).map(other => cluster.node(other))
      for (const node of others) node.signal('SIGSTOP')
      await t.rejects(reader.get('latest', { timeout: 200 }), { code: 'TIMED_OUT' }, `${id} alone does not answer`)
      t.equal((await reader.get('latest', { consistency: 'stale' }))?.value, id, 'except at a weaker level')
      for (const node of others) node.signal('SIGCONT')
    }
  })

  await t.test('A command that is sent again is applied at most once', async t => {
    links.losesResults = true
    const calls = Array.from({ length: 300 }, () => unlucky.increment('once', 1))
    await until('an increment to be applied', () => db.get('once', patient))
    const { id, term } = await cluster.leader()
    await cluster.node(id).kill()
    links.losesResults = false
    await Promise.all([...calls, cluster.leader(term)])
    t.equal((await db.get('once', patient))?.value, '300')
    await cluster.start(id).ready()
  })

  await t.test('An error says whether the write may have been applied', async t => {
    await t.rejects(db.put('latest', 'x', { ifAbsent: true }), { code: 'CONDITION_FAILED', fate: 'not-applied' })

    for (const id of cluster.ids) cluster.node(id).signal('SIGSTOP')
    await timesOutWithTrueFate(t, db, 'paused nodes', () => {
      for (const id of cluster.ids) cluster.node(id).signal('SIGCONT')
    })

    await unlucky.put('latest', 'connected')
    links.losesResults = true
    await timesOutWithTrueFate(t, unlucky, 'a lost result', () => {
      links.losesResults = false
    })
  })

  await t.test('Writes of one client take effect in call order, even without `await` between them', async t => {
    links.swapsNextWrites = true
    // Its own timeout gives it a frame of its own, which leaves in one message with the next one.
    const overtaken = unlucky.put('order', 'first', { timeout: '2m' })
    const later = Array.from({ length: 500 }, (_, number) => unlucky.put('order', String(number)))
    const revisions = (await Promise.all([overtaken, ...later])).map(({ revision }) => revision)
    t.strictSame(
      revisions,
      revisions.toSorted((a, b) => a - b)
    )
    t.equal((await db.get('order', patient))?.value, '499')
    t.equal(links.swapsNextWrites, false, 'later writes have overtaken the first one')
  })

  await t.test('A node that has lost data it had acknowledged does not become leader, and reports it', async t => {
    await t.resolves(loseLogEnd(), 'a simulated loss, after which no running node has a longer log')
    await cluster.clientOf('n1').get('order', patient)
    // The guarantee excludes the last 30 ms before a kill, whose acknowledgements a node has not recorded yet.
    const { lastIndex } = await cluster.status('n1')
    await until('n1 to record what it has acknowledged', () => recordedIndex(cluster.dataDir('n1')) >= lastIndex)
    await cluster.killAll()
    cutLog(join(cluster.dataDir('n1'), 'log'))
    const corrupt = cluster.start('n1')
    await corrupt.line(({ event }) => event === 'waiting')
    const { trusted, reasons } = await cluster.status('n1')
    t.match({ trusted, reasons: reasons.join() }, { trusted: false, reasons: /is missing acknowledged records/ })
    await Promise.all([cluster.start('n2').ready(), cluster.start('n3').ready(), corrupt.ready()])
    // Once another leader has completed its log, the node may win a later election.
    const { role } = await corrupt.line(({ event, leader }) => event === 'role' && leader !== null)
    t.equal(role, 'follower', 'its first leader is another node')
    t.equal((await cluster.clientOf('n1').get('order', patient))?.value, '499', 'it has the lost data again')
  })
})

async function survivesKills(t: Test, cluster: RealCluster): Promise<void> {
  const load = new Load(cluster.client(), 16)
  await load.more(300)
  const { id, term } = await cluster.leader()
  await cluster.node(id).kill()
  await cluster.leader(term)
  await load.more(300)
  await cluster.start(id).ready()
  await load.more(300)
  await cluster.killAll()
  await cluster.startAll()
  await load.more(300)
  await load.stop()
  t.strictSame(load.errors, [])
  for (const id of cluster.ids) {
    t.strictSame(await load.audit(cluster.clientOf(id)), { lost: 0, miscounted: [] }, `read through ${id}`)
  }
}

/** Writes the key `fault` while that fault lasts, and compares what the error says with what is stored afterwards. */
async function timesOutWithTrueFate(t: Test, db: Client, fault: string, endFault: () => void): Promise<void> {
  const error = await db.put(fault, 'x', { timeout: 500 }).catch((error: unknown) => error)
  endFault()
  if (!(error instanceof StrettoError)) throw error
  t.match(error, { code: 'TIMED_OUT', fate: /^(unknown|not-applied)$/ })
  const outcome = error.fate === 'unknown' ? await db.resolve(error.operationId!, patient) : error.fate
  const isStored = (await db.get(fault, patient)) !== null
  t.equal(isStored, outcome !== 'not-applied', `the outcome is true after ${fault}`)
}

/** The last acknowledged index in the metadata of a node. */
function recordedIndex(dataDir: string): number {
  const bytes = readFileSync(join(dataDir, 'memory'))
  const slots = [0, slotPageBytes].map(start => readMetadata(bytes.subarray(start, start + slotBytesMax)))
  return Math.max(...slots.map(slot => (slot === null || slot === 'newer' ? 0 : slot.metadata.acknowledged.index)))
}

/** Overwrites the second half of LevelDB's newest log file, as a disk does that has lost sectors. */
function cutLog(directory: string): void {
  const file = readdirSync(directory)
    .filter(name => name.endsWith('.log'))
    .toSorted()
    .at(-1)!
  const bytes = readFileSync(join(directory, file))
  writeFileSync(join(directory, file), bytes.fill(0, bytes.length >> 1))
}
