// A new leader answers reads only after it has committed an entry of its term, since it may not know the commit index
// before.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * Leader A acknowledges a command and crashes before the others know that it is committed. B is elected and gets a
 * read. C replies to its rounds, but does not get its no-op.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 231, nodes: 3 })
  const a = await scene.elect()
  await scene.write(a, scene.nextProposal('before'))
  await scene.awaitConvergence()
  await scene.write(a, scene.nextProposal('answered'))
  a.crash('killed')
  const others = scene.others(a)
  const { index } = others[0]!.node!.raft.status.last
  check(
    others.every(({ node }) => node!.raft.status.commit < index),
    'IX1',
    () => 'the others know that it is committed'
  )
  scene.hold(({ message }) => message.kind === 'append' && message.blocks.length > 0)
  const leads = (): boolean => others.some(({ node }) => node!.raft.status.role === 'leader')
  await scene.until('IL1', 'there is another leader', leads)
  const b = others.find(({ node }) => node!.raft.status.role === 'leader')!
  const read = scene.beginRead(b)
  await scene.pass(500)
  const list = read.result instanceof Error ? [] : (read.result ?? ['answered'])
  check(list.includes('answered'), 'IK1', () => `a read returns ${list.join()} after a later command was acknowledged`)
  scene.letAllPass()
  await scene.until('IL5', 'the read has a result', () => read.result !== null)
  check(!(read.result instanceof Error) && read.result!.includes('answered'), 'IK1', () => 'a read is stale')
  await scene.awaitConvergence(others)
}
