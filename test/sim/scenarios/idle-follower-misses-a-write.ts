// An idle follower runs a query before it has the read index, and cannot know by itself that it has missed a write.
import { Client } from '../../../lib/client/kv-client.ts'
import { keyValueMachines } from '../../../lib/sim/node/machines.ts'
import { check } from '../../../lib/sim/oracle/violation.ts'
import { SimulatedCaller } from '../../../lib/sim/workload/workload.ts'
import { Scenario } from '../../helpers/sim/scenario.ts'

/** The other two nodes commit a put. Its entry reaches the follower only after a read has arrived there. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 7, nodes: 3, machine: keyValueMachines })
  const { cluster } = scene
  const follower = scene.others(await scene.elect())[0]!
  const writer = new Client<string>(new SimulatedCaller(cluster, 2).parts, cluster.endpoints)
  const readerParts = { ...new SimulatedCaller(cluster, 4).parts, learnsMembers: false }
  const reader = new Client<string>(readerParts, [follower.parts.address])
  const resultOf = async <T>(call: Promise<T>): Promise<T> => {
    let hasEnded = false
    void call.then(() => (hasEnded = true))
    await scene.until('IL5', 'the call is answered', () => hasEnded)
    return await call
  }
  await resultOf(Promise.all([writer.put('k', 'old'), reader.ready()]))
  await scene.pass(2_000)

  const held = scene.hold(({ to }) => to === follower.key)
  await resultOf(writer.put('k', 'new'))
  const read = reader.get('k')
  await scene.pass(50)
  scene.letAllPass()
  for (const { release } of held) release()
  const entry = await resultOf(read)
  check(entry?.value === 'new', 'IK1', () => `${follower.id} has returned '${entry?.value}' after 'new' was stored`)
}
