// A node that lost its state and has a compacted log executes nothing, and leads only to replicate its log.

import { blockHeaderBytes, recordKind, recordOffset } from '../../../../lib/protocol/record.ts'
import { keyValueMachines } from '../../../../lib/sim/node/machines.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { incrementsOf } from '../../../helpers/machine/increment-proposals.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * One of three nodes loses its state, and its log is compacted. The leader crashes, and the votes for the third node
 * are delayed, so that the node without a state is elected.
 */
export async function scenario(): Promise<void> {
  for (let seed = 271; seed < 277; seed++) {
    const scene = new Scenario({ seed, nodes: 3, machine: keyValueMachines })
    const leader = await scene.elect()
    scene.boundLogs(2_048)
    for (let at = 1; at <= 40; at++) await scene.write(leader, incrementsOf(['a', `k${at}`], at))
    await scene.pass(1_000)
    await scene.awaitConvergence()
    const [lost, other] = scene.others(leader)
    lost!.crash('killed')
    lost!.disk.states.clear()
    leader.crash('killed')
    lost!.start()
    scene.hold(({ from, message }) => from === other!.key && message.kind === 'vote')
    let sent = 0
    scene.onSent = ({ from, term, message }) => {
      if (from !== lost!.key || message.kind !== 'append' || !lost!.node!.raft.status.awaitsSnapshot) return
      for (const block of message.blocks) {
        if (block.term !== term) continue
        sent++
        const kind = block.bytes[blockHeaderBytes + recordOffset.kind]
        check(kind === recordKind.noop, 'IL9', () => `${lost!.id} proposes a record of kind ${kind} without a state`)
      }
    }
    for (let ms = 0; ms < 12_000; ms += 50) {
      other!.node!.write(incrementsOf(['a'], 100 + ms), () => {})
      await scene.pass(50)
    }
    check(sent > 0, 'IL1', () => `${lost!.id} was never elected, although the other node cannot win`)
    scene.letAllPass()
    await scene.until('IL3', 'the state is restored', () => lost!.snapshots > 0, 15_000)
    const next = await scene.elect([lost!, other!])
    await scene.write(next, incrementsOf(['a', 'b'], 41))
    leader.start()
    await scene.elect()
    await scene.awaitConvergence()
  }
}
