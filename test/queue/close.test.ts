// A client that closes finishes the changes of jobs that were called before, and refuses later ones immediately.
import { t } from 'tap'
import { createQueue } from '../../lib/queue/queue.ts'
import { SimClients } from '../helpers/sim/sim-clients.ts'
import { errorOf } from '../helpers/sim/sim-collections.ts'

t.test('calls after `close` neither wait for the earlier ones nor join them', async t => {
  const sim = await new SimClients(1).awaitBootstrap()
  const { db } = sim.client()
  const queue = createQueue<string>(db, 'mail')
  const replace = (data: string) => queue.add(data, { id: 'reminder', delay: '1h', replace: true })
  const earlier = Promise.all([replace('first'), queue.remove('reminder'), replace('second'), db.close()])
  const closedAt = sim.now
  const later = [replace('late'), queue.remove('reminder'), queue.add('late', { delay: '1h' })]
  const refusals = later.map(async call => [(await errorOf(call))?.code, sim.now - closedAt])
  t.strictSame(
    await sim.end(Promise.all(refusals)),
    later.map(() => ['STOPPED', 0])
  )
  t.equal((await sim.end(earlier))[1], true)
  t.equal((await sim.end(createQueue(sim.client().db, 'mail').get('reminder')))?.data, 'second')
})
