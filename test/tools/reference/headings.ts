// Assigns a heading to each call and type of the reference, so that a section can link to those of every page.
import { dirname } from 'node:path'
import type { Node } from 'typescript/unstable/ast'
import { SymbolFlags, type Symbol as TypeSymbol } from 'typescript/unstable/sync'
import { relativePath } from '../../helpers/portable-paths.ts'
import { anchorOf, code } from './markdown.ts'
import type { Part } from './parts.ts'
import { declarationOf, isMethod, type PublicApi } from './public-api.ts'

export interface Heading {
  readonly page: string
  readonly title: string
  readonly symbol: TypeSymbol
  readonly isCall: boolean
}

/** The headings that a part consists of; none unless it describes calls or types. */
export function headingsOf(part: Part, api: PublicApi): Heading[] {
  const { page, kind, receiver } = part
  if (!['functions', 'calls', 'types'].includes(kind)) return []
  const subjects = part.subjects.map(name => api.find(name, part.module))
  if (kind !== 'calls') {
    const isCall = kind === 'functions'
    return subjects.map(({ name, symbol }) => {
      const isConstructor = isCall && (symbol.flags & SymbolFlags.Class) !== 0
      return { page, title: isConstructor ? `new ${name}` : name, symbol, isCall }
    })
  }
  const methods = api.membersOf(api.typeOf(subjects[0]!.symbol)).filter(isMethod)
  return (part.members ?? methods.map(({ name }) => name)).map(name => {
    const symbol = methods.find(method => method.name === name)
    if (symbol === undefined) throw new Error(`${page}: ${subjects[0]!.name} has no method ${name}`)
    return { page, title: `${receiver}.${name}`, symbol, isCall: true }
  })
}

/** Finds headings by declaration, because a member has another symbol in each type that inherits it. */
export class HeadingIndex {
  readonly #headings: readonly Heading[]
  readonly #byDeclaration = new Map<Node, Heading>()
  readonly #typesWithCalls = new Set<Node>()

  constructor(headings: readonly Heading[]) {
    this.#headings = headings
    for (const heading of headings) {
      const declaration = declarationOf(heading.symbol)
      if (!this.#byDeclaration.has(declaration)) this.#byDeclaration.set(declaration, heading)
      if (isMethod(heading.symbol)) this.#typesWithCalls.add(declaration.parent)
    }
  }

  of(symbol: TypeSymbol): Heading | undefined {
    return this.#byDeclaration.get(declarationOf(symbol))
  }

  /** Orders headings as the pages do. */
  compare(a: Heading, b: Heading): number {
    return this.#headings.indexOf(a) - this.#headings.indexOf(b)
  }

  /** The heading of the type that declares a member. */
  ownerOf(member: TypeSymbol): Heading | undefined {
    return this.#byDeclaration.get(declarationOf(member).parent)
  }

  /** If one method of a type has a heading, all of its methods need one. */
  needsHeading(member: TypeSymbol): boolean {
    return isMethod(member) && this.#typesWithCalls.has(declarationOf(member).parent)
  }
}

/** Without the word before it, the type `IndexPage` would have the same anchor as the call `index.page`. */
export function headingText({ title, symbol, isCall }: Heading): string {
  if (isCall) return code(title)
  return `${(symbol.flags & SymbolFlags.Type) === 0 ? 'Constant' : 'Type'} ${code(title)}`
}

export function linkTo(heading: Heading, fromPage: string, text = heading.title): string {
  const file = heading.page === fromPage ? '' : relativePath(dirname(fromPage), heading.page)
  return `[${code(text)}](${file}#${anchorOf(headingText(heading))})`
}
