// The client converts `notAfter` to a cluster time once, so that a retry does not extend the deadline.
import type { StrettoError } from '../../../../lib/base/errors/errors.ts'
import { Client } from '../../../../lib/client/kv-client.ts'
import { keyValueMachines } from '../../../../lib/sim/node/machines.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SimulatedCaller } from '../../../../lib/sim/workload/workload.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * A partitioned leader gets a write that may be applied within half a second, and its entry is overwritten later. The
 * client loses its connection too. Ten seconds later there is another leader, and the client tries again.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 122, nodes: 3, machine: keyValueMachines })
  const { cluster } = scene
  const leader = await scene.elect()
  const caller = new SimulatedCaller(cluster, 1)
  const store = new Client<string>(caller.parts, cluster.endpoints, { timeout: 30_000 })
  let written = false
  store.put('k', 'before').then(
    () => void (written = true),
    (error: Error) => cluster.fail(error)
  )
  await scene.until('IL5', 'a write is answered', () => written)

  scene.isolate(leader)
  const outcome: { fate: string | null } = { fate: null }
  store.put('k', 'late', { notAfter: 500 }).then(
    () => void (outcome.fate = 'applied'),
    (error: StrettoError) => void (outcome.fate = error.fate)
  )
  await scene.pass(100)
  const ids = cluster.nodes.map(({ id }) => id)
  cluster.links.cut([caller.host], ids)
  cluster.links.cut(ids, [caller.host])
  await scene.pass(10_000)
  check(outcome.fate === null, 'IX1', () => `the call ended too early: ${outcome.fate}`)
  cluster.links.heal()
  await scene.until('IL5', 'a write is answered', () => outcome.fate !== null)
  check(outcome.fate === 'not-applied', 'IO1', () => `the fate long after the deadline is ${outcome.fate}`)
}
