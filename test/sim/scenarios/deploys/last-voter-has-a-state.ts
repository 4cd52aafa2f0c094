// A change never leaves the vote to members that have all lost their states: they could lead, and
// never answer a request.
import { keyValueMachines } from '../../../../lib/sim/node/machines.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { incrementsOf } from '../../../helpers/machine/increment-proposals.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/** B has lost its state, its log is compacted, and no snapshot has arrived yet when B is to become the only voter. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 281, nodes: 3, machine: keyValueMachines })
  const a = await scene.elect()
  scene.boundLogs(2_048)
  for (let at = 1; at <= 40; at++) await scene.write(a, incrementsOf(['a', `k${at}`], at))
  await scene.awaitConvergence()
  const [b, c] = scene.others(a)
  await scene.until('IL3', 'the log is compacted', () => b!.node!.raft.status.base.index > 0)
  scene.hold(({ message }) => message.kind === 'snapshot')
  b!.crash('killed')
  b!.disk.states.clear()
  b!.start()
  await scene.until('IX1', 'a snapshot is requested', () => a.node!.raft.status.needsSnapshot(b!.key), 2_000)
  const change = scene.beginChange(a, [b!])
  await scene.until('IL5', 'the change is answered', () => change.result !== null)
  check(change.result instanceof Error, 'IL1', () => `${b!.id} is the only voter, and has no state`)
  await scene.write(a, incrementsOf(['a'], 41))
  scene.letAllPass()
  await scene.until('IL3', 'the state is restored', () => b!.snapshots > 0, 60_000)
  await scene.until('IX1', 'the leader knows it', () => !a.node!.raft.status.needsSnapshot(b!.key))
  await scene.change(a, [b!], [a, c!])
  await scene.until('IL1', 'the last voter leads', () => b!.node!.raft.status.role === 'leader')
  await scene.write(b!, incrementsOf(['a'], 42))
}
