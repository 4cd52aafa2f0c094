// Prints signatures and types as the source declares them. The compiler would print them with their aliases expanded.
import {
  isAsExpression,
  isClassDeclaration,
  isInterfaceDeclaration,
  isTypeAliasDeclaration,
  isTypeParameterDeclaration,
  isTypeReferenceNode,
  isUnionTypeNode,
  type MethodDeclaration,
  type Node,
  type ParameterDeclaration
} from 'typescript/unstable/ast'
import { type Checker, type Signature, SymbolFlags, type Symbol as TypeSymbol } from 'typescript/unstable/sync'
import { declarationOf } from './public-api.ts'

const lineLengthMax = 110
/** `NodeBuilderFlags.UseSingleQuotesForStringLiteralType`. */
const singleQuotes = 1 << 28
/** Adds `NoTruncation` and `InTypeAlias`. */
const expanded = singleQuotes | 1 | (1 << 23)

/** Every kind of signature has these parts of a method. */
type SignatureNode = Node & Pick<MethodDeclaration, 'typeParameters' | 'parameters' | 'type'>

export function signatureNodeOf(signature: Signature): SignatureNode {
  return signature.declaration!.resolve() as SignatureNode
}

/** The name of a parameter. One that the function takes apart has no name, and always holds options. */
export function parameterName({ name }: ParameterDeclaration): string {
  return name.getText().startsWith('{') ? 'options' : name.getText()
}

/** A signature in one line, or with a line for each parameter if it is longer than `widthMax`. */
export function signatureText(name: string, signature: Signature, checker: Checker, widthMax = lineLengthMax): string {
  const node = signatureNodeOf(signature)
  const parameters = node.parameters.map(each => parameterText(each, checker)).filter(text => !text.startsWith('this:'))
  const head = name + typeParametersText(node)
  const result = node.type === undefined ? '' : `: ${returnTypeText(node.type)}`
  const line = `${head}(${parameters.join(', ')})${result}`
  return line.length <= widthMax ? line : `${head}(\n  ${parameters.join(',\n  ')}\n)${result}`
}

/** The type of a signature's result, without the promise around it. */
export function resultText(type: Node): string {
  return returnTypeText(type).replace(/^Promise<(.*)>$/, '$1')
}

/** The source that gives a property its type. A type parameter other than the familiar `V` yields its default. */
export function typeNodeOf(member: TypeSymbol, checker: Checker): Node | undefined {
  const { type, initializer } = declarationOf(member) as { readonly type?: Node; readonly initializer?: Node }
  if (type === undefined) return initializer !== undefined && isAsExpression(initializer) ? initializer.type : undefined
  const present = isUnionTypeNode(type) && /^\w+ \| undefined$/.test(type.getText()) ? type.types[0]! : type
  if (!isTypeReferenceNode(present)) return type
  const named = declarationOf(checker.getSymbolAtLocation(present.typeName)!)
  return isTypeParameterDeclaration(named) && named.name.text !== 'V' ? (named.defaultType ?? type) : type
}

/** The type of a property. `undefined` is left out where a question mark already allows it. */
export function propertyType(member: TypeSymbol, checker: Checker): string {
  const type = typeNodeOf(member, checker)
  if (type === undefined) return checker.typeToString(checker.getTypeOfSymbol(member)!, undefined, singleQuotes)
  // The keys and values of a mapped type are computed, so the description of the property explains them.
  const text = typeText(type).replace(/^\{ \[\w+ in .*\}/, 'object')
  if ((member.flags & SymbolFlags.Optional) === 0) return text
  return text.replace(/ \| undefined$/, '').replace(/^\((\(.*=>.*)\)$/, '$1')
}

/** The whole declaration of an alias, or the head of an interface or class. */
export function declarationText(symbol: TypeSymbol, checker: Checker): string {
  const node = declarationOf(symbol)
  if (isInterfaceDeclaration(node) || isClassDeclaration(node)) {
    const heritage = node.heritageClauses?.map(typeText) ?? []
    const keyword = isClassDeclaration(node) ? 'class' : 'interface'
    return [keyword, symbol.name + typeParametersText(node), ...heritage].join(' ')
  }
  if (!isTypeAliasDeclaration(node)) return `const ${symbol.name}: ${propertyType(symbol, checker)}`
  // A union that is derived from a constant would show only the name of that constant.
  const type = /\btypeof\b/.test(node.type.getText())
    ? checker.typeToString(checker.getDeclaredTypeOfSymbol(symbol), undefined, expanded)
    : typeText(node.type)
  const head = `type ${symbol.name}${typeParametersText(node)} =`
  return `${head} ${type}`.length <= lineLengthMax ? `${head} ${type}` : `${head}\n${wrapUnion(type)}`
}

/** A conditional type as a type argument computes a result for the compiler, and says nothing to a reader. */
function returnTypeText(type: Node): string {
  return typeText(type).replace(/, [^,]* extends .* \? .*>$/, ', …>')
}

function wrapUnion(type: string): string {
  const lines = type.match(new RegExp(`\\S.{0,${lineLengthMax - 4}}(?= \\| ['{]|$)|\\S.*`, 'g'))!
  return lines.map(line => `  ${line}`).join('\n')
}

function parameterText(parameter: ParameterDeclaration, checker: Checker): string {
  const { dotDotDotToken, questionToken, initializer, type } = parameter
  const rest = dotDotDotToken === undefined ? '' : '...'
  const optional = questionToken === undefined && initializer === undefined ? '' : '?'
  const text = type === undefined ? checker.typeToString(checker.getTypeAtLocation(parameter)!) : typeText(type)
  return `${rest}${parameterName(parameter)}${optional}: ${text}`
}

/** Long lists of type parameters keep only their names. */
function typeParametersText({ typeParameters }: Pick<MethodDeclaration, 'typeParameters'>): string {
  if (typeParameters === undefined) return ''
  const whole = typeParameters.map(each => typeText(each).replace(/^const /, '')).join(', ')
  return `<${whole.length <= 50 ? whole : typeParameters.map(({ name }) => name.text).join(', ')}>`
}

/** The source of a type in one line, without comments and `readonly`. */
function typeText(node: Node): string {
  return node
    .getText()
    .replaceAll(/\/\*[\s\S]*?\*\/|\/\/.*|\breadonly /g, '')
    .replaceAll(/(?<=[\w>\]'])\n\s*(?=\w+\??:)/g, '; ')
    .replaceAll(/\s+/g, ' ')
    .replaceAll(/(?<=[<(]) (?:\| )?| (?=[>)])|^\| /g, '')
    .replaceAll(/(?<=\?: [^;{}]+) \| undefined(?=;| })/g, '')
}
