// A node with a corrupt log compares candidates with its last acknowledged id, and so votes as it would have before the
// corruption. It does not campaign, since it would vote for its own log.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { loseEnd, Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * A and B have all committed entries. C lacks some, and gets no heartbeat that would tell it so. B loses exactly these
 * entries, and A is down. No node may lead before A is back.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 32, nodes: 3 })
  const a = await scene.elect()
  await scene.write(a)
  await scene.awaitConvergence()
  const shared = a.node!.raft.status.last.index
  const [b, c] = scene.others(a)
  scene.hold(({ to, message }) => to === c!.key && message.kind === 'append')
  for (let number = 1; number <= 3; number++) await scene.write(a)
  await scene.awaitMetadata()
  b!.crash('killed')
  loseEnd(b!, shared)
  a.crash('killed')
  scene.letAllPass()
  b!.start()
  await scene.until('IX1', 'it starts', () => b!.node !== null)
  check(!b!.node!.raft.status.logIntact, 'IX1', () => `${b!.id} has not noticed its loss`)
  for (const { id, node } of [b!, c!]) {
    const { last, knownCommit } = node!.raft.status
    check(last.index === shared && knownCommit <= shared, 'IX1', () => `${id} knows of the lost entries`)
  }
  let isRefused = false
  scene.onSent = ({ from, message }) => {
    if (from === b!.key && message.kind === 'vote-reply' && message.reason === 'log') isRefused = true
  }
  await scene.pass(7_000)
  check(scene.cluster.leader === null, 'IS5', () => 'a node without all committed entries leads')
  check(isRefused, 'IX1', () => `${b!.id} has not compared the log of ${c!.id}`)
  a.start()
  const next = await scene.elect()
  check(next === a, 'IS5', () => `${next.id} leads`)
  await scene.awaitConvergence()
}
