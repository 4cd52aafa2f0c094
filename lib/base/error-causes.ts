// Lists the chain of causes of an error.
import { isError } from './errors.ts'

/** An error of an application may be its own cause. */
const causesMax = 16

/** Returns the error itself and its causes, the outermost first. */
export function causesOf(error: unknown): (Error & { readonly code?: unknown })[] {
  const causes: Error[] = []
  for (let at = error; isError(at) && causes.length < causesMax; at = at.cause) causes.push(at)
  return causes
}
