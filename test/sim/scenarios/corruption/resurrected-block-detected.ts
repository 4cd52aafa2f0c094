// An overwritten block reappears below the flushed state because one write was lost. Its term reveals it.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * Of five nodes, A leads and stores an entry only on itself and B. C is elected, overwrites it on B and commits more
 * entries, which the state of B contains. Then B crashes and loses the write with the overwriting entry. B leads next,
 * and A returns with the entry that was never committed.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 5, nodes: 5 })
  const a = await scene.elect()
  await scene.write(a)
  await scene.awaitConvergence()
  const shared = a.node!.raft.status.last.index
  const [b, ...rest] = scene.others(a)
  scene.partition([a, b!], rest)
  scene.begin(a, scene.nextProposal('lost', 2))
  await scene.until(
    'IL3',
    'the partitioned leader has replicated to one follower',
    () => b!.node!.raft.status.durable === shared + 1
  )

  const c = await scene.elect(rest)
  scene.cluster.links.heal()
  scene.isolate(a)
  // The record that begins C's term overwrites, alone in its write.
  await scene.awaitConvergence([c, b!])
  for (let number = 1; number <= 3; number++) await scene.write(c)
  await scene.awaitConvergence([c, b!])
  const { flushes } = b!.node!.counters
  await scene.write(c)
  await scene.until('IX1', 'the state is flushed', () => b!.node!.counters.flushes > flushes)
  await scene.pass(500)

  b!.crash('killed')
  const lost = b!.disk.injectBitRot('log-undo', () => 0)
  check(lost?.from === shared + 1 && lost.to === shared + 1, 'IX1', () => 'another write is lost than intended')
  b!.corrupt = true
  b!.start()
  await scene.until('IL3', 'the lost entry is replicated again', () => b!.node?.raft.status.logIntact === true)
  c.node!.transferLeadership(b!.key)
  await scene.until('IL1', 'it is the leader', () => b!.node!.raft.status.role === 'leader')
  scene.cluster.links.heal()
  await scene.elect()
  await scene.awaitConvergence()
}
