// Error messages that name options of a node.
//
// One option has two spellings: `--data-dir` on the command line, and `dataDir` in a call of `startStore`. A message is
// therefore kept as a template until its reader is known. Only the literal parts of the template can name an option.
// The values that it quotes, such as paths and ids, are inserted unchanged, even if they look like an option.
import { isError } from './errors.ts'

/** Returns the spelling of an option for one kind of caller, given its name without hyphens in front. */
export type OptionSpelling = (name: string) => string

const flagPattern = /--([a-z]+(?:-[a-z]+)*)/g
const asFlag: OptionSpelling = name => `--${name}`

/** A message whose options can be spelled for any caller. As a string it has the flags of the command line. */
export class OptionText {
  readonly spell: (spelling: OptionSpelling) => string

  constructor(spell: (spelling: OptionSpelling) => string) {
    this.spell = spell
  }

  toString(): string {
    return this.spell(asFlag)
  }
}

/** What a template can quote. */
export type TextPart = string | number | OptionText

/**
 * The tag for a message that names options.
 *
 * @example
 * optionText`--id '${id}' is not in --cluster`
 */
export function optionText(literals: TemplateStringsArray, ...values: readonly TextPart[]): OptionText {
  return new OptionText(spelling => {
    const parts = literals.map((literal, at) => {
      const value = values[at] ?? ''
      const quoted = value instanceof OptionText ? value.spell(spelling) : String(value)
      return literal.replaceAll(flagPattern, (_, name: string) => spelling(name)) + quoted
    })
    return parts.join('')
  })
}

/** The option with this name, for a template that does not know the name in advance. */
export function optionNamed(name: string): OptionText {
  return new OptionText(spelling => spelling(name))
}

const builders = new WeakMap<Error, (spelling: OptionSpelling) => Error>()

/** Creates an error with the flags of the command line, which `respell` can create again for another caller. */
export function optionError<Created extends Error>(text: OptionText, create: (message: string) => Created): Created {
  const error = create(text.toString())
  builders.set(error, spelling => create(text.spell(spelling)))
  return error
}

/** Returns the error with its options in this spelling. An error that names no option is returned as it is. */
export function respell<Thrown>(error: Thrown, spelling: OptionSpelling): Thrown | Error {
  return (isError(error) ? builders.get(error)?.(spelling) : undefined) ?? error
}
