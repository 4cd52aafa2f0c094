// The deadline of a record is compared with its own timestamp, and not with the time of its execution, which differs
// between nodes.
import { writeU64 } from '../../../../lib/base/bytes.ts'
import { commandOffset } from '../../../../lib/protocol/record.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { fateIn, Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * A record within its deadline is committed by A and B. C gets it a second later together with the next record, and
 * must execute it too. No node may execute a record with a later timestamp than its deadline.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 121, nodes: 3 })
  const a = await scene.elect()
  await scene.awaitConvergence()
  const [, c] = scene.others(a)
  const limited = (command: string, session: number, notAfter: number): Uint8Array => {
    const proposal = scene.nextProposal(command, session)
    writeU64(proposal, commandOffset.notAfter, notAfter)
    return proposal
  }
  scene.hold(({ to, message }) => to === c!.key && message.kind === 'append' && message.blocks.length > 0)
  const inTime = await scene.write(a, limited('in time', 2, a.node!.clusterTime + 50))
  check(fateIn(inTime) === 'applied', 'IX1', () => `the fate is ${fateIn(inTime)}`)
  const until = a.node!.clusterTime + 50
  await scene.pass(1_000)
  const tooLate = await scene.write(a, limited('too late', 3, until))
  check(fateIn(tooLate) === 'not-applied', 'IO1', () => `the fate of a record after its deadline is ${fateIn(tooLate)}`)
  scene.letAllPass()
  await scene.write(a, scene.nextProposal('after'))
  await scene.awaitConvergence()
  const list = await scene.read(c!)
  check(list.join() === 'in time,after', 'IO1', () => `executed: ${list.join()}`)
}
