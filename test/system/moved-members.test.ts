// Real nodes that all restart at other addresses, as after a change of the network.
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { connect } from '../../lib/client/client.ts'
import { NodeProcess, RealCluster, statusOnce } from '../helpers/cluster/real-cluster.ts'
import { until } from '../helpers/time/awaited.ts'

t.test('members that all have new addresses find each other', async t => {
  const cluster = await RealCluster.startInProcess(t)
  await cluster.client().put('k', 'v')
  await Promise.all(cluster.ids.map(id => cluster.node(id).stop()))
  const addresses = (await freePorts(3)).map(port => `127.0.0.1:${port}`)
  const list = cluster.ids.map((id, at) => `${id}=${addresses[at]}`).join(',')
  // Of arguments given twice the later counts.
  const args = ['--cluster', list]
  const first = cluster.start('n1', { args })
  const alone = await until('n1 has opened its directory', () =>
    statusOnce(addresses[0]!, ({ clusterId }) => clusterId !== '').catch(() => null)
  )
  t.strictSame(
    alone.members.map(({ address }) => address),
    addresses,
    'the status sends no tool to the old addresses'
  )
  await Promise.all([first, cluster.start('n2', { args }), cluster.start('n3', { args })].map(node => node.ready()))
  const db = connect(addresses)
  t.teardown(() => db.close())
  t.match(await db.get('k'), { value: 'v' })
  const areWritten = ({ members }: { readonly members: readonly { readonly address: string }[] }): boolean =>
    members.every(({ address }) => addresses.includes(address))
  await until('the leader has stored the addresses', async () => areWritten({ members: await db.cluster.members() }))
  t.match(await db.put('k', 'w'), { revision: Number })

  await t.test('a cluster list of another cluster with the same ids is refused', async t => {
    const other = await RealCluster.startInProcess(t, { size: 2 })
    await Promise.all([other.node('n1').stop(), cluster.node('n1').stop()])
    const astray = new NodeProcess([...other.args('n1'), '--data-dir', cluster.dataDir('n1')])
    t.not((await astray.ended).code, 0)
    const line = /^stretto start: [^\n]*belongs to cluster \w{32}, and --cluster names cluster \w{32}[^\n]*\n$/
    t.match(astray.err, line)
  })
})
