// A voter that restarts does not know what it has promised to a leader, so it votes for nobody during one lease.

import { awaitLease, checkLeaseRead } from '../../../helpers/sim/lost-leader.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/** Leader A has just renewed its lease. It is cut off, and the others restart at once. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 401, nodes: 3, leaseReads: true })
  for (let time = 0; time < 3; time++) {
    const a = await scene.elect()
    await scene.write(a, scene.nextProposal('old'))
    await scene.awaitConvergence()
    await awaitLease(scene, a)
    const others = scene.others(a)
    const heal = scene.isolate(a)
    for (const other of others) {
      other.crash('killed')
      other.start()
    }
    const b = await scene.elect(others)
    await scene.write(b, scene.nextProposal(`new ${time}`))
    await checkLeaseRead(scene, a, `new ${time}`)
    heal()
  }
  await scene.elect()
  await scene.awaitConvergence()
}
