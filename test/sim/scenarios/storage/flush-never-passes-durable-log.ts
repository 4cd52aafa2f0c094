// A node applies entries before its own disk has them, but flushes only entries that are durable in its log.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { endOnDisk, Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * The disk of the leader hangs for ten seconds. The others commit, the leader applies, and a flush is due. Then it is
 * killed. A flush would hang too, and leave no trace on this disk, so the scenario checks that none begins.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 211, nodes: 3 })
  const leader = await scene.elect()
  await scene.write(leader)
  await scene.awaitConvergence()
  leader.disk.settings.hungUntil = scene.now + 10_000
  for (let number = 1; number <= 5; number++) await scene.write(leader)
  check(leader.node!.applied > endOnDisk(leader), 'IX1', () => 'its disk does not hang')
  const { flushes } = leader.node!.counters
  await scene.pass(8_000)
  check(leader.node!.counters.flushes === flushes, 'IA2', () => `${leader.id} flushes entries that its log lacks`)
  leader.crash('killed')
  leader.disk.settings.hungUntil = 0
  leader.start()
  await scene.until('IX1', 'it starts', () => leader.node !== null)
  check(leader.node!.raft.status.logIntact, 'IA2', () => `the log of ${leader.id} is reported as corrupt`)
  await scene.elect()
  await scene.awaitConvergence()
}
