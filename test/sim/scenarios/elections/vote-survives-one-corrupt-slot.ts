// Term and vote are soon in both metadata slots, so that corruption of one slot loses nothing.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { readMetadata } from '../../../../lib/storage/log/metadata/format.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/** B restarts and learns of another term. It crashes, and the slot that was written last is corrupt. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 14, nodes: 3 })
  const a = await scene.elect()
  const [b] = scene.others(a)
  b!.crash('killed')
  b!.start()
  await scene.elect()
  a.crash('killed')
  await scene.elect(scene.others(a))
  const { term } = b!.node!.raft.status
  await scene.pass(200)
  b!.crash('killed')
  const { slots } = b!.disk
  const sequences = slots.durable.map(slot => sequenceOf(slot))
  const newer = sequences[0]! > sequences[1]! ? 0 : 1
  const bytes = new Uint8Array(slots.durable[newer]!)
  bytes[0]! ^= 1
  slots.durable[newer] = bytes
  slots.cached[newer] = bytes
  a.start()
  b!.start()
  await scene.until('IX1', 'it starts', () => b!.node !== null)
  check(b!.node!.raft.status.term >= term, 'IP3', () => `${b!.id} has forgotten term ${term}`)
  await scene.elect()
  await scene.awaitConvergence()
}

function sequenceOf(slot: Uint8Array | null): number {
  const content = slot === null ? null : readMetadata(slot)
  return content === null || content === 'newer' ? -1 : content.sequence
}
