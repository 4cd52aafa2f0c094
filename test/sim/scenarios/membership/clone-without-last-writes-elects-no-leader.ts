// A clone that was made of a running member starts in its place. It lacks what the member has acknowledged since, which
// no start id tells: but another member knows that it is committed.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { ClonedDirectories } from '../../../helpers/sim/cloned-directories.ts'

/** n1 and n2 commit a write that neither the clone of n2 nor n3 have. These two are a majority. */
export async function scenario(): Promise<void> {
  for (let seed = 1; seed <= 5; seed++) {
    const scene = new ClonedDirectories(seed)
    await scene.write()
    const n2 = scene.machine('n2')
    const clone = scene.clone(n2, 'copy')
    const n3 = scene.machine('n3')
    n3.crash('killed')
    await scene.write()
    await scene.pass(100)
    n2.crash('killed')
    await scene.pass(3_000)
    check(scene.leader === null, 'IS4', () => 'n1 leads alone')
    // n1 would win any election, so it ends as soon as n3 has learned what is committed.
    const n1 = scene.machine('n1')
    const { commit } = n1.node!.raft.status
    n3.start()
    await scene.until('n3 reaches n1', () => n3.runtime?.linkState(n1.key).isUp === true)
    n1.crash('killed')
    clone.start()
    await scene.pass(3_000)
    check(scene.leader === null, 'ID5', () => `${scene.leader!.host} leads without an acknowledged write`)
    check(n3.runtime!.linkState(clone.key).isUp, 'IX1', () => 'n3 does not reach the clone')
    for (const { host, node } of [clone, n3]) {
      const { logIntact, last, knownCommit } = node!.raft.status
      const couldWin = logIntact && last.index < commit && knownCommit < commit
      check(couldWin, 'IX1', () => `${host} has another reason not to lead`)
    }
    n1.start()
    await scene.checkNothingLost(['n1', 'copy', 'n3'])
  }
}
