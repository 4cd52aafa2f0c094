// A clone of the only voter of a cluster is started beside it. Each of them leads without any other member, so the one
// that a learner refuses ends.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { ClonedDirectories } from '../../../helpers/sim/cloned-directories.ts'

/** The clone is refused while n1 runs, then n1 while the clone runs. When the clone has stopped, n1 starts again. */
export async function scenario(): Promise<void> {
  const scene = new ClonedDirectories(13, ['n1'])
  await scene.write()
  await scene.join('n2', 'learner')
  await scene.pass(5_000)
  const n1 = scene.machine('n1')
  const clone = scene.clone(n1, 'copy')
  clone.start()
  await scene.pass(5_000)
  check(clone.processRun === null, 'ID5', () => 'the clone leads beside n1')
  check(n1.processRun !== null, 'ID5', () => 'n1 has given way to its clone')
  await scene.checkNothingLost(['n1', 'n2'])
  n1.crash('killed')
  clone.start()
  await scene.pass(5_000)
  n1.start()
  await scene.pass(5_000)
  check(n1.processRun === null, 'ID5', () => 'n1 leads beside its clone')
  const says = (line: string): boolean =>
    line.startsWith('n1') && line.includes('stop the other one and start this node')
  check(scene.lines.some(says), 'IX2', () => 'n1 does not log what to do')
  clone.crash('killed')
  n1.start()
  await scene.write()
  await scene.pass(5_000)
  await scene.write()
  const advises = (line: string): boolean => line.startsWith('n1') && line.includes('to keep this one, replace n2')
  check(scene.lines.some(advises), 'IX2', () => 'n1 does not log that n2 has followed the clone')
}
