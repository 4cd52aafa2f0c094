// The log is replaced by a snapshot only after the new state is durable.
import { keyValueMachines } from '../../../../lib/sim/node/machines.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { incrementsOf } from '../../../helpers/machine/increment-proposals.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/** One of three nodes installs a snapshot, and loses power when its log starts after it. */
export async function scenario(): Promise<void> {
  for (let seed = 262; seed < 270; seed++) {
    const scene = new Scenario({ seed, nodes: 3, machine: keyValueMachines })
    const leader = await scene.elect()
    const [absent] = scene.others(leader)
    absent!.crash('killed')
    scene.boundLogs(2_048)
    for (let at = 1; at <= 40; at++) await scene.write(leader, incrementsOf(['a', `k${at}`], at))
    await scene.pass(1_000)
    absent!.start()
    await scene.until('IL3', 'the snapshot is installed', () => absent!.snapshots === 1)
    absent!.crash('power')
    absent!.start()
    await scene.until('IX1', 'it starts', () => absent!.node !== null)
    const { applied } = absent!.node!
    const base = absent!.log!.base.index
    check(base > 0 && applied >= base, 'IA2', () => `the log begins after ${base}, and the state ends at ${applied}`)
    await scene.elect()
    await scene.awaitConvergence()
  }
}
