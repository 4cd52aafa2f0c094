// Nodes that are far away, cut off or unreachable cost little time when a call asks for compacted history.
import assert from 'node:assert/strict'
import { t } from 'tap'
import { Client } from '../../lib/client/kv-client.ts'
import { type Layout, onStore, type Testbed } from '../tools/scoreboard/testbed/testbed.ts'

/** Runs `check` on a cluster that has compacted a thousand revisions, and has kept two changes of `key`. */
function onCompacted(name: string, layout: Layout, check: (testbed: Testbed, db: Client) => Promise<void>): void {
  void t.test(name, async t => {
    const scenario = onStore(layout, async testbed => {
      const db = await testbed.connect()
      await Promise.all(Array.from({ length: 1000 }, () => db.put('key', 'lost')))
      const { revision } = await db.put('key', 'first')
      await db.put('key', 'second')
      await db.cluster.compact(revision)
      await testbed.sleep(3_000)
      await check(testbed, db)
      return {}
    })
    await t.resolves(async () => scenario(1))
  })
}

async function assertQuickHistory(testbed: Testbed, db: Client, msMax: number): Promise<void> {
  const values: unknown[] = []
  const ms = await testbed.timed(async () => {
    for await (const { entry } of db.history('key')) values.push(entry.value)
  })
  assert.deepEqual(values, ['first', 'second'])
  assert.ok(ms < msMax, `${ms} ms`)
}

function cut({ cluster }: Testbed, host: string, others: string[]): void {
  cluster.links.cut([host], others)
  cluster.links.cut(others, [host])
}

onCompacted('history asks distant voters only once', { nodes: 'ABCDE', roundTripMs: 150 }, (testbed, db) =>
  assertQuickHistory(testbed, db, 3_000)
)

onCompacted('a search dials no learner', { nodes: 'AAA', roundTripMs: 150 }, async (testbed, db) => {
  await testbed.addLearners('BCD')
  await assertQuickHistory(testbed, db, 150)
})

onCompacted('a search does not wait for a voter that is cut off', { nodes: 'ABCDE' }, async (testbed, db) => {
  const { host } = testbed.nodeIn('E')
  cut(
    testbed,
    host,
    testbed.cluster.nodes.map(node => node.host).filter(each => each !== host)
  )
  await testbed.sleep(4_000)
  await db.put('other', 'value')
  // The first search has to find out that the node has no leader.
  await assertQuickHistory(testbed, db, 2_500)
  await assertQuickHistory(testbed, db, 150)
  const read = () => db.range({ atRevision: 1, consistency: 'session' }).toArray()
  assert.ok((await testbed.timed(() => assert.rejects(read(), { code: 'COMPACTED' }))) < 500)
})

onCompacted('a search skips the addresses that its client cannot reach', {}, async testbed => {
  const { leader, cluster } = testbed
  const db = testbed.createClient('Z', ({ parts, host }) => {
    cut(
      testbed,
      host,
      cluster.nodes.filter(node => node !== leader).map(node => node.host)
    )
    return new Client<string>(parts, [leader.parts.address], {})
  })
  await db.ready()
  await testbed.sleep(30_000)
  await assertQuickHistory(testbed, db, 150)
})
