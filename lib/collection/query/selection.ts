// Parses what a query selects. Whatever is not understood is refused, because ignoring it would widen the query.
import { refuseInput } from '../../base/errors.ts'
import { quote } from '../../base/message-text.ts'
import { parseCount, skipsUndecodable } from '../../client/options.ts'
import { keyOfPageCursor } from '../../client/read/page.ts'
import { boundRelations, type IndexBound, type IndexQuery } from '../../protocol/kv/indexes/query.ts'
import type { CollectionScope } from '../definition/collection-scope.ts'
import type { ParsedIndex } from '../definition/parse-indexes.ts'
import { isPlainObject, propertiesOf, toFieldValue } from '../definition/plain-values.ts'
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
  const cursor = keyOfPageCursor(text) ?? refuseInput('the cursor is malformed; pass the `cursor` of the previous page')
  return { ...selection, cursor }
}

/** Asks for two records, because duplicates can be older than the index. */
export function selectUnique(target: QueryTarget, where: UniqueValues): IndexSelection {
  const { index } = target
  if (!index.isUnique) refuseInput(`\`get\` needs a unique index; use \`page\` for ${describe(index)}`)
  if (!isPlainObject(where)) refuseInput(`\`get\` takes an object with a value for each field of ${describe(index)}`)
  const selection = selectList(target, { where, limit: 2 })
  if (selection.values.length < index.fields.length || selection.values.includes(null))
    refuseInput(`\`get\` needs a value other than null for each field of ${describe(index)}`)
  return selection
}

function parseWhere(index: ParsedIndex, where: unknown): IndexSelection['values'] {
  const given = new Map(propertiesOf(where, 'where'))
  for (const name of given.keys()) {
    if (!index.fields.some(field => field.name === name))
      refuseInput(`${quote(name)} is not a field of ${describe(index)}`)
  }
  return index.fields.slice(0, given.size).map(({ name }) => {
    if (!given.has(name)) refuseInput(`\`where\` cannot skip the field ${quote(name)} of ${describe(index)}`)
    if (isPlainObject(given.get(name)))
      refuseInput(`the value of ${quote(name)} cannot be an object; give a range in \`bounds\``)
    return toFieldValue(given.get(name), `the value of ${quote(name)}`)
  })
}

function parseBounds(index: ParsedIndex, position: number, bounds: unknown): IndexBound[] {
  return propertiesOf(bounds, 'bounds').flatMap(([name, relations]) => {
    if (name !== index.fields[position]?.name)
      refuseInput(
        `\`bounds\` cannot name ${quote(name)}, but only the field after those of \`where\` in ${describe(index)}`
      )
    return propertiesOf(relations, `the bounds of ${quote(name)}`).map(([given, value]) => ({
      relation:
        boundRelations.find(relation => relation === given) ??
        refuseInput(`unknown bound ${quote(given)}; valid bounds: ${boundRelations.join(', ')}`),
      value: toFieldValue(
        value ?? refuseInput(`\`${given}\` of ${quote(name)} has no value; leave out a bound that does not apply`),
        `\`${given}\` of ${quote(name)}`
      )
    }))
  })
}

function describe({ name, fields }: ParsedIndex): string {
  return `the index ${quote(name)} (${fields.map(field => field.name).join(', ')})`
}
