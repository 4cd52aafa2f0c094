// Reads the names and numbers in the options of `stretto bench`.
import { UsageError } from '../lib/base/usage-error.ts'

/** @throws UsageError */
export function readName<Name extends string>(option: string, text: string, names: readonly Name[]): Name {
  const found = names.find(name => name === text.trim())
  if (found === undefined) throw new UsageError(`invalid --${option} '${text}': use ${names.join(', ')}`)
  return found
}

/** Also in forms such as 1e6. @throws UsageError */
export function readNumber(option: string, text: string, least: number): number {
  const number = Number(text)
  if (Number.isSafeInteger(number) && number >= least) return number
  throw new UsageError(`--${option} '${text}' is not a whole number of ${least} or more`)
}
