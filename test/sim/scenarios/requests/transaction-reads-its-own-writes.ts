// A range read in a transaction sees the earlier operations of that transaction.
import { op } from '../../../../lib/client/txn/operations.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SimClients } from '../../../helpers/sim/sim-clients.ts'

/** A transaction adds a key to a range that has one already, and reads the range. */
export async function scenario(): Promise<void> {
  const scene = await new SimClients(291).awaitBootstrap()
  const { db } = scene.client()
  await scene.end(db.put('a/old', 'x'))
  const txn = db.txn().then(op.put('a/new', 'y'), op.getRange({ prefix: 'a/' }))
  const { responses } = await scene.end(txn.commit())
  const keys = responses[1]!.entries.map(({ key }) => key).join()
  check(keys === 'a/new,a/old', 'IK1', () => `the transaction reads [${keys}]`)
}
