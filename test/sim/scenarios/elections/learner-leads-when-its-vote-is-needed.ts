// A voter may exist only in the log of a leader that was lost before it told anybody.
// It leads then, although it is a learner to itself.
import { Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * A swaps C for the learner D in a configuration that nobody else receives. B is elected, its first entry reaches D
 * only, and B is lost. A needs the vote of D, which has the later log. D wins with the votes of A and C, and leaves the
 * lead to one of them.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 7_000_011, nodes: 4 })
  const a = await scene.elect()
  const [b, c, d] = scene.others(a)
  await scene.write(a)
  await scene.awaitConvergence()
  await scene.change(a, [a, b!, c!], [d!])
  await scene.awaitConvergence()
  let isSwapping = true
  scene.hold(({ from, to, message }) => {
    if (isSwapping)
      return from === a.key && message.kind === 'append' && message.blocks.some(block => block.membership !== null)
    return (
      (from === c!.key && message.kind === 'vote') ||
      (from === b!.key && to === c!.key && message.kind === 'append' && message.blocks.length > 0)
    )
  })
  scene.beginChange(a, [a, b!, d!], [c!])
  await scene.until('IX1', 'A has the swap', () => a.node!.raft.status.membership.outgoing !== null)
  const rejoin = scene.isolate(a)
  isSwapping = false
  await scene.until('IX1', 'B leads', () => b!.node?.raft.status.role === 'leader')
  const hasFirstEntry = (): boolean => {
    const { last, durable } = d!.node!.raft.status
    return last.term === b!.node!.raft.status.term && durable === last.index
  }
  await scene.until('IX1', 'D has the first entry of B', hasFirstEntry)
  const { term } = b!.node!.raft.status
  b!.crash('killed')
  scene.letAllPass()
  rejoin()
  const leader = (): typeof a | undefined =>
    [a, c!].find(({ node }) => node!.raft.status.role === 'leader' && node!.raft.status.term > term)
  await scene.until('IL1', 'a voter leads again', () => leader() !== undefined, 10_000)
  await scene.write(leader()!)
}
