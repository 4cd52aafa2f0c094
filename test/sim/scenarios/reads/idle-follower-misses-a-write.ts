// An idle node runs a query before it has the read index, and cannot know by itself that it has missed a write.
import { Client } from '../../../../lib/client/kv-client.ts'
import { keyValueMachines } from '../../../../lib/sim/node/machines.ts'
import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SimulatedCaller } from '../../../../lib/sim/workload/workload.ts'
import { closeLinks } from '../../../helpers/sim/lost-leader.ts'
import { allReaders, forEachReader, type ReadSetting } from '../../../helpers/sim/readers.ts'

export async function scenario(): Promise<void> {
  const options = { seed: 7, machine: keyValueMachines }
  for (const messagesWithRead of [0, 1, Number.POSITIVE_INFINITY])
    await forEachReader(allReaders, options, setting => readAfterMissedWrite(setting, messagesWithRead))
}

/**
 * The other nodes commit a put. Its entry reaches the reader only after a read has arrived there.
 * @param messagesWithRead - How many of the delayed messages arrive in the same turn as the read. The query then begins
 *   while the entry is in the log, but not yet in the state.
 */
async function readAfterMissedWrite(setting: ReadSetting, messagesWithRead: number): Promise<void> {
  const { scene, leader, reader, rest } = setting
  const connect = ({ parts }: SimNode, caller: number): Client =>
    new Client<string>({ ...new SimulatedCaller(scene.cluster, caller).parts, learnsMembers: false }, [parts.address])
  const [writing, reading] = [connect(rest[0]!, 2), connect(reader, 4)]
  const resultOf = async <T>(call: Promise<T>): Promise<T> => {
    let hasEnded = false
    void call.then(() => (hasEnded = true))
    await scene.until('IL5', 'the call is answered', () => hasEnded)
    return await call
  }
  await resultOf(Promise.all([writing.put('k', 'old'), reading.ready()]))
  await scene.pass(2_000)

  const held = scene.hold(({ from, to }) => to === reader.key || (reader === leader && from === leader.key))
  if (reader === leader) {
    // A leader can miss a write only if it has been deposed.
    await scene.pass(5)
    closeLinks(setting)
    await scene.elect(rest)
  }
  await resultOf(writing.put('k', 'new'))
  // What arrives during the stall is handled in one turn.
  reader.stall(30)
  const read = reading.get('k')
  await scene.pass(10)
  for (const { release } of held.splice(0, messagesWithRead)) release()
  await scene.pass(50)
  scene.letAllPass()
  for (const { release } of held) release()
  const entry = await resultOf(read)
  check(entry?.value === 'new', 'IK1', () => `${reader.id} has returned '${entry?.value}' after 'new' was stored`)
}
