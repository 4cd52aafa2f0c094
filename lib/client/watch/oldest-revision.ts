// Finds the revision at which the history of the cluster begins.
import { hasCode } from '../../base/errors/errors.ts'
import { oldestRevisionIn } from '../../base/errors/parsed-texts.ts'

/** The lowest revision above `lost` at which `read` succeeds, which is also its last success; at most `oldest`. */
export async function findOldestRevision(
  lost: number,
  oldest: number,
  read: (revision: number) => Promise<unknown>
): Promise<number> {
  for (let at = lost + 1; lost + 1 < oldest; ) {
    let named = 0
    try {
      await read(at)
      oldest = at
    } catch (error) {
      throwUnlessCompacted(error)
      // Each refusal costs a question to every voter. Only that for a value which a node has lost names no revision.
      named = oldestRevisionIn(error.message)
      lost = named > at ? named - 1 : at
    }
    at = named > at ? named : Math.floor((lost + oldest) / 2)
  }
  return oldest
}

export function throwUnlessCompacted(error: unknown): asserts error is Error {
  if (!hasCode(error, 'COMPACTED')) throw error
}
