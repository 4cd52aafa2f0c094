// Asks the compiler for the exports of the package and for their members. The generator is our own because TypeDoc and
// API Extractor need the JavaScript interface of TypeScript 6, which the native compiler does not have.
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import {
  isArrowFunction,
  isPropertyAssignment,
  isTypeParameterDeclaration,
  isTypeReferenceNode,
  type Node,
  SyntaxKind
} from 'typescript/unstable/ast'
import {
  API,
  type Checker,
  type Project,
  SymbolFlags,
  type Type,
  type Symbol as TypeSymbol
} from 'typescript/unstable/sync'
import { portable } from '../../helpers/portable-paths.ts'

export const root = fileURLToPath(new URL('../../..', import.meta.url))

export interface Export {
  /** The name under which an entry point exports the symbol, which can differ from the name in its declaration. */
  readonly name: string
  readonly symbol: TypeSymbol
}

/** The entry points of `package.json`, as the compiler sees them. Close it at the end. */
export class PublicApi {
  readonly checker: Checker
  readonly exports: readonly Export[]
  readonly #api = new API({ cwd: root })
  readonly #project: Project
  /** Each question is a round trip to the process of the compiler, and many sections ask about the same types. */
  readonly #members = new Map<Type, readonly TypeSymbol[]>()

  constructor() {
    const config = join(root, 'tsconfig.json')
    this.#project = this.#api.updateSnapshot({ openProjects: [config] }).getProject(config)!
    this.checker = this.#project.checker
    // These exports exist only for the compiler. A page can still describe one, by naming its module.
    const inferred = entryModules()
      .map(module => module.replace(/[^/]+$/, 'inferred-types'))
      .filter(module => existsSync(join(root, `lib/${module}.ts`)))
      .flatMap(module => this.#exportsOf(module).map(({ symbol }) => symbol))
    this.exports = entryModules()
      .flatMap(module => this.#exportsOf(module))
      .filter(({ symbol }) => !inferred.includes(symbol))
  }

  close(): void {
    this.#api.close()
  }

  /** Finds an export of the package, or one of `module`, which is a path in `lib/` without its extension. */
  find(name: string, module?: string): Export {
    const found = (module === undefined ? this.exports : this.#exportsOf(module)).find(each => each.name === name)
    if (found === undefined) throw new Error(`${module ?? 'the package'} does not export ${name}`)
    return found
  }

  /** The type that a symbol declares, or else the type of its value. */
  typeOf(symbol: TypeSymbol): Type {
    const isType = (symbol.flags & SymbolFlags.Type) !== 0
    return isType ? this.checker.getDeclaredTypeOfSymbol(symbol) : this.checker.getTypeOfSymbol(symbol)!
  }

  /** The members that applications may use, without those that come from the language or from another package. */
  membersOf(type: Type): readonly TypeSymbol[] {
    const members =
      this.#members.get(type) ?? this.checker.getPropertiesOfType(type).filter(member => this.#isPublic(member))
    this.#members.set(type, members)
    return members
  }

  /** The members of a parameter. One whose type is `Filter & …` also has those of the default of `Filter`. */
  optionsOf(parameter: TypeSymbol, typeNode: Node): TypeSymbol[] {
    const { checker } = this
    const defaults = this.typesNamedIn(typeNode).flatMap(symbol => {
      const declaration = declarationOf(symbol)
      const fallback = isTypeParameterDeclaration(declaration) ? declaration.defaultType : undefined
      return fallback === undefined ? [] : [checker.getTypeFromTypeNode(fallback)!]
    })
    const own = checker.getApparentType(checker.getNonNullableType(checker.getTypeOfSymbol(parameter)!)!)!
    const members = [...defaults, own].flatMap(type => this.membersOf(type))
    return members.filter((member, at) => members.findIndex(({ name }) => name === member.name) === at)
  }

  /** The types that a piece of source names, each once and from left to right. */
  typesNamedIn(node: Node): TypeSymbol[] {
    const found = new Set<TypeSymbol>()
    const visit = (child: Node): void => {
      const symbol = isTypeReferenceNode(child) ? this.checker.getSymbolAtLocation(child.typeName) : undefined
      if (symbol !== undefined) found.add(this.#resolve(symbol))
      child.forEachChild(visit)
    }
    visit(node)
    return [...found]
  }

  #exportsOf(module: string): Export[] {
    const file = this.#project.program.getSourceFile(join(root, `lib/${module}.ts`))!
    return this.checker
      .getExportsOfModule(this.checker.getSymbolAtLocation(file)!)
      .map(exported => ({ name: exported.name, symbol: this.#resolve(exported) }))
  }

  #resolve(symbol: TypeSymbol): TypeSymbol {
    return (symbol.flags & SymbolFlags.Alias) === 0 ? symbol : this.checker.getAliasedSymbol(symbol)
  }

  #isPublic(member: TypeSymbol): boolean {
    // The compiler gives private names and symbols such as `Symbol.iterator` a name that begins with two underscores.
    if (member.name.startsWith('__') || member.name.startsWith('#')) return false
    if (!member.declarations[0]?.path.toLowerCase().startsWith(portable(join(root, 'lib')).toLowerCase())) return false
    const { modifiers = [] } = declarationOf(member) as { readonly modifiers?: readonly Node[] }
    if (modifiers.some(({ kind }) => kind === SyntaxKind.ProtectedKeyword)) return false
    if (member.getJsDocTags(this.checker).some(({ name }) => name === 'internal' || name === 'hidden')) return false
    return !/^(Sent|Called) by /.test(member.getDocumentationComment(this.checker))
  }
}

export function declarationOf(symbol: TypeSymbol): Node {
  return symbol.declarations[0]!.resolve()!
}

export function isMethod(member: TypeSymbol): boolean {
  const declaration = declarationOf(member)
  if (isPropertyAssignment(declaration)) return isArrowFunction(declaration.initializer)
  return declaration.kind === SyntaxKind.MethodDeclaration || declaration.kind === SyntaxKind.MethodSignature
}

function entryModules(): string[] {
  const manifest = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as {
    readonly exports: Readonly<Record<string, string | { readonly types: string }>>
  }
  return Object.values(manifest.exports).flatMap(entry =>
    typeof entry === 'string' ? [] : entry.types.replace(/^\.\/dist\/lib\/(.*)\.d\.ts$/, '$1')
  )
}
