// Finds the types that the compiler may infer for an application's export, but cannot name in its declaration.
//
// An application gets values from properties, from results, and as the arguments of its callbacks. Each named type of
// such a value must be exported by an entry that the compiler has loaded. So must the types that the signature of
// such a function names. The members of those parameters are mere inputs, whose types no declaration spells out.

/**
 * Returns a line for each such type, with one way to reach it.
 * @param ts - The API of TypeScript 5.
 * @param program - A program that imports only `entry`.
 * @param entries - The declaration files of all entries.
 */
export function unexportedTypes(ts, program, entry, entries) {
  const checker = program.getTypeChecker()
  const resolved = symbol => (symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol)
  const exportsOf = file => checker.getExportsOfModule(checker.getSymbolAtLocation(file)).map(resolved)
  const fileOf = symbol => symbol?.declarations?.[0]?.getSourceFile()
  const isOwn = symbol => /\/stretto\/dist\/(?!.*global-types)/.test(fileOf(symbol)?.fileName ?? '')
  /** The reference has the same rule. */
  const isPublic = symbol =>
    !symbol.getJsDocTags(checker).some(({ name }) => name === 'hidden') &&
    !/^(Sent|Called) by /.test(ts.displayPartsToString(symbol.getDocumentationComment(checker))) &&
    !symbol.declarations?.some(node => ts.getCombinedModifierFlags(node) & ts.ModifierFlags.NonPublicAccessibilityModifier)
  const exported = new Set(entries.flatMap(name => program.getSourceFile(name) ?? []).flatMap(exportsOf))
  const missing = new Map()
  const seen = { output: new Set(), parameter: new Set(), input: new Set() }
  const queue = exportsOf(program.getSourceFile(entry))
    .filter(symbol => symbol.flags & ts.SymbolFlags.Value)
    .map(symbol => ({ type: checker.getTypeOfSymbol(symbol), path: symbol.name, side: 'output' }))

  /** The compiler spells out an alias that its own file does not export. */
  function nameOf({ aliasSymbol, symbol, flags }) {
    if (isOwn(aliasSymbol)) return exportsOf(fileOf(aliasSymbol)).includes(aliasSymbol) ? aliasSymbol : undefined
    const isNamed = flags & ts.TypeFlags.Object && symbol?.flags & (ts.SymbolFlags.Class | ts.SymbolFlags.Interface)
    return isNamed && isOwn(symbol) ? symbol : undefined
  }

  function isNew(key, side) {
    return !seen[side].has(key) && Boolean(seen[side].add(key))
  }

  for (const { type, path, side } of queue) {
    if (!isNew(type, side)) continue
    const name = nameOf(type)
    if (side !== 'input' && name !== undefined && !exported.has(name) && !missing.has(name)) missing.set(name, path)
    const inner = side === 'parameter' && name !== undefined ? 'input' : side
    const follow = (next, step = '', nextSide = inner) => queue.push({ type: next, path: path + step, side: nextSide })
    const typeArguments = type.objectFlags & ts.ObjectFlags.Reference ? checker.getTypeArguments(type) : []
    for (const part of [...(type.aliasTypeArguments ?? []), ...typeArguments]) follow(part, '', side)
    // A union can be narrowed to one of its parts, but an intersection keeps its alias.
    if (!type.isIntersection() || name === undefined) for (const part of type.types ?? []) follow(part)
    // The compiler infers the constraint where a call does not determine a type parameter.
    if (type.isTypeParameter() && type.getConstraint() !== undefined) follow(type.getConstraint())
    if (type.flags & ts.TypeFlags.Conditional)
      for (const node of [type.root.node.trueType, type.root.node.falseType]) follow(checker.getTypeFromTypeNode(node))
    if (!(type.flags & (ts.TypeFlags.Object | ts.TypeFlags.Intersection))) continue
    // The application passes our instances back, and does not implement them.
    if (side !== 'output' && type.symbol?.flags & ts.SymbolFlags.Class) continue
    const declaration = type.symbol?.declarations?.[0]
    if (isOwn(type.symbol) && ts.isMappedTypeNode(declaration)) follow(checker.getTypeFromTypeNode(declaration.type), '[]')
    // Each member is followed once, because a generic type can produce new instances without end.
    for (const member of type.getProperties().filter(each => isOwn(each) && isPublic(each)))
      if (isNew(member.declarations[0], side)) follow(checker.getTypeOfSymbol(member), `.${member.name}`)
    if (!isOwn(type.symbol)) continue
    for (const index of checker.getIndexInfosOfType(type)) follow(index.type, '[]')
    for (const signature of type.getConstructSignatures()) follow(signature.getReturnType())
    for (const signature of type.getCallSignatures()) {
      if (!isNew(signature.declaration?.parameters ?? signature, side)) continue
      follow(checker.getTypePredicateOfSignature(signature)?.type ?? signature.getReturnType(), '()')
      for (const parameter of signature.parameters)
        follow(checker.getTypeOfSymbol(parameter), `(${parameter.name})`, side === 'output' ? 'parameter' : 'output')
    }
  }
  return Array.from(missing, ([symbol, path]) => `${symbol.name} of ${fileOf(symbol).fileName.split('/dist/')[1]}, in ${path}`)
}
