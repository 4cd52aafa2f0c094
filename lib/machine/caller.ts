// The caller of a command: the ids, such as a user's, that the application sends with it. It grants nothing.
import { refuseInput } from '../base/errors/errors.ts'
import { loneSurrogatePattern } from '../protocol/machine/values.ts'
import type { CommandCaller } from './definition.ts'
import { machineNamePattern } from './names.ts'

const callerBytesMax = 512
const controlPattern = /\p{Cc}/u

/** Returns a frozen copy without undefined fields. @throws StrettoError BAD_REQUEST */
export function checkedCaller(given: unknown): CommandCaller {
  if (Object.prototype.toString.call(given) !== '[object Object]')
    refuseCaller("must be an object such as { user: 'u81' }")
  const fields = Object.entries(given as object).filter(([, value]) => value !== undefined)
  let bytes = 0
  for (const [name, value] of fields) {
    if (!machineNamePattern.test(name)) refuseCaller('needs names of a letter and up to 63 letters, digits or _')
    if (typeof value !== 'string' || controlPattern.test(value) || loneSurrogatePattern.test(value))
      refuseCaller(`needs a string without control characters as its ${name}`)
    bytes += name.length + new TextEncoder().encode(value).length
    if (bytes > callerBytesMax) refuseCaller(`has more than ${callerBytesMax} bytes: pass only ids`)
  }
  return Object.freeze(Object.fromEntries(fields))
}

/** Makes a caller of the names and values in a header or in flags. @throws StrettoError BAD_REQUEST */
export function callerOfPairs(pairs: readonly (readonly [name: string, value: string])[]): CommandCaller {
  if (new Set(pairs.map(([name]) => name)).size < pairs.length) refuseCaller('has a name twice')
  return checkedCaller(Object.fromEntries(pairs))
}

function refuseCaller(fault: string): never {
  refuseInput(`the caller ${fault}`, { reason: 'invalid-input' })
}
