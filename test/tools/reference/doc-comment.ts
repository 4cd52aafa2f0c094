// Splits a doc comment into the parts that the reference shows.
import type { Checker, Symbol as TypeSymbol } from 'typescript/unstable/sync'
import { errorCodes } from '../../../lib/base/errors/errors.ts'
import { markAsCode } from './markdown.ts'

export interface DocComment {
  /** The description, followed by the default value. */
  readonly text: string
  readonly parameters: ReadonlyMap<string, string>
  readonly throws: readonly string[]
  readonly examples: readonly string[]
}

const errorNames = new RegExp(`\\b(?:StrettoError|UsageError|${errorCodes.join('|')})\\b`, 'g')

export function readDocComment(symbol: TypeSymbol, checker: Checker): DocComment {
  const tags = symbol.getJsDocTags(checker)
  const textsOf = (tag: string): string[] => tags.filter(({ name }) => name === tag).map(({ text = '' }) => text.trim())
  const defaults = textsOf('defaultValue').map(value => `Default: ${value}.`)
  const parameters = textsOf('param').map(text => {
    const [, name, meaning] = /^(\w+)[\s-]*(.*)$/s.exec(text)!
    return [name!, prose(meaning!)] as const
  })
  return {
    text: prose([symbol.getDocumentationComment(checker), ...defaults].join(' ')),
    parameters: new Map(parameters),
    throws: textsOf('throws').map(text =>
      prose(`Throws a ${text.replace(/, (?=[A-Z_]+$)/, ' or ').replace(/\.?$/, '.')}`)
    ),
    examples: textsOf('example')
  }
}

/**
 * Separates the sentences that begin with "Rejects with" or "Throws", which the reference shows as errors.
 * @param isAsync - The call returns a promise, so `@throws` names the errors with which that is rejected.
 */
export function splitErrors(
  { text, throws }: DocComment,
  isAsync: boolean
): { readonly description: string; readonly errors: string } {
  const tagged = isAsync ? throws.map(each => each.replace(/^Throws/, 'Rejects with')) : throws
  const sentences = text.split(/(?<=\.) (?=[A-Z`])/)
  const isError = (sentence: string, at: number): boolean =>
    at > 0 && /^(Rejects (with|like|if)|Throws) /.test(sentence)
  return {
    description: sentences.filter((sentence, at) => !isError(sentence, at)).join(' '),
    errors: [...sentences.filter(isError), ...tagged].join(' ')
  }
}

/** Joins the lines of a comment, except the items of a list. */
function prose(text: string): string {
  return markAsCode(
    text
      .replaceAll(/\s+(?!- `)|[^\S\n]+/g, ' ')
      .replace(/ ?\n(?=- `)/, '\n\n')
      .trim(),
    errorNames
  )
}
