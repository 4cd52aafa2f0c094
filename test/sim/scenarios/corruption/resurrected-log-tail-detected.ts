// The last acknowledged entry is identified by its chain value. After a lost write the log may have the right length,
// but old entries.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { blocksOf, corruption, endOnDisk, Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * Of five nodes, C leads and stores six entries only on itself and B. A is elected by D and E, overwrites them on B,
 * and commits its own entries with D. B crashes and loses the write with these entries, so that the old ones reappear.
 * Then A crashes, and C campaigns with the old entries.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 12, nodes: 5 })
  const c = await scene.elect()
  await scene.write(c, scene.nextProposal('before'))
  await scene.awaitConvergence()
  const shared = c.node!.raft.status.last.index
  const [b, d, e, f] = scene.others(c)
  scene.partition([c, b!], [d!, e!, f!])
  for (let number = 1; number <= 6; number++) scene.begin(c, scene.nextProposal(`lost ${number}`, 2))
  await scene.until('IL3', 'the partitioned leader has replicated to one follower', () => endOnDisk(b!) === shared + 6)
  const old = [...blocksOf(b!)]

  const a = await scene.elect([d!, e!, f!])
  const [near, far] = [d!, e!, f!].filter(node => node !== a)
  scene.hold(({ to, message }) => to === far!.key && message.kind === 'append' && message.blocks.length > 0)
  scene.cluster.links.heal()
  scene.isolate(c)
  for (let number = 1; number <= 4; number++) await scene.write(a, scene.nextProposal(`kept ${number}`, 3))
  // With its no-op and its basis, A has six as well.
  await scene.until('IL3', 'all that was there is overwritten', () => endOnDisk(b!) === shared + 6)

  await scene.awaitMetadata()
  b!.crash('killed')
  corruption(b!, old)
  b!.start()
  await scene.until('IX1', 'it starts', () => b!.node !== null)
  check(!b!.node!.raft.status.logIntact, 'IP3', () => `${b!.id} accepts overwritten entries`)

  a.crash('killed')
  scene.cluster.links.heal()
  const next = await scene.elect([c, b!, near!, far!])
  check(next === near, 'IS5', () => `${next.id} leads, and only ${near!.id} has all committed entries`)
}
