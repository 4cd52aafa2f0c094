// An append of a former leader that arrives late changes neither the log nor the term of the present leader.

import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * The appends of leader A to both followers are delayed, and the others take A for dead. One of them is elected, and
 * gets the append before it has committed anything.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 12, nodes: 3 })
  const a = await scene.elect()
  await scene.write(a)
  await scene.awaitConvergence()
  const late = scene.hold(
    ({ from, message }) => from === a.key && message.kind === 'append' && message.blocks.length > 0
  )
  scene.begin(a, scene.nextProposal('late'))
  await scene.until('IX1', 'both appends are in transit', () => late.length >= 2)
  // Its links stay open for the late appends.
  for (const other of scene.others(a)) other.node!.raft.step({ kind: 'link-closed', peer: a.key }, other.env!.now())
  scene.hold(({ from, to }) => from === a.key || to === a.key)
  for (const other of scene.others(a)) scene.beginRead(other)
  const leads = (): SimNode | undefined => scene.others(a).find(({ node }) => node!.raft.status.role === 'leader')
  await scene.until('IL1', 'there is another leader', () => leads() !== undefined)
  const next = leads()!
  const { term, last } = next.node!.raft.status
  const index = last.index
  const stale = late.filter(({ envelope }) => envelope.to === next.key && envelope.term < term)
  check(stale.length > 0, 'IX1', () => `no append of an earlier term is on its way to ${next.id}`)
  for (const { release } of stale) release()
  await scene.pass(50)
  const { status } = next.node!.raft
  check(status.term === term && status.last.index >= index, 'IS2', () => `${next.id} has truncated its log`)
  scene.letAllPass()
  await scene.elect()
  await scene.awaitConvergence()
}
