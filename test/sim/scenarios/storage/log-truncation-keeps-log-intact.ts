// The last acknowledged id is lowered durably before a truncation. Otherwise a correctly truncated log would look
// corrupt.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * Of five nodes, A leads and stores entries only on itself and B. C is elected and overwrites them on B with fewer
 * entries. B loses power when it acknowledges that.
 */
export async function scenario(): Promise<void> {
  for (let seed = 1; seed <= 5; seed++) await cut(seed)
}

async function cut(seed: number): Promise<void> {
  const scene = new Scenario({ seed, nodes: 5 })
  const a = await scene.elect()
  await scene.write(a)
  await scene.awaitConvergence()
  const shared = a.node!.raft.status.last.index
  const [b, ...rest] = scene.others(a)
  scene.partition([a, b!], rest)
  for (let number = 1; number <= 4; number++) scene.begin(a, scene.nextProposal(`lost ${number}`, 2))
  await scene.until(
    'IL3',
    'the partitioned leader has replicated to one follower',
    () => b!.disk.view.acknowledged.index === shared + 4
  )

  const c = await scene.elect(rest)
  const { term } = c.node!.raft.status
  scene.onSent = ({ from, message }) => {
    if (from !== b!.key || message.kind !== 'append-reply' || message.match <= shared) return
    if (b!.node!.raft.status.term === term) scene.cluster.world.after(0, null, () => b!.crash('power'))
  }
  scene.cluster.links.heal()
  scene.isolate(a)
  await scene.until('IL3', 'the truncation is acknowledged', () => b!.processRun === null)
  scene.onSent = () => {}
  b!.start()
  await scene.until('IX1', 'it starts', () => b!.node !== null)
  const { logIntact, last } = b!.node!.raft.status
  check(last.term === term, 'IS8', () => `${b!.id} has lost acknowledged entries`)
  check(logIntact, 'IL1', () => `${b!.id} reports a truncation as corruption: ${scene.lines.join('; ')}`)
}
