// How many files and sockets this process may have open.
import { readFileSync } from 'node:fs'

/** Returns Infinity if there is no limit, or if it is unknown. */
export function readDescriptorLimit(): number {
  try {
    const softLimit = /^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1]
    return Number(softLimit ?? Infinity)
  } catch {
    // Only Linux has this file, and a runtime with permissions may refuse to read it.
    return Infinity
  }
}
