// A queue has filled its quota before any worker runs. The worker needs keys of its own before it can free any room.
import { createQueue } from '../../../../lib/queue/queue.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SimClients } from '../../../helpers/sim/sim-clients.ts'

export async function scenario(): Promise<void> {
  const sim = await new SimClients(1, 1).awaitBootstrap()
  const { db } = sim.client()
  const queue = createQueue(db.namespace('shop/'), 'jobs')
  const group = { name: 'acme', rate: { max: 5, per: '1s' } } as const
  await sim.end(Promise.all(Array.from({ length: 10 }, (_, at) => queue.add(at, { group, delay: 100 }))))
  await sim.end(db.quotas.set('shop/', { maxKeys: 20 }))
  let runs = 0
  queue.work(() => runs++, { onError: () => {} })
  await sim.rest(20_000)
  check(runs === 10, 'IF3', () => `only ${runs} of 10 jobs have run`)
}
