// A clone of a running member is started as well. The member stays, and the clone has no part in the cluster.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { ClonedDirectories } from '../../../helpers/sim/cloned-directories.ts'

/** Two clones are started while n2 runs: one that was made of the running n2, and one of n2 before it started again. */
export async function scenario(): Promise<void> {
  const scene = new ClonedDirectories(12)
  await scene.write()
  const n2 = scene.machine('n2')
  n2.crash('killed')
  const sibling = scene.clone(n2, 'sibling')
  n2.start()
  await scene.write()
  await scene.checkNothingLost(['n1', 'n2', 'n3'])
  const successor = scene.clone(n2, 'successor')
  const { runtime } = n2
  for (const clone of [sibling, successor]) {
    clone.start()
    await scene.write()
    await scene.pass(5_000)
    check(runtime !== null && n2.runtime === runtime, 'ID5', () => 'n2 has given way to a clone')
    check(clone.node?.raft.status.leader === null, 'ID5', () => `${clone.host} has a part in the cluster`)
    const says = (line: string): boolean => line.startsWith(clone.host) && line.includes('stop this node and delete')
    check(scene.lines.some(says), 'IX2', () => `${clone.host} does not log what to do`)
  }
  await scene.checkNothingLost(['n1', 'n2', 'n3'])
  // The clones do not take the place of n2 while it restarts.
  n2.crash('killed')
  await scene.pass(5_000)
  n2.start()
  await scene.checkNothingLost(['n1', 'n2', 'n3'])
}
