// After a failed write the content of the disk is uncertain: the run ends, its callers get an unknown fate, and the
// node restarts.

import type { WriteResult } from '../../../../lib/node/write-result.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { fateIn, type Pending, Scenario } from '../../../helpers/sim/scenario.ts'

/** The disk of the leader fails a write, completely or partly, and then the disk of a follower. */
export async function scenario(): Promise<void> {
  for (let seed = 220; seed < 226; seed++) {
    const scene = new Scenario({ seed, nodes: 3 })
    for (const leads of [true, false]) {
      const leader = await scene.elect()
      await scene.write(leader)
      await scene.awaitConvergence()
      const refused = leads ? leader : scene.others(leader)[0]!
      const { failures } = refused
      refused.disk.settings.ioErrorChance = 1
      const pending: Pending<WriteResult>[] = []
      for (let session = 2; session < 6; session++) pending.push(scene.begin(leader, scene.nextProposal('x', session)))
      await scene.until('IX2', 'a failed write ends the run', () => refused.failures > failures)
      refused.disk.settings.ioErrorChance = 0
      await scene.until('IL5', 'all writes are answered', () => pending.every(({ result }) => result !== null))
      const wanted = leads ? 'unknown' : 'applied'
      for (const { result } of pending)
        check(fateIn(result) === wanted, 'ID1', () => `the fate is ${fateIn(result)}, not ${wanted}`)
      await scene.elect()
      await scene.awaitConvergence()
      check(refused.failures === failures + 1, 'IX1', () => `${refused.failures} runs have ended`)
    }
  }
}
