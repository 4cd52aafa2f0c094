// Definitions, declarations and queries of indexes in a short notation, for tests below the client.
import type { DeclareIndexCommand } from '../../../lib/protocol/kv/indexes/commands.ts'
import { type FieldValue, type IndexField, packDefinition } from '../../../lib/protocol/kv/indexes/definition.ts'
import type { IndexQuery } from '../../../lib/protocol/kv/indexes/query.ts'

export type Scalar = null | boolean | number | string

export interface IndexTerms {
  readonly unique?: boolean
  readonly nested?: boolean
  readonly keys?: string
  readonly only?: Readonly<Record<string, readonly Scalar[]>>
  readonly defaults?: Readonly<Record<string, Scalar>>
}

export const fieldValue = (value: Scalar): FieldValue => (typeof value === 'string' ? Buffer.from(value) : value)

/**
 * A field is like `a.b` or `a.[].b`. A leading `-` sorts it from the highest value. After that, `~` ignores its case,
 * and `@` makes it a date.
 */
export function definitionOf(pattern: string, fields: readonly string[], terms: IndexTerms = {}): Uint8Array {
  const { unique = false, keys = '', only = {}, defaults = {} } = terms
  const partsOf = (text: string): Uint8Array[] => text.split('*').map(part => Buffer.from(part, 'latin1'))
  const fieldOf = (text: string): IndexField => {
    const name = text.replace(/^-?[~@]?/, '')
    return {
      path: name.split('.').map(part => (part === '[]' ? null : Buffer.from(part))),
      isDescending: text.startsWith('-'),
      ignoresCase: text.includes('~'),
      isDate: text.includes('@'),
      defaultValue: fieldValue(defaults[name] ?? null)
    }
  }
  return packDefinition({
    namespacePattern: partsOf(pattern),
    keyPattern: partsOf(keys),
    fields: fields.map(fieldOf),
    excludesNested: terms.nested === false,
    isUnique: unique,
    conditions: Object.entries(only).map(([name, values]) => ({ field: fieldOf(name), values: values.map(fieldValue) }))
  })
}

export function declaration(definition: Uint8Array, namespace: string, stepWork = 1_024): DeclareIndexCommand {
  return { op: 'declareIndex', definition, namespace: Buffer.from(namespace, 'latin1'), stepWork }
}

export function indexQuery(definition: Uint8Array, namespace: string, rest: Partial<IndexQuery> = {}): IndexQuery {
  const all = { values: [], bounds: [], limit: 0, reverse: false, countOnly: false, atRevision: 0 }
  return {
    op: 'index',
    definition,
    namespace: Buffer.from(namespace, 'latin1'),
    ...all,
    cursor: null,
    pending: [],
    known: null,
    ...rest
  }
}
