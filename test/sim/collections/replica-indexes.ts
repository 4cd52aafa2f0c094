// Asks one replica for its indexes at the end of a run: they must be those of the model, and pass their own check.
import { isDataLoss } from '../../../lib/base/errors/error-causes.ts'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import {
  type IndexInspection,
  packIndexInspection,
  readIndexCheckPage,
  readIndexStatus
} from '../../../lib/protocol/kv/indexes/inspection.ts'
import { type MsgpackValue, pack, unpack } from '../../../lib/protocol/msgpack.ts'
import { nodeCaller } from '../../../lib/protocol/record.ts'
import { latinTextOf } from '../../../lib/sim/latin-text.ts'
import type { SimNode } from '../../../lib/sim/node/sim-node.ts'
import { check } from '../../../lib/sim/oracle/violation.ts'
import type { RunContext } from './context.ts'

const answerMsMax = 500

/** Returns false if the node or the model is still changing. @throws Violation */
export async function checkReplicaIndexes(context: RunContext, node: SimNode): Promise<boolean> {
  const { store, cluster } = context
  const { commit } = cluster.checks
  if (node.node?.applied !== commit || store.indexes.unfinished(false) !== undefined) return false
  const listed = ((await inspect(node, { op: 'indexes' })) as readonly MsgpackValue[]).map(readIndexStatus)
  if (cluster.checks.commit !== commit) return false
  const [found, expected] = [
    listed,
    store.indexes.declared.map(({ id, state, sizes }) => ({ id, state, ...sizes }))
  ].map(each => JSON.stringify(each, ['id', 'state', 'entries', 'bytes', 'duplicates', 'oversized']))
  check(found === expected, 'IK4', () => `${node.id} has the indexes ${found} instead of ${expected}`)
  for (const { id } of listed) {
    let position: Uint8Array | null = null
    do {
      const page = readIndexCheckPage(await inspect(node, { op: 'indexCheck', id, position }))
      const wrong = page.findings.find(({ kind }) => kind === 'missing' || kind === 'stale')
      check(wrong === undefined, 'IK4', () => {
        return `index ${id} of ${node.id} has a ${wrong!.kind} entry of ${wrong!.keys.map(latinTextOf).join()}`
      })
      position = page.position
    } while (position !== null)
    context.count('index passes the check on a replica')
  }
  return true
}

function inspect(node: SimNode, request: IndexInspection): Promise<MsgpackValue> {
  const { world } = node.parts
  return new Promise((resolve, reject) => {
    const answered = (error: Error | null, answer: Uint8Array): void => {
      world.hasSettled = true
      if (error === null) return resolve((unpack(answer) as readonly MsgpackValue[])[1]!)
      // The node then repairs its state, as after the read of a client.
      if (isDataLoss(error)) node.node?.reportStateCorruption(error)
      reject(error)
    }
    world.after(answerMsMax, null, () => reject(new StrettoError('TIMED_OUT', `${node.id} does not answer`)))
    const query = pack([packIndexInspection(request)])
    world.after(0, node.processRun, () => node.machine?.query(query, answered, 0, nodeCaller))
  })
}
