// State and sessions are flushed together. With older sessions, commands in the state would be executed again.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { fateIn, Scenario } from '../../../helpers/sim/scenario.ts'
import { flushed } from '../../../helpers/sim/wait-for-flush.ts'

/**
 * A command is applied and its result lost. The state is flushed, all nodes are killed, and the command is sent again.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 161, nodes: 3 })
  const leader = await scene.elect()
  await flushed(scene, () => scene.write(leader))
  const once = scene.nextProposal('once', 7)
  await flushed(scene, () => scene.write(leader, once))
  for (const node of scene.cluster.nodes) node.crash('killed')
  for (const node of scene.cluster.nodes) node.start()
  const next = await scene.elect()
  const again = await scene.write(next, once)
  check(fateIn(again) === 'applied', 'IO1', () => `the fate of an applied command is ${fateIn(again)}`)
  const times = (await scene.read(next)).filter(command => command === 'once').length
  check(times === 1, 'IO1', () => `executed ${times} times`)
  await scene.awaitConvergence()
}
