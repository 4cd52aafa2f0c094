// After a restart a peer must acknowledge its entries again, since its disk may have lost them.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { blocksOf, endOnDisk, loseEnd, Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * The disk of leader A hangs. B acknowledges an entry that C does not have, crashes, loses it and restarts. Then the
 * disk of A has the entry: together with the earlier acknowledgement of B that would be a majority.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 201, nodes: 3 })
  const a = await scene.elect()
  await scene.write(a)
  await scene.awaitConvergence()
  const shared = a.node!.raft.status.last.index
  const [b, c] = scene.others(a)
  scene.hold(({ to, message }) => to === c!.key && message.kind === 'append' && message.blocks.length > 0)
  a.disk.settings.hungUntil = scene.now + 800
  const pending = scene.begin(a, scene.nextProposal('lost', 2))
  await scene.until('IX1', 'it is acknowledged', () => a.node!.raft.status.match(b!.key) === shared + 1)
  await scene.awaitMetadata()
  b!.crash('killed')
  loseEnd(b!, shared)
  scene.hold(({ message }) => message.kind === 'append' && message.blocks.length > 0)
  b!.start()
  await scene.until('IX1', 'it starts', () => b!.node !== null)
  check(endOnDisk(a) === shared && endOnDisk(b!) === shared, 'IX1', () => 'a disk has the entry')
  // From here on nothing excuses the loss: no other node may rely on these entries.
  b!.corrupt = false
  await scene.until('IX1', 'the disk has it', () => endOnDisk(a) === shared + 1)
  check(a.node!.raft.status.role === 'leader', 'IX1', () => `${a.id} no longer counts acknowledgements`)
  await scene.pass(500)
  scene.letAllPass()
  await scene.until('IL5', 'the write has a result', () => pending.result !== null)
  await scene.awaitConvergence()
  await scene.until('IL3', 'all nodes have the entry', () => blocksOf(b!).length === blocksOf(a).length)
}
