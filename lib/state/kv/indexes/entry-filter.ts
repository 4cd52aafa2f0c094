// Tests the conditions of a query in the entries of its index, which saves the read of their records.
//
// An entry decides a condition if the index reads the field as the condition does: with the same path, letter case,
// type and default. The field must not be in an array, because an entry has only one of the elements.
import type { IndexField } from '../../../protocol/kv/indexes/definition.ts'
import type { RecordCondition } from '../../../protocol/kv/indexes/extension.ts'
import { keyBytes } from '../../../protocol/kv/key-text.ts'
import { type RuleField, toRuleField } from './index-rule.ts'
import { narrowed, partOfValue, rangeOfBound } from './query-range.ts'
import { byteAt, endOfTerm } from './term.ts'

interface PartTest {
  /** The fields of the index that precede the tested one. */
  readonly before: readonly RuleField[]
  /** Whether the part that begins at `start` has one of the values, or lies within the bounds. */
  readonly matches: (key: string | Uint8Array, start: number) => boolean
  readonly isNegated: boolean
}

/** A radix tree, in which a few bytes of an entry lead to the only one of many values that it can have. */
interface PartTree {
  /** One of its parts. A leaf has no others. */
  readonly part: Uint8Array
  /** The position of the first byte in which its parts differ. */
  readonly offset: number
  /** Its subtrees by that byte; null for a leaf. */
  readonly branches: ReadonlyMap<number, PartTree> | null
}

/** The conditions of one query that the entries of its index decide. */
export class EntryFilter {
  readonly #tests: PartTest[] = []

  /** @throws StrettoError BAD_REQUEST */
  constructor(fields: readonly RuleField[], conditions: readonly RecordCondition[]) {
    for (const condition of conditions) {
      const at = fields.findIndex(field => decides(field, condition.field))
      if (at < 0) continue
      const { isNegated = false } = condition
      this.#tests.push({ before: fields.slice(0, at), matches: matcherOf(condition, fields[at]!), isNegated })
    }
  }

  get conditionCount(): number {
    return this.#tests.length
  }

  /** Tests the term that begins at `start` in place, because a copy would cost more than the visit of the entry. */
  passes(key: string | Uint8Array, start: number): boolean {
    for (const { before, matches, isNegated } of this.#tests)
      if (matches(key, endOfTerm(key, start, before)) === isNegated) return false
    return true
  }
}

function decides(indexed: RuleField, given: IndexField): boolean {
  const tested = toRuleField({ ...given, isDescending: indexed.isDescending })
  return (
    !indexed.isInArray &&
    !tested.isInArray &&
    JSON.stringify(indexed.names) === JSON.stringify(tested.names) &&
    indexed.ignoresCase === tested.ignoresCase &&
    indexed.isDate === tested.isDate &&
    indexed.defaultPart === tested.defaultPart
  )
}

function matcherOf({ values, bounds }: RecordCondition, field: RuleField): PartTest['matches'] {
  if (values === null) {
    const range = bounds.map(bound => rangeOfBound('', bound, field)).reduce(narrowed)
    const [from, to] = [keyBytes(range.from), keyBytes(range.to)]
    return (key, start) => comparePart(key, start, from) >= 0 && comparePart(key, start, to) < 0
  }
  if (values.length === 0) return () => false
  const root = treeOf([...new Set(values.map(value => partOfValue(value, field)))].map(keyBytes), 0)
  return (key, start) => {
    let tree: PartTree | undefined = root
    while (tree?.branches) tree = tree.branches.get(byteAt(key, start + tree.offset))
    return tree !== undefined && comparePart(key, start, tree.part) === 0
  }
}

/** The parts are distinct, and agree in their first `shared` bytes. */
function treeOf(parts: readonly Uint8Array[], shared: number): PartTree {
  const part = parts[0]!
  let offset = shared
  if (parts.length === 1) return { part, offset, branches: null }
  while (parts.every(each => each[offset] === part[offset])) offset++
  const groups = new Map<number, Uint8Array[]>()
  for (const each of parts) {
    const byte = each[offset]!
    if (!groups.has(byte)) groups.set(byte, [])
    groups.get(byte)!.push(each)
  }
  return { part, offset, branches: new Map([...groups].map(([byte, group]) => [byte, treeOf(group, offset)])) }
}

/** Returns 0 if the part begins with these bytes. No part is the beginning of another one, so its end is not needed. */
function comparePart(key: string | Uint8Array, start: number, bytes: Uint8Array): number {
  for (let at = 0; at < bytes.length; at++) {
    const order = byteAt(key, start + at) - bytes[at]!
    if (order !== 0) return order
  }
  return 0
}
