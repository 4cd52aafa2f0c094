// Parses what a query selects. Whatever is not understood is refused, because ignoring it would widen the query.
import { refuseInput, withReason } from '../../base/errors.ts'
import { quote } from '../../base/message-text.ts'
import { parseCount, skipsUndecodable } from '../../client/options.ts'
import { parseCursor } from '../../client/read/page.ts'
import { checkValueOf, type FieldValue } from '../../protocol/kv/indexes/definition.ts'
import { boundRelations, checkBound, type IndexBound, type IndexQuery } from '../../protocol/kv/indexes/query.ts'
import type { NamedField, ParsedIndex } from '../definition/parse-indexes.ts'
import { isPlainObject, propertiesOf, toFieldValue } from '../definition/plain-values.ts'
import type { CollectionScope } from '../scope/collection-scope.ts'
import type { IndexFilter, ListOptions, PagingOptions, UniqueValues } from './query-options.ts'

/** An index of one collection. */
export interface QueryTarget {
  readonly scope: CollectionScope
  readonly index: ParsedIndex
}

export interface IndexSelection extends Omit<IndexQuery, 'op' | 'atRevision'> {
  readonly skipsUndecodable: boolean
}

/** @throws StrettoError BAD_REQUEST, TOO_LARGE */
export function selectList({ scope, index }: QueryTarget, options: IndexFilter & ListOptions): IndexSelection {
  const { where = {}, bounds = {}, limit, reverse = false } = options
  if (!isPlainObject(options)) refuseInput('the query must be a plain object, and not a promise or a map')
  const values = parseWhere(index, where)
  return {
    definition: index.definition,
    namespace: scope.namespace.prefix,
    values,
    bounds: parseBounds(index, values.length, bounds),
    limit: limit === undefined ? 0 : parseCount(limit, 'limit', 1),
    reverse,
    countOnly: false,
    cursor: null,
    pending: [],
    known: null,
    skipsUndecodable: skipsUndecodable(options)
  }
}

export function selectCount(target: QueryTarget, filter: IndexFilter): IndexSelection {
  return { ...selectList(target, filter), countOnly: true }
}

export function selectPage(target: QueryTarget, options: IndexFilter & PagingOptions): IndexSelection {
  parseCount(options.limit, 'limit', 1)
  const selection = selectList(target, options)
  const text = options.cursor ?? ''
  if (text === '') return selection
  return { ...selection, cursor: withReason('bad-cursor', () => parseCursor(text)) }
}

/** Asks for two records, because duplicates can be older than the index. */
export function selectUnique(target: QueryTarget, where: UniqueValues): IndexSelection {
  const { index } = target
  if (!index.isUnique) refuseInput(`\`get\` needs a unique index; use \`page\` for ${describe(index)}`)
  if (!isPlainObject(where) || index.fields.some(({ name }) => !Object.keys(where).includes(name))) {
    const example = index.fields.map(({ name }) => `${quote(name)}: value`).join(', ')
    refuseInput(`the index ${quote(index.name)} needs a value for each field: write \`get({ ${example} })\``)
  }
  const selection = selectList(target, { where, limit: 2 })
  if (selection.values.includes(null))
    refuseInput(`\`get\` needs a value other than null for each field of ${describe(index)}`, { reason: 'bad-value' })
  return selection
}

function parseWhere(index: ParsedIndex, where: unknown): IndexSelection['values'] {
  const given = new Map(propertiesOf(where, 'where'))
  for (const name of given.keys()) {
    if (!index.fields.some(field => field.name === name))
      refuseInput(`${quote(name)} is not a field of ${describe(index)}`)
  }
  return index.fields.slice(0, given.size).map(field => {
    const { name } = field
    if (!given.has(name)) refuseInput(`\`where\` cannot skip the field ${quote(name)} of ${describe(index)}`)
    return withReason('bad-value', () => parseValue(field, given.get(name)))
  })
}

function parseValue(field: NamedField, value: unknown): FieldValue {
  const subject = `the value of ${quote(field.name)}`
  if (value === undefined) refuseInput(`${subject} is undefined`)
  if (isPlainObject(value)) refuseInput(`${subject} cannot be an object; ranges belong in \`bounds\` of a query`)
  const parsed = toFieldValue(value, subject)
  checkValueOf(field, parsed, subject)
  return parsed
}

function parseBounds(index: ParsedIndex, position: number, bounds: unknown): IndexBound[] {
  return propertiesOf(bounds, 'bounds').flatMap(([name, relations]) => {
    const field = index.fields[position]
    if (name !== field?.name)
      refuseInput(
        `\`bounds\` cannot name ${quote(name)}, but only the field after those of \`where\` in ${describe(index)}`
      )
    return propertiesOf(relations, `the bounds of ${quote(name)}`).map(([given, value]) => {
      const relation =
        boundRelations.find(each => each === given) ??
        refuseInput(`unknown bound ${quote(given)}; valid bounds: ${boundRelations.join(', ')}`)
      return withReason('bad-value', () => parseBound(field, relation, value))
    })
  })
}

function parseBound(field: NamedField, relation: IndexBound['relation'], value: unknown): IndexBound {
  const subject = `\`${relation}\` of ${quote(field.name)}`
  if (value === undefined) refuseInput(`${subject} is undefined; leave out a bound that does not apply`)
  const bound = { relation, value: toFieldValue(value, subject) }
  checkBound(bound, field)
  return bound
}

function describe({ name, fields }: ParsedIndex): string {
  return `the index ${quote(name)} (${fields.map(field => field.name).join(', ')})`
}
