// Copies and freezes the entries of an index in memory. Many structures return their entries as hits, so what one
// query added to a hit would reach the next caller. Instances of classes stay writable, for libraries that need that.
import { isDeepStrictEqual } from 'node:util'
import { hasPlainPrototype } from '../../../protocol/machine/values.ts'

const cause = '`inMemory` has frozen its entries'

/** The remedy depends on who writes. A class instance would let a query's write through to all later hits. */
export const frozenEntryAdvice = {
  index: `${cause}, so change a copy, or let \`entry\` return a class instance`,
  query: `${cause}, so copy a hit before you change it, or turn off the library's write, as \`includeVectors: true\` does in Orama`
}

export function freezeEntry(entry: unknown): void {
  if (typeof entry !== 'object' || entry === null || Object.isFrozen(entry)) return
  if (Array.isArray(entry) || hasPlainPrototype(entry)) Object.values(Object.freeze(entry)).forEach(freezeEntry)
}

/** The engine's error for a write to a frozen object names neither the cause nor a remedy. */
export function withFrozenEntryAdvice(error: unknown, writer: keyof typeof frozenEntryAdvice): unknown {
  const isWrite = error instanceof TypeError && /not extensible|read.?only prop|delete prop/.test(error.message)
  return isWrite ? Object.assign(error, { message: `${error.message}: ${frozenEntryAdvice[writer]}` }) : error
}

/** Returns null for what cannot be compared, such as an instance of a class, which may have private fields. */
export function comparableCopyOf(entry: unknown): unknown {
  try {
    const copy = structuredClone(entry)
    return isDeepStrictEqual(copy, entry) ? copy : null
  } catch {
    return null
  }
}
