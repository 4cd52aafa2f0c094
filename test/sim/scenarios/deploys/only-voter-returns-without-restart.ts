// A member returns with its own directory from the time when it was the only voter, and has not been started since. It
// does not lead beside its cluster, and the leader brings it up to date.
import { ClonedDirectories } from '../../../helpers/sim/cloned-directories.ts'

export async function scenario(seed = 1): Promise<void> {
  const scene = new ClonedDirectories(seed, ['n1'])
  const n1 = scene.machine('n1')
  await scene.write()
  const snapshot = scene.clone(n1, 'snapshot')
  await scene.join('n2', 'voter')
  await scene.join('n3', 'voter')
  await scene.write()
  n1.crash('killed')
  n1.disk.copyFrom(snapshot.disk)
  n1.start()
  await scene.write()
  await scene.checkNothingLost(['n1', 'n2', 'n3'])
}
