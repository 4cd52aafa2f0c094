// Queries the machine of a running node directly, like `EmbeddedNode.query` in a user's program.
import { StrettoError } from '../../base/errors/errors.ts'
import type { QueryContext } from '../../state/application/command-context.ts'
import type { SimCluster } from '../cluster.ts'
import type { SimNode } from '../node/sim-node.ts'
import { callMsMax, type SimulatedCaller } from '../workload/workload.ts'

/** How fresh the answer to a query in a simulation must be. */
export type QueryConsistency = 'linearizable' | 'stale'

/** The answer of a node, and what its machine got beside the query. */
export interface NodeAnswer {
  /** An error if the machine itself has rejected the query. */
  readonly answer: Uint8Array | StrettoError
  readonly context: QueryContext
}

/** Time limit for one node, after which another one is tried. */
const nodeTimeoutMs = 500
/** Delay of the next attempt if no node is running. */
const restMs = 20

/**
 * Returns the result of a random node, or of another one if that does not answer in time.
 * @throws StrettoError UNAVAILABLE
 * @internal
 */
export async function queryNode(
  cluster: SimCluster,
  caller: SimulatedCaller,
  question: Uint8Array,
  consistency: QueryConsistency
): Promise<NodeAnswer> {
  const { world } = cluster
  const deadline = world.now + callMsMax
  let fault = new StrettoError('UNAVAILABLE', 'no node is running', { fate: 'not-applied' })
  for (;;) {
    const left = deadline - world.now
    if (left <= 0) throw fault
    const { running } = cluster
    if (running.length === 0) {
      await caller.sleep(Math.min(restMs, left))
      continue
    }
    try {
      const node = running[caller.random.below(running.length)]!
      return await ask(node, caller, question, consistency, Math.min(nodeTimeoutMs, left))
    } catch (error) {
      if (!(error instanceof StrettoError)) throw error
      fault = error
      await caller.sleep(1)
    }
  }
}

/** The query and its result are events of the process that receives them. */
function ask(
  { id, processRun, node, machine, replicated, parts: { world } }: SimNode,
  caller: SimulatedCaller,
  question: Uint8Array,
  consistency: QueryConsistency,
  timeoutMs: number
): Promise<NodeAnswer> {
  const bytes = new Uint8Array(question)
  const point = consistency === 'stale' ? 'local' : 'linearizable'
  return new Promise((resolve, reject) => {
    const refuse = (error: Error): void => void world.after(0, caller.processRun, () => reject(error))
    world.after(0, processRun, () => {
      node!.read({ consistency: point, leastIndex: 0, timeoutMs, until: null }, error => {
        if (error !== null) return refuse(error)
        const context = { time: node!.clusterTime, version: replicated!.version }
        const answered = (thrown: Error | null, answer: Uint8Array): void => {
          if (thrown !== null && !isRejection(thrown)) return refuse(thrown)
          world.after(0, caller.processRun, () => resolve({ answer: thrown ?? answer, context }))
        }
        machine!.query(bytes, answered, context.time)
      })
    })
    const late = new StrettoError('UNAVAILABLE', `${id} has not answered in ${Math.round(timeoutMs)} ms`, {
      fate: 'unknown'
    })
    world.after(timeoutMs, caller.processRun, () => reject(late))
  })
}

/** A node that cannot read its state says nothing about the query: another one answers it. */
function isRejection(thrown: Error): thrown is StrettoError {
  return thrown instanceof StrettoError && !['UNAVAILABLE', 'CORRUPT', 'STOPPED'].includes(thrown.code)
}
