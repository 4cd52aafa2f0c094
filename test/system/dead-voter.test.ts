// A new leader has not heard from any member yet, which must not make a dead one look healthy.
import { t } from 'tap'
import { RealCluster } from '../helpers/cluster/real-cluster.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'

t.test('the commands report a dead voter immediately after a change of leader', async t => {
  const cluster = await RealCluster.start(t)
  const [dead, next] = (await cluster.followers()) as [string, string]
  await cluster.node(dead).kill()
  await cluster.client().cluster.transferLeader(next)
  const run = (...args: string[]) => runCommand([...args, '--endpoints', cluster.address(next)])
  const [members, status, ready] = await Promise.all([
    run('members', '--output', 'table'),
    run('status', '--output', 'table'),
    run('wait-ready', '--timeout', '2s')
  ])
  t.match(members.out, new RegExp(`│ ${dead} .* no contact │`))
  t.match(status.out, `3 voters, 2 alive, survives no failure: ${dead} gone`)
  t.match(ready, { code: 5, err: 'do not restart another node yet' })
})
