// Describes what a function of the application has thrown, together with its causes.
import { isError } from './errors.ts'
import { shorten, stringOfThrown } from './message-text.ts'

const causesMax = 5

/** Never throws, although a function can throw anything, such as an object whose getters throw. */
export function textWithCauses(thrown: unknown, lengthMax: number): string {
  try {
    const chain = new Set([thrown])
    for (const each of chain) {
      // A failed connection to a name with several addresses has its reasons in `errors`.
      const { cause, errors } = Object(each) as { cause?: unknown; errors?: unknown }
      for (const next of [cause, ...(Array.isArray(errors) ? (errors as unknown[]) : [])])
        if (next !== undefined && next !== null && chain.size <= causesMax) chain.add(next)
    }
    const texts = Array.from(chain, textOf)
    const share = shareOf(texts, lengthMax)
    return texts.map(text => (text.length > share ? shorten(text, share - '...'.length) : text)).join('; caused by ')
  } catch {
    return stringOfThrown(thrown)
  }
}

/** How long each text may be. A long message leaves room for its causes, and gets the room that they do not need. */
function shareOf(texts: readonly string[], lengthMax: number): number {
  const lengths = texts.map(({ length }) => length).sort((one, other) => other - one)
  let room = lengthMax
  while (lengths.length > 1 && lengths.at(-1)! <= room / lengths.length) room -= lengths.pop()!
  return Math.floor(room / lengths.length)
}

/** Returns undefined if the value has no stack, or if its getter throws. */
export function stackOfThrown(thrown: unknown): string | undefined {
  try {
    const { stack } = Object(thrown) as { stack?: unknown }
    return typeof stack === 'string' ? stack : undefined
  } catch {
    return undefined
  }
}

/** Adds the frames of the stack. A log prints those as lines, so no text that a message quotes may pass for one. */
export function textWithFrames(thrown: unknown, lengthMax: number): string {
  return textWithCauses(thrown, lengthMax).replaceAll(/\n(?= {4}at )/g, '\\n') + framesOf(thrown)
}

function framesOf(thrown: unknown): string {
  try {
    const { stack = '', message } = thrown as Error
    const withoutMessage = message.includes('\n') ? stack.replace(message, '') : stack
    return /\n {4}at .*/s.exec(withoutMessage)?.[0] ?? ''
  } catch {
    return ''
  }
}

function textOf(thrown: unknown): string {
  const text = stringOfThrown(thrown)
  if (isError(thrown) || !text.startsWith('[object ')) return text
  const { message } = thrown as { message?: unknown }
  try {
    const json = JSON.stringify(thrown)
    return typeof message === 'string' ? `${message} ${json}` : json
  } catch {
    return typeof message === 'string' ? message : text
  }
}
