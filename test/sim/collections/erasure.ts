// Deletes a record and erases it as `stretto compact --physical` does. Its entries must then be in no table either.
import { AssertionError } from '../../../lib/base/assert.ts'
import type { Client } from '../../../lib/client/kv-client.ts'
import type { ServerMachine } from '../../../lib/node/server-machine.ts'
import { NodeErasure } from '../../../lib/server/maintenance/erase-node.ts'
import type { SimNode } from '../../../lib/sim/node/sim-node.ts'
import { Violation } from '../../../lib/sim/oracle/violation.ts'
import type { SimulatedCaller } from '../../../lib/sim/workload/workload.ts'
import type { KvMachine } from '../../../lib/state/kv/kv-machine.ts'
import type { RunContext } from './context.ts'
import { namespaces, pick } from './records.ts'

/** The runs of nodes in which an erasure is in progress. */
const busy = new WeakSet<object>()

export async function eraseRecord(context: RunContext, caller: SimulatedCaller, db: Client<Uint8Array>): Promise<void> {
  const { cluster, store } = context
  const [key, secret] = [`${namespaces[1]}erased`, `secret-${store.revision}.`]
  // Tables leave out what a key shares with the previous one, so the value does not begin with the text to search.
  const value = `${store.revision}-${secret}`
  await db.put(key, Buffer.from(JSON.stringify({ status: value, email: value })))
  await caller.sleep(caller.random.below(300))
  const { revision } = await db.delete(key)
  await db.cluster.compact(revision)
  const node = pick(caller.random, cluster.nodes)
  cluster.world.after(0, node.processRun, () => void eraseOn(context, node, revision, secret))
}

async function eraseOn(context: RunContext, node: SimNode, revision: number, secret: string): Promise<void> {
  const { runtime, machine: recorder, processRun, env, disk } = node
  if (runtime === null || recorder === null || busy.has(runtime)) return
  processRun!.awaits = true
  // The simulated database of the log has no files that could be rewritten.
  runtime.log.purge = done => done(null)
  // An erasure waits this long for clients that may ask for a result again, which would outlast most runs.
  node.limits.timeoutMsDefault = 500
  const { erasure } = recorder.made.machine as KvMachine
  const machine = {
    erasure,
    store: { historyErasure: erasure },
    revision: recorder.made.revision,
    compactedRevision: recorder.compactedRevision
  } as unknown as ServerMachine
  busy.add(runtime)
  try {
    await new NodeErasure({ env: env!, runtime, machine, revision }).run()
    const files = [...disk.states.values()].flatMap(state => [...state.files])
    const [name] = files.find(([, { bytes }]) => bytes.includes(secret)) ?? []
    if (name === undefined) context.count('erasure')
    else throw new Violation('IK4', `${name} of ${node.id} contains ${secret} after an erasure at revision ${revision}`)
  } catch (error) {
    // An erasure may fail in a cluster with faults.
    if ([Violation, AssertionError, TypeError].some(kind => error instanceof kind)) context.cluster.fail(error as Error)
  } finally {
    busy.delete(runtime)
  }
}
