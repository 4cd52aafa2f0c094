// A leader cannot foresee an eviction. It runs a command that is then skipped, and later ones on its rows.

import { check } from '../../../../lib/sim/oracle/violation.ts'
import { sessionLimits } from '../../../../lib/state/session-table.ts'
import { DefinedScenario } from '../../../helpers/sim/defined-scenario.ts'
import { addInBursts, counter } from '../../defined/counter.ts'

export async function scenario(): Promise<void> {
  const { countMax } = sessionLimits
  // The limit must be equal on all replicas, so nodes have no option for it.
  Object.assign(sessionLimits, { countMax: 4 })
  try {
    const scene = new DefinedScenario(counter)
    await scene.elect()
    const counts = await scene.end(addInBursts(scene, 6, 200))
    const { outdated, commands } = scene.recorder.history
    check(outdated > 0 && counts.length > 0, 'IL1', () => `${outdated} outdated changesets, ${counts.length} results`)
    const count = await scene.end(scene.connect().call.add({ id: 'last' }))
    check(count === commands.size, 'IE1', () => `${commands.size} commands have counted to ${count}`)
    await scene.finish()
  } finally {
    Object.assign(sessionLimits, { countMax })
  }
}
