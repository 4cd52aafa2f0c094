// Reads the names, numbers and durations in the options of `stretto bench`.
import { parseDuration } from '../../../lib/base/duration-text.ts'
import { UsageError } from '../../../lib/base/usage-error.ts'

const durationMsMin = 100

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

/** The measured time of a run, in milliseconds. @throws UsageError */
export function readDuration(text: string): number {
  const ms = parseDuration(text)
  if (ms >= durationMsMin) return ms
  throw new UsageError(`--duration '${text}' is too short: use at least ${durationMsMin}ms`)
}
