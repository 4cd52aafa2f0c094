// An idle follower runs a query before it has the read index, and cannot know by itself that it has missed a write.
import { Client } from '../../../../lib/client/kv-client.ts'
import { keyValueMachines } from '../../../../lib/sim/node/machines.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SimulatedCaller } from '../../../../lib/sim/workload/workload.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

export async function scenario(): Promise<void> {
  for (const messagesWithRead of [0, 1, Number.POSITIVE_INFINITY]) await readAfterMissedWrite(messagesWithRead)
}

/**
 * The other two nodes commit a put. Its entry reaches the follower only after a read has arrived there.
 * @param messagesWithRead - How many of the delayed messages arrive in the same turn as the read. The query then begins
 *   while the entry is in the log, but not yet in the state.
 */
async function readAfterMissedWrite(messagesWithRead: number): Promise<void> {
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
  // What arrives during the stall is handled in one turn.
  follower.stall(30)
  const read = reader.get('k')
  await scene.pass(10)
  for (const { release } of held.splice(0, messagesWithRead)) release()
  await scene.pass(50)
  scene.letAllPass()
  for (const { release } of held) release()
  const entry = await resultOf(read)
  check(entry?.value === 'new', 'IK1', () => `${follower.id} has returned '${entry?.value}' after 'new' was stored`)
}
