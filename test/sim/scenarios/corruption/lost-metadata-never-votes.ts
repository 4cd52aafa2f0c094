// A node with two corrupt metadata slots does not know its vote, and refuses to start.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'
import { voted } from '../../../helpers/sim/vote-scenario.ts'

/**
 * Offsets in a slot: the chain value of the last acknowledged id and, for ids of two letters, the length of the vote.
 */
const chainAt = 40
const voteAt = 72

/**
 * B votes for A and crashes. Both of its slots are corrupt, so that the vote is lost. C, which has received no message
 * of A, requests the vote of B.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 4, nodes: 3 })
  const { b, c } = await voted(scene)
  const { slots } = b.disk
  for (const slot of [0, 1] as const) {
    const bytes = new Uint8Array(slots.durable[slot]!)
    bytes[chainAt]! ^= 1
    bytes[voteAt] = 0
    slots.durable[slot] = bytes
    slots.cached[slot] = bytes
  }
  b.corrupt = true
  b.start()
  await scene.pass(10_000)
  check(b.processRun === null, 'IP3', () => `${b.id} runs without its metadata`)
  const isLogged = scene.lines.some(line => line.startsWith(`${b.id}: `) && line.includes('members replace'))
  check(isLogged, 'IX2', () => `${b.id} logs no instructions`)
  check(c.node!.raft.status.role !== 'leader', 'IS1', () => `${c.id} leads without a majority`)
  scene.cluster.links.heal()
  await scene.elect(scene.others(b))
  await scene.awaitConvergence(scene.others(b))
}
