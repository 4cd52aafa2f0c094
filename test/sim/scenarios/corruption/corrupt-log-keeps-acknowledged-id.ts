// A truncation lowers the last acknowledged id only if the log is intact. Otherwise a corrupt node would forget what it
// has acknowledged.
import type { Envelope } from '../../../../lib/raft/message.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { blocksOf, corruption, endOnDisk, Scenario } from '../../../helpers/sim/scenario.ts'

/** So large that each entry needs its own append. */
const large = 'x'.repeat(700_000)

/**
 * The log of B contains old entries again that A had overwritten. A starts to repair it: B truncates its log, stores
 * the first entry of A, and is killed. A and D, which have all committed entries, are down. E has the same entries as
 * B, and requests its vote.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 35, nodes: 5 })
  const c = await scene.elect()
  await scene.write(c, scene.nextProposal('before'))
  await scene.awaitConvergence()
  const shared = c.node!.raft.status.last.index
  const [b, ...rest] = scene.others(c)
  scene.partition([c, b!], rest)
  for (let number = 1; number <= 5; number++) scene.begin(c, scene.nextProposal(`lost ${number}`, 2))
  await scene.until('IX1', 'the partitioned leader has replicated to one follower', () => endOnDisk(b!) === shared + 5)
  const old = [...blocksOf(b!)]

  const a = await scene.elect(rest)
  const [d, e] = rest.filter(node => node !== a)
  // The first command of A follows its no-op and its basis.
  const laterThanFirst = ({ message }: Envelope): boolean =>
    message.kind === 'append' && message.blocks.length > 0 && message.blocks[0]!.first > shared + 3
  scene.hold(envelope => envelope.to === e!.key && laterThanFirst(envelope))
  scene.cluster.links.heal()
  scene.isolate(c)
  for (let number = 1; number <= 3; number++) await scene.write(a, scene.nextProposal(large, 3))
  await scene.until('IX1', 'all is overwritten', () => endOnDisk(b!) === shared + 5)

  await scene.awaitMetadata()
  b!.crash('killed')
  corruption(b!, old)
  scene.hold(envelope => (envelope.to === e!.key || envelope.to === b!.key) && laterThanFirst(envelope))
  b!.start()
  await scene.until('IX1', 'the first entry is repaired', () => endOnDisk(b!) === shared + 3)
  b!.crash('killed')
  a.crash('killed')
  d!.crash('killed')
  scene.cluster.links.heal()
  scene.letAllPass()
  check(endOnDisk(e!) === shared + 3, 'IX1', () => `${e!.id} ends at ${endOnDisk(e!)}`)
  b!.start()
  await scene.pass(5_000)
  check(scene.cluster.leader === null, 'IS5', () => 'a node without all committed entries leads')
  a.start()
  await scene.elect([a, b!, c, e!])
  d!.start()
  await scene.awaitConvergence()
  await scene.until('IL3', 'its log is intact again', () => b!.node!.raft.status.logIntact)
}
