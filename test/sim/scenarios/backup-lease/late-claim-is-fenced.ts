// The other workers look for the claims of a worker once, when its registration ends. So a later claim must be refused.
import { StrettoError } from '../../../../lib/base/errors/errors.ts'
import { createQueue } from '../../../../lib/queue/queue.ts'
import { JobTable } from '../../../../lib/queue/store/job-table.ts'
import { readQueueFront } from '../../../../lib/queue/worker/queue-front.ts'
import { register } from '../../../../lib/queue/worker/registration.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SimClients } from '../../../helpers/sim/sim-clients.ts'

export async function scenario(): Promise<void> {
  const sim = await new SimClients(1, 1).awaitBootstrap()
  const { db } = sim.client()
  const queue = createQueue(db, 'jobs')
  const jobs = new JobTable(db.namespace('\0jobqueue\0jobs\0').internals.raw)
  const registration = await sim.end(register(jobs, 'late', 1, { ttl: 5000, signal: new AbortController().signal }))
  await sim.end(queue.add('x', { delay: 2000 }))
  const { entries } = await sim.end(readQueueFront(jobs, 1, {}))
  let runs = 0
  queue.work(() => runs++)
  await sim.end(registration.release())
  await sim.rest(500)
  await sim.end(jobs.claim([{ jobs: entries }], registration, false)).catch((error: unknown) => {
    if (!(error instanceof StrettoError && error.code === 'FENCED')) throw error
  })
  await sim.rest(10_000)
  check(runs === 1, 'IF3', () => 'the job stays with a worker that is gone')
}
