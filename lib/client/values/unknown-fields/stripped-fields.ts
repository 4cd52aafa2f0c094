// Finds the parts of a stored value that are missing from what a schema has made of it.
import { type Fields, hasFields, haveSameShape, type Path } from './json-values.ts'
import { matchElements } from './object-identity.ts'

/** A field of an object, or an element of an array, in the stored value. */
export interface StoredField {
  readonly holder: Fields
  readonly name: string
  readonly value: unknown
  /** Its path as messages show it, such as `.items[].note`. All elements of an array have the same label. */
  readonly label: string
}

export interface StrippedField extends StoredField {
  /** The path, in the value that was read, of the object or array that the field belongs to. */
  readonly owner: Path
  /**
   * A `missing` field is not in the value that was read. A `converted` one is an object or an array that the schema
   * has turned into another type. An `unmatched` one is an element that the schema has removed or changed. It is
   * `surplus` if the schema has kept only some of the elements, as that of a tuple does with an added one.
   */
  readonly kind: 'missing' | 'converted' | 'unmatched' | 'surplus'
}

/** A quick test: false if the schema has stripped nothing from `stored` to get `known`. */
export function hasStrippedFields(stored: unknown, known: unknown): boolean {
  if (!hasFields(stored)) return false
  if (!hasFields(known)) return true
  return Object.keys(stored).some(name => !Object.hasOwn(known, name) || hasStrippedFields(stored[name], known[name]))
}

/** @param root - The stored value, as the field of an object, so that it can be replaced like any of its parts. */
export function findStrippedFields(root: StoredField, known: unknown): StrippedField[] {
  const found: StrippedField[] = []
  const visit = (field: StoredField, read: unknown, path: Path): void => {
    if (!hasFields(field.value)) return
    if (!haveSameShape(field.value, read)) {
      found.push({ ...field, owner: path.slice(0, -1), kind: 'converted' })
      return
    }
    const indexes = Array.isArray(field.value) ? indexesAfterRead(field.value, read as unknown[]) : null
    const { length } = read as unknown[]
    const elementKind = length > 0 && length < (field.value as unknown as unknown[]).length ? 'surplus' : 'unmatched'
    for (const [at, part] of fieldsOf(field).entries()) {
      const step = indexes === null ? part.name : indexes[at]!
      if (Object.hasOwn(read as Fields, step)) visit(part, (read as Fields)[step], [...path, step])
      else found.push({ ...part, owner: path, kind: indexes === null ? 'missing' : elementKind })
    }
  }
  visit(root, known, [])
  return found
}

/** The fields inside a field that have no fields of their own, at any depth. */
export function leavesOf(field: StoredField): StoredField[] {
  return fieldsOf(field).flatMap(part => (fieldsOf(part).length === 0 ? part : leavesOf(part)))
}

function fieldsOf({ value: holder, label }: StoredField): StoredField[] {
  if (!hasFields(holder)) return []
  const labelOf = (name: string): string => (Array.isArray(holder) ? `${label}[]` : `${label}.${name}`)
  return Object.entries(holder).map(([name, value]) => ({ holder, name, value, label: labelOf(name) }))
}

/**
 * For each stored element, its index in the array that was read, or a word if it has none. Most schemas leave each
 * element where it is, but a schema can also sort or filter an array.
 */
function indexesAfterRead(stored: unknown[], read: unknown[]): (number | string)[] {
  return stored.length === read.length && agree(stored, read) ? [...stored.keys()] : matchElements(stored, read)
}

/** True if the parts that both values have are equal. */
function agree(one: unknown, other: unknown): boolean {
  if (!hasFields(one) && !hasFields(other)) return one === other
  if (!hasFields(one) || !hasFields(other)) return true
  return Object.keys(one).every(name => !Object.hasOwn(other, name) || agree(one[name], other[name]))
}
