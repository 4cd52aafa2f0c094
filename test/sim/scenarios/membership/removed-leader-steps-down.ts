// A removed member learns of its removal, and would campaign for ever otherwise. A removed leader steps down.

import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/** The leader of four nodes is removed, then a follower. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 258, nodes: 4 })
  const leader = await scene.elect()
  await scene.write(leader)
  await scene.awaitConvergence()
  const left = scene.others(leader)
  await scene.change(leader, left)
  await scene.pass(2_000)
  check(leader.node!.raft.status.role !== 'leader', 'IC2', () => `${leader.id} leads after its removal`)
  const next = await scene.elect(left)
  await scene.write(next)
  await scene.awaitConvergence(left)
  const [removed, ...stay] = left.filter(node => node !== next)
  await scene.change(next, [next, ...stay])
  for (const node of [leader, removed!])
    await scene.until('IL3', `${node.id} knows of its removal`, () => !isMember(node), 3_000)
  check(next.node!.raft.status.role === 'leader', 'IL2', () => `${next.id} is no longer the leader`)
  await scene.write(next)
  await scene.awaitConvergence([next, ...stay])
}

function isMember({ node, key }: SimNode): boolean {
  return node!.raft.status.membership.members.some(member => member.key === key)
}
