// Each guarantee of docs/core/guarantees.md, on one cluster of three processes that get killed.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { StrettoError } from '../../../lib/client/client.ts'
import { Load } from '../../helpers/cluster/checked-load.ts'
import { RealCluster } from '../../helpers/cluster/real-cluster.ts'
import { scenario as failPower } from '../../sim/scenarios/storage/acknowledged-write-survives-power-failure.ts'

/** On a busy machine an election takes longer than the default timeout of a call. */
const patient = { timeout: '60s' }

t.test('three processes', async t => {
  const cluster = await RealCluster.start(t)
  const db = cluster.client()
  await t.test('A write is acknowledged only after a majority of the voters have it on disk', async t => {
    await t.resolves(failPower(), 'simulated power failures, which lose whatever was not synced')
    await survivesKills(t, cluster)
  })

  await t.test('A read is linearizable unless the caller selects a weaker level', async t => {
    for (let number = 0; number < 20; number++) {
      await db.put('latest', String(number), patient)
      const read = await Promise.all(cluster.ids.map(id => cluster.clientOf(id).get('latest', patient)))
      t.strictSame(
        read.map(entry => entry?.value),
        ['n1', 'n2', 'n3'].map(() => String(number))
      )
    }
  })

  await t.test('A command that is sent again is applied at most once', async t => {
    const { id, term } = await cluster.leader()
    const calls = Array.from({ length: 300 }, () => db.increment('once', 1, patient))
    await cluster.node(id).kill()
    await Promise.all([...calls, cluster.leader(term)])
    t.equal((await db.get('once', patient))?.value, '300')
    await cluster.start(id).ready()
  })

  await t.test('An error says whether the write may have been applied', async t => {
    await t.rejects(db.put('latest', 'x', { ifAbsent: true }), { code: 'CONDITION_FAILED', fate: 'not-applied' })
    await Promise.all(cluster.ids.map(async id => cluster.node(id).signal('SIGSTOP')))
    const error = await db.put('resolved', 'x', { timeout: 500 }).catch((error: unknown) => error)
    for (const id of cluster.ids) cluster.node(id).signal('SIGCONT')
    if (!(error instanceof StrettoError)) throw error
    t.match(error, { code: 'TIMED_OUT', fate: /^(unknown|not-applied)$/ })
    const outcome = error.fate === 'unknown' ? await db.resolve(error.operationId!, patient) : error.fate
    const isStored = (await db.get('resolved', patient)) !== null
    t.equal(isStored, outcome !== 'not-applied', 'the outcome is true')
  })

  await t.test('Writes of one client take effect in call order, even without `await` between them', async t => {
    const calls = Array.from({ length: 500 }, (_, number) => db.put('order', String(number), patient))
    const revisions = (await Promise.all(calls)).map(({ revision }) => revision)
    t.strictSame(
      revisions,
      revisions.toSorted((a, b) => a - b)
    )
    t.equal((await db.get('order', patient))?.value, '499')
  })

  await t.test('A node that has lost data it had acknowledged does not become leader, and reports it', async t => {
    // A killed node may not have noted what it has acknowledged in its last 30 ms. One that stops in order has.
    await cluster.clientOf('n1').get('order', patient)
    await Promise.all(['n2', 'n3'].map(id => cluster.node(id).kill()))
    await cluster.node('n1').stop()
    cutLog(join(cluster.dataDir('n1'), 'log'))
    const corrupt = cluster.start('n1')
    await corrupt.line(({ event }) => event === 'waiting')
    const { trusted, reasons } = await cluster.status('n1')
    t.match({ trusted, reasons: reasons.join() }, { trusted: false, reasons: /is missing acknowledged records/ })
    await Promise.all([cluster.start('n2').ready(), cluster.start('n3').ready(), corrupt.ready()])
    t.strictSame(
      corrupt.lines.filter(({ role }) => role === 'leader'),
      []
    )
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

/** Overwrites the second half of LevelDB's newest log file, as a disk does that has lost sectors. */
function cutLog(directory: string): void {
  const file = readdirSync(directory)
    .filter(name => name.endsWith('.log'))
    .toSorted()
    .at(-1)!
  const bytes = readFileSync(join(directory, file))
  writeFileSync(join(directory, file), bytes.fill(0, bytes.length >> 1))
}
