// An instance of `startStore` beyond the maximum number of members is ready as a client, and joins
// when a place is free.
import { join } from 'node:path'
import { t } from 'tap'
import { freePorts } from '../../../bin/support/cluster/local-cluster.ts'
import { startStore } from '../../../lib/embedded/embed.ts'
import { nodeLimits } from '../../../lib/node/limits.ts'
import { until } from '../../helpers/time/awaited.ts'

t.test('the third instance of a cluster with two places', async t => {
  const { membersMax } = nodeLimits
  nodeLimits.membersMax = 2
  t.teardown(() => void (nodeLimits.membersMax = membersMax))
  const directory = t.testdir({})
  const addresses = (await freePorts(3)).map(port => `127.0.0.1:${port}`)
  const start = async (at: number) => {
    const addressing = { listen: addresses[at], ...(at > 0 && { join: addresses.slice(0, 1) }) }
    const store = await startStore({ id: `n${at}`, dataDir: join(directory, `n${at}`), thread: false, ...addressing })
    t.teardown(() => store.stop())
    await until(`n${at} is ready`, () => store.status().ready)
    return store
  }
  const first = await start(0)
  const second = await start(1)
  const third = await start(2)
  t.match(third.status(), { phase: 'standby', clusterId: '' })
  t.equal((await fetch(`http://${addresses[2]}/readyz`)).status, 200)
  await third.db.put('greeting', 'hello')
  t.match(await third.db.get('greeting'), { value: 'hello' })
  t.match(await first.db.cluster.members(), [{ id: 'n0' }, { id: 'n1' }, { id: 'n2', role: 'waiting' }])

  await second.stop()
  await until('n2 has joined and caught up', () => {
    const { ready, role, appliedIndex } = third.status()
    if (!ready) throw new Error('the instance has stopped being ready')
    return role === 'learner' && appliedIndex > 0
  })
  t.match(await third.db.get('greeting'), { value: 'hello' })
  await third.stop()
})
