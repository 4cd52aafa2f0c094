// Original and clone of a data directory run in turn. Each lacks what the other one has acknowledged.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { ClonedDirectories } from '../../../helpers/sim/cloned-directories.ts'

/**
 * The directory of n2 is copied. The clone runs in place of the original, and acknowledges a write with n1 that n3 does
 * not have. Then only n3 and the original are there.
 */
export async function scenario(): Promise<void> {
  const scene = new ClonedDirectories(11)
  await scene.write()
  const [n1, n2, n3] = ['n1', 'n2', 'n3'].map(name => scene.machine(name))
  const clone = scene.clone(n2!, 'copy')
  n2!.crash('killed')
  clone.start()
  await scene.write()
  await scene.checkNothingLost(['n1', 'copy', 'n3'])
  n3!.crash('killed')
  await scene.write()
  clone.crash('killed')
  n1!.crash('killed')
  n2!.start()
  n3!.start()
  await scene.pass(20_000)
  check(scene.leader === null, 'ID5', () => `${scene.leader?.host} leads without a write that was acknowledged`)
  n1!.start()
  await scene.checkNothingLost(['n1', 'n2', 'n3'])
}
