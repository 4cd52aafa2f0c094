// What TypeScript knows about the exported names: the source of the references in docs/reference.
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { ParameterDeclaration } from 'typescript/unstable/ast'
import { API, type Checker, type Signature, SignatureKind, SymbolFlags, type Type } from 'typescript/unstable/sync'

type TypeSymbol = ReturnType<Type['getSymbol']> & object

export const root = fileURLToPath(new URL('../../..', import.meta.url))
const modules = ['index', 'queue/queue', 'collection/collection', 'embedded/embed', 'sim/simulate']
/** `NodeBuilderFlags.NoTruncation`. */
const wholeText = 1

/** A function, method or property. */
export interface Member {
  readonly name: string
  /** Its doc comment in one line, followed by its parameters, its default value and its example. */
  readonly text: string
  /** Its first `@example`, if that is a single line. */
  readonly example: string | undefined
  readonly isOptional: boolean
  /** How to call it; null for a property. Of several ways, the first. */
  readonly shape: Shape | null
  /** The type of a property. */
  readonly type: string
}

export interface Shape {
  /** Such as `key, options?`. */
  readonly parameters: string
  readonly result: string
  /** The members of the last parameter, if that is an object of options. */
  readonly options: readonly Member[]
}

/** Describes the exports of the package. Close it at the end. */
export class ExportedTypes {
  readonly #api = new API({ cwd: root })
  readonly #checker: Checker
  readonly #symbols = new Map<string, TypeSymbol>()

  constructor() {
    const config = join(root, 'tsconfig.json')
    const project = this.#api.updateSnapshot({ openProjects: [config] }).getProject(config)!
    this.#checker = project.checker
    for (const name of modules) {
      const file = project.program.getSourceFile(join(root, `lib/${name}.ts`))!
      for (const exported of this.#checker.getExportsOfModule(this.#checker.getSymbolAtLocation(file)!)) {
        const isAlias = (exported.flags & SymbolFlags.Alias) !== 0
        this.#symbols.set(exported.name, isAlias ? this.#checker.getAliasedSymbol(exported) : exported)
      }
    }
  }

  close(): void {
    this.#api.close()
  }

  /** An exported function. */
  function(name: string): Member {
    return this.#member(this.#symbol(name), true)
  }

  /** The members of an exported type or object, except those that only stretto itself uses. */
  members(name: string): readonly Member[] {
    const symbol = this.#symbol(name)
    const isType = (symbol.flags & SymbolFlags.Type) !== 0
    const type = isType ? this.#checker.getDeclaredTypeOfSymbol(symbol) : this.#checker.getTypeOfSymbol(symbol)!
    return this.#membersOf(type, true)
  }

  #symbol(name: string): TypeSymbol {
    const symbol = this.#symbols.get(name)
    if (symbol === undefined) throw new Error(`nothing exports ${name}`)
    return symbol
  }

  #membersOf(type: Type, withShape: boolean): Member[] {
    const ownFile = type.getSymbol()?.declarations[0]?.path
    return this.#checker
      .getPropertiesOfType(type)
      .filter(member => !member.name.startsWith('__') && !this.#isInternal(member))
      .sort((a, b) => positionOf(a, ownFile) - positionOf(b, ownFile))
      .map(member => this.#member(member, withShape))
  }

  #isInternal(member: TypeSymbol): boolean {
    if (member.getJsDocTags(this.#checker).some(({ name }) => name === 'internal' || name === 'hidden')) return true
    return /^(Sent|Called) by /.test(member.getDocumentationComment(this.#checker))
  }

  #member(symbol: TypeSymbol, withShape: boolean): Member {
    const type = this.#checker.getTypeOfSymbol(symbol)!
    const [signature] = withShape ? this.#checker.getSignaturesOfType(type, SignatureKind.Call) : []
    const tags = symbol.getJsDocTags(this.#checker)
    const textOf = (tag: string): string | undefined => tags.find(({ name }) => name === tag)?.text?.trim()
    const defaultValue = textOf('defaultValue')
    const example = textOf('example')?.includes('\n') === false ? textOf('example') : undefined
    let text = symbol.getDocumentationComment(this.#checker)
    for (const tag of tags) {
      const [, name, meaning] = /^(\w+)[\s-]+(.*)$/s.exec(tag.text ?? '') ?? []
      // The options have a table of their own.
      if (tag.name === 'param' && name !== 'options') text += ` \`${name}\`: ${meaning}`
    }
    if (defaultValue !== undefined) text += ` Default: ${defaultValue}.`
    if (example !== undefined) text += ` Example: \`${example}\``
    return {
      name: symbol.name,
      text: text.replaceAll(/\s+/g, ' ').trim(),
      example,
      isOptional: (symbol.flags & SymbolFlags.Optional) !== 0,
      shape: signature === undefined ? null : this.#shape(signature),
      type: this.#checker.typeToString(type, undefined, wholeText)
    }
  }

  #shape(signature: Signature): Shape {
    const parameters = signature.getParameters()
    const last = parameters.at(-1)
    const optionsType =
      last !== undefined && /^(options|bounds)$/.test(last.name)
        ? this.#checker.getNonNullableType(this.#checker.getTypeOfSymbol(last)!)
        : undefined
    return {
      parameters: parameters.map(parameterText).join(', '),
      result: this.#checker.typeToString(this.#checker.getReturnTypeOfSignature(signature)!, undefined, wholeText),
      options: optionsType === undefined ? [] : this.#membersOf(optionsType, false)
    }
  }
}

/** Orders members as their file does, and inherited ones of other files last. */
function positionOf(member: TypeSymbol, ownFile: string | undefined): number {
  const declaration = member.declarations[0]
  if (declaration === undefined) return 0
  return declaration.index + (declaration.path === ownFile ? 0 : 1e9)
}

function parameterText({ name, declarations }: TypeSymbol): string {
  const declared = declarations[0]?.resolve() as ParameterDeclaration | undefined
  if (declared?.dotDotDotToken !== undefined) return `...${name}`
  return declared?.questionToken !== undefined || declared?.initializer !== undefined ? `${name}?` : name
}
