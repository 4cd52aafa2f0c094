// Decides whether the disks have room for the next turn of an index's build.
//
// The rule: from the warning of low disk space on, a build continues only while the space that is left for writes is
// several times what it has written so far. So a small index is built on almost any disk that accepts writes, and a
// large one pauses long before commands would fail with NO_SPACE.
//
// The margin grows with the build because two risks do: a merge of its entries needs their space once more, and the
// last measurement of a follower's disk may lack the latest entries, each of which is in both the log and the state.
import type { ExecutionTerms } from '../../../state/executor.ts'

const marginPerWrittenByte = 4
/** This is many times what one turn writes. */
const marginBytesMin = 2_097_152
/** A large disk warns while much more than this is left, and its builds need not stop there. */
const marginBytesMax = 268_435_456

export function hasSpaceToBuild({ hasSpace, spareBytes = Infinity }: ExecutionTerms, writtenBytes: number): boolean {
  return hasSpace && spareBytes >= Math.min(marginBytesMin + marginPerWrittenByte * writtenBytes, marginBytesMax)
}
