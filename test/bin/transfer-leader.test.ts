// `stretto transfer-leader` reports the reason of the leader, also if the voter has stopped only a moment ago.
import { t } from 'tap'
import { RealCluster } from '../helpers/cluster/real-cluster.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'

t.test('a transfer to a dead voter exits with 4, and names that voter', async t => {
  const cluster = await RealCluster.start(t)
  const [dead] = await cluster.followers()
  await cluster.node(dead!).kill()
  const { code, err } = await runCommand(['transfer-leader', dead!, '--endpoints', cluster.endpoints.join()])
  t.equal(code, 4)
  t.match(err, new RegExp(`leadership cannot be transferred: ${dead} is not reachable\n$`))
})
