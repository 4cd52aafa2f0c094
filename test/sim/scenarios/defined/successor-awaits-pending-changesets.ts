// After a transfer under load, the successor has unapplied changesets in its log. It must not run rules yet.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { DefinedScenario } from '../../../helpers/sim/defined-scenario.ts'
import { addInBursts, counter } from '../../defined/counter.ts'

const transfers = 4

export async function scenario(): Promise<void> {
  const scene = new DefinedScenario(counter)
  await scene.elect()
  const { cluster, recorder } = scene
  const load = addInBursts(scene, 8, 200)
  for (let transfer = 0; transfer < transfers; transfer++) {
    await scene.pass(60)
    const leader = cluster.leader!
    const successor = scene.others(leader)[transfer % 2]!
    // Without the acknowledgements, the successor learns nothing of the last commits before it leads.
    const held = scene.hold(({ message }) => message.kind === 'append-reply')
    await scene.pass(5)
    leader.node!.transferLeadership(successor.key)
    scene.letAllPass()
    for (const { release } of held) release()
    await scene.until('IL1', 'the successor leads', () => cluster.leader === successor)
  }
  const counts = await scene.end(load)
  const { outdated, commands } = recorder.history
  const isComplete = outdated === 0 && counts.length === commands.size && Math.max(...counts) === commands.size
  check(isComplete, 'IL5', () => `${counts.length} of ${commands.size} results arrived, and ${outdated} were outdated`)
  await scene.finish()
}
