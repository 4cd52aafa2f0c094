// An `undo` covers only the records of a queue. A completion deletes a record too, and only the claims, which are
// outside of that range, tell it from a deletion by mistake.

import { Client } from '../../../../lib/client/kv-client.ts'
import type { KeyRange } from '../../../../lib/protocol/kv/fields.ts'
import { createQueue } from '../../../../lib/queue/queue.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SimulatedCaller } from '../../../../lib/sim/workload/workload.ts'
import { PutBack } from '../../../../lib/undo/put-back.ts'
import { SimClients } from '../../../helpers/sim/sim-clients.ts'

const records = { from: Buffer.from('\0jobqueue\0q\0job/'), to: Buffer.from('\0jobqueue\0q\0job0') }

export async function scenario(): Promise<void> {
  const sim = await new SimClients(1, 1).awaitBootstrap()
  const { db } = sim.client()
  const queue = createQueue(db, 'q')
  // At the revision of the undo, the first job is claimed already, and the second one still waits.
  for (const id of ['first', 'second']) await sim.end(queue.add(id, { id, remember: 0 }))
  await sim.end(queue.add('lost', { id: 'lost', delay: '1h' }))
  let finish = (): void => {}
  const finished = new Promise<void>(resolve => (finish = resolve))
  const worker = queue.work(() => finished, { concurrency: 1 })
  await sim.rest(1_000)
  const { revision } = await sim.end(db.read('any'))
  finish()
  await sim.rest(1_000)
  await sim.end(worker.stop())
  await sim.end(db.deleteRange(records))

  const bytes = new Client<Uint8Array>(new SimulatedCaller(sim.cluster, 100).parts, sim.cluster.endpoints, {
    valueEncoding: 'bytes'
  })
  async function* read({ from, to }: KeyRange) {
    for await (const { key, value, leaseId } of bytes.range({ from, to: to ?? undefined, atRevision: revision }))
      yield { key: Buffer.from(key), value, leaseId, expiresAt: null }
  }
  const terms = { range: records, read, revision, deletion: null, writes: true, ttlMs: undefined, allJobs: false }
  const undo = async (): Promise<string[]> => {
    const restored: string[] = []
    const putBack = new PutBack(bytes, { ...terms, readSurvivors: () => Promise.reject(new Error('not needed')) })
    for await (const [{ key }, outcome] of putBack.run())
      if (outcome === 'restored') restored.push(Buffer.from(key).toString().split('/')[1]!)
    return restored
  }
  const restored = (await sim.end(undo())).join()
  check(restored === 'lost', 'IF3', () => `the undo restores the jobs '${restored}', of which only 'lost' was deleted`)
}
