// `connect` takes endpoints as `stretto cluster` prints them: separated by commas.
import { t } from 'tap'
import { connect, connectMachine } from '../../../lib/client/client.ts'
import { splitEndpoints } from '../../../lib/client/connection/endpoints.ts'
import { RealCluster } from '../../helpers/cluster/real-cluster.ts'

t.test('a comma separates endpoints, unless it is part of a path', async t => {
  const endpoints = ['127.0.0.1:7001', '[::1]:7002', 'wss://gate.test:443/a,b', 'db-4.test:7004']
  for (const list of [endpoints, endpoints.join(','), endpoints.join(', '), [endpoints.join(',')]])
    t.strictSame(splitEndpoints(list), endpoints)
})

t.test('a malformed list is refused without a part of its password', async t => {
  for (const list of ['', ',', '127.0.0.1:1,2', [], undefined, 7001, [['127.0.0.1:1']]])
    t.throws(() => connect(list as never), { code: 'BAD_REQUEST' }, JSON.stringify(list))
  t.throws(() => connect('ada:sec,ret@127.0.0.1:1'), { message: /^invalid endpoint with a login;/ })
})

t.test('both clients connect to such a list', async t => {
  const address = (await RealCluster.startInProcess(t, { size: 1 })).address('n1')
  const list = `${address},ws://${address}`
  for (const client of [connect(list), connectMachine(list)]) {
    t.match(await client.cluster.members(), [{ address }])
    await client.close()
  }
})
