// Two of three voters get SIGTERM while they reopen their data directories, as they do after a snapshot. They must
// still hand their votes to the learners, or the majority leaves with them.
import { Scenario } from '../../../helpers/sim/scenario.ts'

export async function scenario(): Promise<void> {
  for (const afterMs of [0, 5, 20, 50]) {
    const scene = new Scenario({ seed: 1, nodes: 5, syncMsMax: 10, delayMsMax: 10 })
    const leader = await scene.elect()
    const [stopping, learners] = [scene.others(leader).slice(0, 2), scene.others(leader).slice(2)]
    await scene.pass(500)
    await scene.change(leader, [leader, ...stopping], learners)
    await scene.awaitConvergence()
    for (const node of stopping) node.endRun(0)
    await scene.pass(afterMs)
    for (const node of stopping) void node.stop()
    await scene.until('IL5', 'the voters have stopped', () => stopping.every(({ processRun }) => processRun === null))
    await scene.pass(3_000)
    await scene.elect([leader, ...learners])
  }
}
