// The benchmark fills the logs of real nodes.
import { t } from 'tap'
import { Testbed } from '../../bench/runner/testbed.ts'
import { Zones } from '../../bench/runner/zones.ts'
import { KeyValueStore } from '../../bench/systems/key-value-store.ts'
import { startStrettoLoad } from '../../bench/systems/loads/stretto-load.ts'
import { StrettoCluster } from '../../bench/systems/stretto-cluster.ts'

t.test('the log counts as full when the node has compacted it', async t => {
  const testbed = new Testbed()
  t.teardown(() => testbed.stop())
  t.intercept(process, 'env', { value: { ...process.env, STRETTO_LOG_MAX: '4MiB' } })
  const nodes = await StrettoCluster.start(testbed, new Zones(testbed, false), process.cwd(), 1)
  const store = new KeyValueStore(
    '',
    await startStrettoLoad(testbed, { endpoints: nodes.endpoints, prefix: '' }),
    nodes
  )
  t.match(await nodes.statuses(), [{ compactedRevision: 0 }])
  await store.fillLog({ keys: 10, valueBytes: 65_536 })
  const { compactedRevision, revision } = (await nodes.statuses())[0]!
  t.ok(compactedRevision > 0 && revision > 64, `compacted up to ${compactedRevision} of ${revision}`)
})
