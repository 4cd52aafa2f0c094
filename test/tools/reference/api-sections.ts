// Writes the section of a call or a type from its declaration and its doc comment.
import { isInterfaceDeclaration, isTypeAliasDeclaration, type Node } from 'typescript/unstable/ast'
import { type Signature, SignatureKind, SymbolFlags, type Symbol as TypeSymbol } from 'typescript/unstable/sync'
import { readDocComment, splitErrors } from './doc-comment.ts'
import { type Heading, type HeadingIndex, headingText, linkTo } from './headings.ts'
import { code, codeBlock, list, paragraphs } from './markdown.ts'
import { declarationOf, isMethod, type PublicApi } from './public-api.ts'
import {
  declarationText,
  parameterName,
  propertyType,
  resultText,
  signatureNodeOf,
  signatureText,
  typeNodeOf
} from './signatures.ts'

/** The names of the parameters that hold options. */
export const optionParameters = ['options', 'query']
/** Their members say what a query is about, so they are listed first, although calls share them. */
const leadingTypes = ['IndexFilter', 'GroupByOptions', 'GroupOptions']
/** Nearly every call names these types, so the first page introduces them instead of a link in each section. */
const basicTypes = ['Key', 'Duration']
/** A call with more options than this only links to them if earlier calls of its page have explained them all. */
const repeatedOptionsMax = 3
/** Calls in a transaction and live queries only link to the options that they share with their ordinary forms. */
const variantCalls = /^tx\.in\(|^index\.live/
/** A page repeats at most this many characters after the first sentence of an option. */
const repeatedLengthMax = 40
/** A longer list of inherited members or shared options is replaced by the name of its type. */
const namedMembersMax = 6

/** Writes sections, and records which declarations they explain. */
export class ApiSections {
  readonly explained = new Set<Node>()
  readonly #api: PublicApi
  readonly #index: HeadingIndex
  /** For each option, the first call that explains it, on the latest page that has it. */
  readonly #explainingCalls = new Map<Node, Heading>()

  constructor(api: PublicApi, index: HeadingIndex) {
    this.#api = api
    this.#index = index
  }

  call(heading: Heading): string {
    const { title, symbol } = heading
    const { checker } = this.#api
    const isClass = (symbol.flags & SymbolFlags.Class) !== 0
    const signatures = this.#signaturesOf(symbol, isClass ? SignatureKind.Construct : SignatureKind.Call)
    const comment = readDocComment(symbol, checker)
    const isAsync = signatureNodeOf(signatures[0]!).type?.getText().startsWith('Promise<') === true
    const { description, errors } = splitErrors(comment, isAsync)
    this.explained.add(declarationOf(symbol))
    return paragraphs([
      `### ${headingText(heading)}`,
      codeBlock('ts', signatures.map(each => signatureText(title, each, checker)).join('\n')),
      [description, ...typeNameNote(symbol, signatures[0]!)].join(' '),
      list('', this.#parameterItems(heading, signatures, comment.parameters)),
      this.#options(heading, signatures[0]!, comment.parameters),
      this.#result(heading, signatures[0]!),
      errors === '' ? '' : `**Errors:** ${errors}`,
      ...comment.examples.map(example => codeBlock('ts', example)),
      isClass ? list('**Members:**', this.#memberItems(heading)) : ''
    ])
  }

  /** @param chosen - The members to explain, if the others are only to be named. */
  type(heading: Heading, chosen?: readonly string[]): string {
    const { title, symbol } = heading
    const { checker } = this.#api
    const type = this.#api.typeOf(symbol)
    const { text, examples } = readDocComment(symbol, checker)
    const hasMembers =
      (symbol.flags & (SymbolFlags.Interface | SymbolFlags.Class)) !== 0 ||
      this.#api.membersOf(type).some(member => this.#index.of(member) && !this.#index.ownerOf(member))
    // The head of a declaration matters where it shows that `for await` or `await using` accepts the object.
    const isIterableOrDisposable = checker.getPropertiesOfType(type).some(({ name }) => name.startsWith('__@async'))
    this.explained.add(declarationOf(symbol))
    return paragraphs([
      `### ${headingText(heading)}`,
      !hasMembers || isIterableOrDisposable ? codeBlock('ts', declarationText(symbol, checker)) : '',
      title === symbol.name ? text : `${text} Signatures call it ${code(symbol.name)}.`,
      hasMembers ? list('', this.#memberItems(heading, chosen)) : '',
      ...examples.map(example => codeBlock('ts', example))
    ])
  }

  #parameterItems({ page }: Heading, signatures: readonly Signature[], texts: ReadonlyMap<string, string>): string[] {
    const parameters = signatures.flatMap(signature => [...signatureNodeOf(signature).parameters])
    return [...new Set(parameters.map(parameterName))].flatMap(name => {
      if (optionParameters.includes(name)) return []
      const types = this.#headingsIn(parameters.filter(each => parameterName(each) === name).map(each => each.type))
      if (types.length === 0 && !texts.has(name)) return []
      const links = types.length === 0 ? '' : ` (${types.map(each => linkTo(each, page)).join(', ')})`
      return code(name) + links + (texts.has(name) ? `: ${texts.get(name)}` : '')
    })
  }

  #options(heading: Heading, signature: Signature, texts: ReadonlyMap<string, string>): string {
    const { parameters } = signatureNodeOf(signature)
    const at = parameters.findIndex(each => optionParameters.includes(parameterName(each)))
    if (at < 0) return ''
    const options = this.#api.optionsOf(signature.getParameters()[at]!, parameters[at]!.type!)
    const leading = leadingTypes.flatMap(title =>
      options.filter(option => this.#index.ownerOf(option)?.title === title)
    )
    const own = options.filter(option => this.#index.ownerOf(option) === undefined)
    const earlierCall = (option: TypeSymbol): Heading | undefined => this.#explainingCalls.get(declarationOf(option))
    const isNew = (option: TypeSymbol): boolean => earlierCall(option)?.page !== heading.page
    const isRepeated = own.length > repeatedOptionsMax && !own.some(isNew)
    const candidates = isRepeated ? leading : [...leading, ...own]
    const listed = variantCalls.test(heading.title) ? candidates.filter(isNew) : candidates
    const linked = options.filter(option => !listed.includes(option))
    // The order of the compiler depends on how a type was put together, so the names would move from call to call.
    const links = [...groupBy(linked, option => this.#index.ownerOf(option) ?? earlierCall(option))]
      .toSorted(([a], [b]) => Number(b.isCall) - Number(a.isCall) || this.#index.compare(a, b))
      .map(([home, members]) => {
        if (!home.isCall && members.length > namedMembersMax) return `all of ${linkTo(home, heading.page)}`
        const names = members.toSorted((a, b) => declarationOf(a).pos - declarationOf(b).pos).map(({ name }) => name)
        return [linkTo(home, heading.page, names[0]), ...names.slice(1).map(code)].join(', ')
      })
      .join(', ')
    for (const option of listed.filter(isNew)) this.#explainingCalls.set(declarationOf(option), heading)
    const label = ['**Options:**', texts.get(parameterName(parameters[at]!)) ?? ''].join(' ').trim()
    if (listed.length === 0) return `${label} ${links}`
    const items = listed.map(option => {
      const first = earlierCall(option)
      return this.#item(option, heading.page, first === heading ? undefined : first)
    })
    return list(label, links === '' ? items : [...items, `Shared: ${links}`])
  }

  /** Links to the types of the result. A result that names none needs nothing beyond the signature. */
  #result({ page }: Heading, signature: Signature): string {
    const { type } = signatureNodeOf(signature)
    const [first, ...others] = this.#headingsIn([type])
    if (first === undefined) return ''
    const text = resultText(type!)
    const further = others.filter(({ symbol }) => text.includes(symbol.name)).map(each => linkTo(each, page))
    return `**Result:** ${[linkTo(first, page, text), ...further].join(', see also ')}`
  }

  /** The members of a type. Those that have a heading, or come from a type that has one, are only linked. */
  #memberItems({ page, symbol }: Heading, chosen?: readonly string[]): string[] {
    const members = this.#api.membersOf(this.#api.typeOf(symbol))
    const baseOf = (member: TypeSymbol): Heading | undefined => {
      const owner = this.#index.ownerOf(member)
      return owner?.symbol === symbol ? undefined : owner
    }
    const isInherited = (member: TypeSymbol): number => Number(declarationOf(member).parent !== declarationOf(symbol))
    const own = members.filter(member => !baseOf(member)).toSorted((a, b) => isInherited(a) - isInherited(b))
    const calls = own.flatMap(member => {
      const call = this.#index.of(member)
      return call === undefined ? [] : linkTo(call, page, member.name)
    })
    const listed = own.filter(member => !this.#index.needsHeading(member))
    const named = listed.filter(({ name }) => chosen?.includes(name) === false)
    for (const member of named) this.explained.add(declarationOf(member))
    const inherited = [...groupBy(members, baseOf)].map(([base, taken]) => {
      const isWhole = this.#api.membersOf(this.#api.typeOf(base.symbol)).every(each => hasName(members, each.name))
      return `${isWhole && taken.length > namedMembersMax ? 'All members' : namesOf(taken)} of ${linkTo(base, page)}`
    })
    return [
      ...listed.filter(member => !named.includes(member)).map(member => this.#item(member, page)),
      ...(named.length === 0 ? [] : [`Further members: ${namesOf(named)}`]),
      ...(calls.length === 0 ? [] : [`Calls: ${calls.join(', ')}`]),
      ...inherited
    ]
  }

  /** @param explainedAt - An earlier call of the page that has the whole text of this option. */
  #item(member: TypeSymbol, page: string, explainedAt?: Heading): string {
    const { checker } = this.#api
    const { text } = readDocComment(member, checker)
    const meaning = text === '' ? '' : `: ${explainedAt === undefined ? text : abridge(text, explainedAt)}`
    const name = member.name + ((member.flags & SymbolFlags.Optional) === 0 ? '' : '?')
    this.explained.add(declarationOf(member))
    if (isMethod(member)) {
      const [signature] = this.#signaturesOf(member, SignatureKind.Call)
      return code(signatureText(name, signature!, checker, Infinity)) + meaning
    }
    const type = propertyType(member, checker)
    const target = this.#headingsIn([typeNodeOf(member, checker)]).find(({ symbol }) => type.includes(symbol.name))
    return `${code(name)} (${target === undefined ? code(type) : linkTo(target, page, type)})${meaning}`
  }

  #signaturesOf(symbol: TypeSymbol, kind: SignatureKind): readonly Signature[] {
    const { checker } = this.#api
    return checker.getSignaturesOfType(checker.getNonNullableType(checker.getTypeOfSymbol(symbol)!)!, kind)
  }

  /** The headings of the types that these pieces of source name. */
  #headingsIn(nodes: readonly (Node | undefined)[]): Heading[] {
    const types = new Set(nodes.flatMap(node => (node === undefined ? [] : this.#api.typesNamedIn(node))))
    return [...types].filter(({ name }) => !basicTypes.includes(name)).flatMap(type => this.#index.of(type) ?? [])
  }
}

/** Names the type of a function that is declared as a constant, such as `Connect`. */
function typeNameNote(symbol: TypeSymbol, signature: Signature): string[] {
  const { parent } = signatureNodeOf(signature)
  const isNamed = !isMethod(symbol) && (isInterfaceDeclaration(parent) || isTypeAliasDeclaration(parent))
  return isNamed ? [`The type of this function is ${code(parent.name.text)}.`] : []
}

/** Replaces all but the first sentence of a long text by a link to the call that has the rest. */
function abridge(text: string, call: Heading): string {
  const [first, ...rest] = text.split(/(?<=\.) /)
  return rest.join(' ').length > repeatedLengthMax ? `${first} See ${linkTo(call, call.page)}.` : text
}

function namesOf(members: readonly TypeSymbol[]): string {
  return members.map(({ name }) => code(name)).join(', ')
}

function hasName(members: readonly TypeSymbol[], name: string): boolean {
  return members.some(member => member.name === name)
}

/** Groups members by the heading that explains them, and leaves out those without one. */
function groupBy(
  members: readonly TypeSymbol[],
  homeOf: (member: TypeSymbol) => Heading | undefined
): Map<Heading, TypeSymbol[]> {
  const groups = new Map<Heading, TypeSymbol[]>()
  for (const member of members) {
    const home = homeOf(member)
    if (home !== undefined) groups.set(home, [...(groups.get(home) ?? []), member])
  }
  return groups
}
