// The benchmark fills the logs of real nodes.
import { t } from 'tap'
import { fillLog } from '../../bench/full-log.ts'
import { LoadProcess } from '../../bench/load-process.ts'
import { TestCluster } from '../../bench/test-cluster.ts'

t.test('the log counts as full when the node has compacted it', async t => {
  const cluster = await TestCluster.create(1)
  const load = new LoadProcess()
  t.teardown(() => Promise.all([load.close(), cluster.stop()]))
  t.intercept(process, 'env', { value: { ...process.env, STRETTO_LOG_MAX: '4MiB' } })
  await cluster.start()
  t.match(await cluster.status('n1'), { compactedRevision: 0 })
  await fillLog(load, cluster, { keys: 10, valueBytes: 65_536 }, () => {})
  const { compactedRevision, revision } = await cluster.status('n1')
  t.ok(compactedRevision > 0 && revision > 64, `compacted up to ${compactedRevision} of ${revision}`)
})
