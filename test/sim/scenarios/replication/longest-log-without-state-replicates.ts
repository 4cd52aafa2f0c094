// If only a node without a state has the longest log, it leads until the others have that log, and then one of them
// takes over.
import { keyValueMachines } from '../../../../lib/sim/node/machines.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { incrementsOf } from '../../../helpers/machine/increment-proposals.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/** One of three nodes is down for good, one lags, and the one with all acknowledged entries has lost its state. */
export async function scenario(): Promise<void> {
  for (let seed = 291; seed < 295; seed++) {
    const scene = new Scenario({ seed, nodes: 3, machine: keyValueMachines })
    const leader = await scene.elect()
    scene.boundLogs(2_048)
    for (let at = 1; at <= 40; at++) await scene.write(leader, incrementsOf(['a', `k${at}`], at))
    await scene.awaitConvergence()
    const [complete, lagging] = scene.others(leader)
    await scene.until('IL3', 'the log is compacted', () => complete!.node!.raft.status.base.index > 0)
    lagging!.crash('killed')
    for (let at = 41; at <= 45; at++) await scene.write(leader, incrementsOf(['a'], at))
    leader.crash('killed')
    complete!.crash('killed')
    complete!.disk.states.clear()
    complete!.start()
    lagging!.start()
    const proposed = complete!.durable.last?.index ?? 0
    const hasSuccessor = (): boolean => {
      const status = lagging!.node?.raft.status
      return status?.role === 'leader' && !status.needsNoop && status.commit === status.last.index
    }
    await scene.until('IL1', 'the node with a state leads with the complete log', hasSuccessor)
    const { last } = lagging!.node!.raft.status
    check(last.index >= proposed, 'ID1', () => `entries after ${last.index} are lost, ${proposed} were acknowledged`)
    await scene.write(lagging!, incrementsOf(['a'], 46))
    await scene.until('IL3', 'the state is restored', () => complete!.snapshots > 0, 15_000)
  }
}
