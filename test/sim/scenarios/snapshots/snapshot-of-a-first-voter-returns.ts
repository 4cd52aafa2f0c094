// A member returns with a directory from the time when it was the only voter.
// The others have a leader, which brings it up to date.
import { ClonedDirectories } from '../../../helpers/sim/cloned-directories.ts'

/** n1 runs alone when its directory is copied. Then n2 and n3 join as voters, and the copy takes the place of n1. */
export async function scenario(): Promise<void> {
  const scene = new ClonedDirectories(14, ['n1'])
  await scene.write()
  const n1 = scene.machine('n1')
  const snapshot = scene.clone(n1, 'snapshot')
  n1.crash('killed')
  n1.start()
  await scene.write()
  await scene.join('n2', 'voter')
  await scene.join('n3', 'voter')
  await scene.write()
  n1.crash('killed')
  await scene.write()
  n1.disk.copyFrom(snapshot.disk)
  n1.start()
  await scene.write()
  await scene.checkNothingLost(['n1', 'n2', 'n3'])
}
