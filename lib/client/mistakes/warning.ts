// The client uses what it is given, or says that it does not. Where a released program may mean what it does, the call
// keeps its behaviour and warns. A warning names the call and the remedy, but no key or value, which may be secret.
import { warn } from '../../base/process/warn.ts'

/** The warnings of this process, by call. Whoever builds a text from input must limit their number. */
export const reportedMistakes = new Map<string, Set<string>>()

/** Warns once for each call and text. A mistake is in the program, so a further client does not repeat it. */
export function warnOfMistake(call: string, text: string): void {
  const texts = reportedMistakes.get(call) ?? new Set()
  if (texts.has(text)) return
  reportedMistakes.set(call, texts.add(text))
  warn(`stretto: \`${call}\` ${text}`)
}
