// `resolve` is a command in the log. A read would not see earlier commands that are not committed yet.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { fateIn, resolveOf, Scenario } from '../../../helpers/sim/scenario.ts'

/** Only the leader has a command in its log, and the client asks for its fate. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 111, nodes: 3 })
  const leader = await scene.elect()
  await scene.write(leader)
  const held = scene.hold(({ message }) => message.kind === 'append' && message.blocks.length > 0)
  scene.begin(leader, scene.nextProposal('executed', 7))
  await scene.until('IX1', 'the command is in the log', () => held.length > 0)
  const resolved = scene.begin(leader, resolveOf(7, 1))
  await scene.pass(300)
  scene.letAllPass()
  await scene.until('IL5', 'the request has a result', () => resolved.result !== null)
  await scene.awaitConvergence()
  const executed = (await scene.read(leader)).includes('executed')
  const fate = fateIn(resolved.result)
  check(
    fate === (executed ? 'applied' : 'not-applied'),
    'IO1',
    () => `the fate is ${fate}, and the command is ${executed ? '' : 'not '}executed`
  )
  await scene.awaitConvergence()
}
