// Bulk data costs no lease, and a slow cluster gets no further connections from its holders.
import { t } from 'tap'
import { manyHolders, renewals } from '../tools/scoreboard/scenarios/renewals.ts'
import { onStore } from '../tools/scoreboard/testbed/testbed.ts'
import { useThinLink } from '../tools/scoreboard/testbed/thin-link.ts'

for (const [name, scenario] of Object.entries(renewals)) {
  if (!name.includes('beside')) continue
  void t.test(`the client keeps its lock in the scenario ${name}`, async t => {
    const figures = await scenario(1)
    t.equal(figures['lost locks']!.value, 0)
  })
}

void t.test('a browser keeps its lock if the retries of a large read fill both of its connections', async t => {
  const scenario = onStore({}, async testbed => {
    const db = await testbed.connect()
    await db.put('large', 'x'.repeat(1_000_000))
    useThinLink(testbed, db, 'browser', 140)
    const lock = await db.lock('report', { ttl: 5_000 })
    await testbed.sleep(testbed.random.below(2_000))
    await db.get('large', { timeout: 60_000 })
    t.equal(lock.signal.aborted, false)
    return {}
  })
  for (let seed = 1; seed <= 4; seed++) await scenario(seed)
})

void t.test('a holder counts its lease from the original renewal, which may be the one that is applied', async t => {
  const scenario = onStore({}, async testbed => {
    const [db, observer] = await Promise.all([testbed.connect(), testbed.connect()])
    await db.put('large', 'x'.repeat(1_000_000))
    useThinLink(testbed, db, 'node')
    const lease = await db.lease({ ttl: 5_000 })
    void db.get('large', { timeout: 20_000 })
    for (let step = 0; step < 20; step++) {
      await testbed.sleep(500)
      const { remaining } = (await observer.leases.ttl(lease))!
      t.ok(
        lease.remaining > 0 && lease.remaining <= remaining - lease.ttl / 10,
        `${lease.remaining} of ${remaining} ms`
      )
    }
    return {}
  })
  await scenario(1)
})

void t.test('a thousand holders open no connection to a node that stalls and has a slow disk', async t => {
  const scenario = manyHolders('A', 1_000, testbed => {
    testbed.change({ syncMs: 1_200 })
    testbed.leader.stall(1_800)
  })
  t.match(await scenario(1), { 'lost leases': { value: 0 }, 'new connections': { value: 0 } })
})
