// A leader may leave the vote to one member alone whose log has just been repaired.
// That member leads then, also after a crash.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { loseEnd, Scenario } from '../../../helpers/sim/scenario.ts'

/** So large that each entry needs its own append. */
const large = 'x'.repeat(700_000)

/**
 * B has lost the end of its log, and each read index that it requests is lost. Its log is repaired up to what
 * it had acknowledged, and later completely. At once the others become learners, and B crashes as soon as A
 * knows that they are.
 */
export async function scenario(): Promise<void> {
  for (const crashes of [false, true]) {
    const scene = new Scenario({ seed: 36, nodes: 3 })
    const a = await scene.elect()
    for (let number = 1; number <= 5; number++) await scene.write(a)
    await scene.awaitConvergence()
    await scene.awaitMetadata()
    const [b, c] = scene.others(a)
    const acknowledged = a.node!.raft.status.last.index
    b!.crash('killed')
    loseEnd(b!, acknowledged - 3)
    for (let number = 1; number <= 3; number++) await scene.write(a, scene.nextProposal(large))
    let isPartial = true
    const held = scene.hold(({ to, message }) => {
      if (message.kind === 'read-index') return true
      return (
        isPartial && to === b!.key && message.kind === 'append' && (message.blocks[0]?.first ?? 0) > acknowledged + 1
      )
    })
    b!.start()
    await scene.until('IX1', 'a part is repaired', () => b!.node?.raft.status.durable === acknowledged + 1, 2_000)
    check(!b!.node!.raft.status.logIntact, 'IX1', () => `${b!.id} has not noticed its loss`)
    await scene.awaitMetadata()
    isPartial = false
    for (const { envelope, release } of held) if (envelope.message.kind === 'append') release()
    const { status } = a.node!.raft
    await scene.until('IX1', 'all is repaired', () => status.match(b!.key) === status.last.index, 2_000)
    const change = scene.beginChange(a, [a, b!], [c!])
    await scene.until('IL5', 'the change is answered', () => change.result !== null)
    check(typeof change.result === 'number', 'IL1', () => `the repaired log does not count: ${String(change.result)}`)
    await scene.change(a, [b!], [a, c!])
    if (crashes) {
      b!.crash('killed')
      b!.start()
    }
    await scene.until('IL1', 'the last voter leads', () => b!.node?.raft.status.role === 'leader', 5_000)
    await scene.write(b!)
    await scene.awaitConvergence()
  }
}
