// `stretto index query`: turns the arguments into a query, and prints its records.
import { quote } from '../../../lib/base/errors/message-text.ts'
import { UsageError } from '../../../lib/base/errors/usage-error.ts'
import { decodeEntry, type Entry } from '../../../lib/client/results.ts'
import { encodeBound } from '../../../lib/client/values/encoding.ts'
import { type AdminQuery, findStringReading, queryIndex } from '../../../lib/collection/admin/admin-query.ts'
import { filterText, type TextFilter } from '../../../lib/collection/admin/filter.ts'
import type { AdminStore, ListedIndex } from '../../../lib/collection/admin/index-admin.ts'
import { fieldName, pathText } from '../../../lib/collection/admin/index-text.ts'
import { matchesExactly, patternText } from '../../../lib/collection/admin/patterns.ts'
import { recordTable } from '../../../lib/collection/admin/record-table.ts'
import { jsonOfEntry } from '../../../lib/node/json-entry.ts'
import { boundRelations, type IndexBound } from '../../../lib/protocol/kv/indexes/bounds.ts'
import type { Work } from '../options/actions.ts'
import { type ClientOptions, parseWholeNumber } from '../options/client-options.ts'
import { type KeyOptions, keyOf } from '../options/key-options.ts'
import {
  formatBytes,
  formatKey,
  formatText,
  outputDrained,
  outputOf,
  printJson,
  printLine,
  printResult,
  printValue,
  quotedForShell,
  tableText
} from '../output/print.ts'
import { CommandError, exitCode } from '../process/exit-code.ts'
import { findIndex, refuseUnlessReady } from './index-list.ts'

export interface IndexQueryOptions extends ClientOptions, KeyOptions, Partial<Record<IndexBound['relation'], string>> {
  readonly namespace?: string
  readonly limit?: string
  readonly reverse?: boolean
  readonly count?: boolean
}

const pageRecords = 1_000

export function prepareQuery(id: number, pairs: readonly string[], options: IndexQueryOptions): Work {
  const limit = parseWholeNumber('--limit', options.limit, 1)
  if (options.count === true && (limit !== undefined || options.reverse === true))
    throw new UsageError('--count cannot be used with --limit or --reverse')
  return async db => {
    const index = await findIndex(db, id)
    const query = { index, namespace: namespaceOf(index, options), filter: filterOf(index, pairs, options) }
    refuseUnlessReady(index)
    if (options.count === true) {
      const { count, revision } = await queryIndex(db, query, { countOnly: true })
      await reportStringReading(db, query, count)
      return printResult(options, { count, revision }, count, String(count))
    }
    const count = await printRecords(db, query, limit ?? Number.POSITIVE_INFINITY, options)
    await reportStringReading(db, query, count)
    if (count === 0) process.stderr.write(`${noMatchText(query)}\n`)
  }
}

/** @throws UsageError */
function namespaceOf({ id, namespacePattern }: ListedIndex, options: IndexQueryOptions): Uint8Array {
  const given = options.namespace === undefined ? namespacePattern[0]! : encodeBound(keyOf(options.namespace, options))
  if (matchesExactly(namespacePattern, given)) return given
  const advice = namespacePattern.length > 1 ? 'name one such namespace with --namespace' : 'leave out --namespace'
  throw new UsageError(`index ${id} is for ${quote(patternText(namespacePattern))}: ${advice}`)
}

/** @throws UsageError */
function filterOf({ id, fields }: ListedIndex, pairs: readonly string[], options: IndexQueryOptions): TextFilter {
  const names = fields.map(fieldName)
  const refuse = (fault: string): never => {
    throw new UsageError(`${fault}: the fields of index ${id} are ${formatText(names.join(', '))}`)
  }
  const spellings = fields.flatMap((field, at) => [names[at]!, pathText(field)].map(name => ({ name, at })))
  const values: string[] = []
  for (const pair of pairs) {
    const { name, at } =
      spellings.find(each => pair.startsWith(`${each.name}=`)) ??
      refuse(`${quote(pair)} is not FIELD=VALUE for a field`)
    if (at in values) throw new UsageError(`the field ${quote(name)} has two values: give only one`)
    values[at] = pair.slice(name.length + 1)
  }
  const needed = Math.max(values.length, fields.findLastIndex(({ path }) => path.includes(null)) + 1)
  const missing = names.slice(0, needed).find((_, at) => !(at in values))
  if (missing !== undefined) refuse(`the query needs a value for ${quote(missing)}`)
  const bounds = boundRelations.flatMap(relation => {
    const text = options[relation]
    return text === undefined ? [] : [{ relation, text }]
  })
  if (bounds.length > 0 && values.length === fields.length) refuse('a bound needs a further field without a value')
  return { values, bounds }
}

/** Reads all pages at the revision of the first one. Returns the number of records. */
async function printRecords(
  db: AdminStore,
  query: AdminQuery,
  limit: number,
  options: IndexQueryOptions
): Promise<number> {
  const output = outputOf(options)
  const reverse = options.reverse === true
  let position = {}
  for (let count = 0; ; ) {
    const page = await queryIndex(db, query, { ...position, reverse, limit: Math.min(pageRecords, limit - count) })
    const entries = page.entries.map(packed => decodeEntry(packed, db.internals.namespace) as Entry<Uint8Array>)
    if (output === 'json') for (const entry of entries) printJson(jsonOfEntry(entry))
    else if (output === 'value') for (const { value } of entries) printValue(value)
    else if (entries.length > 0) await printPage(query.index, entries)
    count += entries.length
    if (page.cursor === null || count === limit) return count
    position = { cursor: page.cursor, atRevision: page.revision }
    await outputDrained()
  }
}

async function printPage({ fields }: ListedIndex, entries: readonly Entry<Uint8Array>[]): Promise<void> {
  const { columns, rows, omitted } = recordTable(
    entries.map(({ value }) => value),
    fields
  )
  // The brackets tell the key apart from a field with that name.
  const head = ['(key)', ...columns.map(formatBytes)]
  const cells = entries.map(({ key, keyBytes }, at) => [formatKey(keyBytes ?? key), ...rows[at]!])
  const text = await tableText(head, cells, head.slice(2 + fields.length).toReversed())
  printLine(text)
  const shownColumns = text.split('\n', 1)[0]!.split('┬').length
  if (omitted > 0 || shownColumns < head.length) process.stderr.write('some fields do not fit: -o json shows all\n')
}

/** If the operator may have meant a string, an empty result is an error, and any other result gets a note. */
async function reportStringReading(db: AdminStore, query: AdminQuery, count: number): Promise<void> {
  const other = await findStringReading(db, query)
  if (other === null) return
  const { index, filter } = query
  const words = [
    ...other.values.flatMap((text, at) =>
      text === filter.values[at] ? [] : quotedForShell(`${fieldName(index.fields[at]!)}=${text}`)
    ),
    ...other.bounds.flatMap(({ relation, text }, at) =>
      relation === 'startsWith' || text === filter.bounds[at]!.text ? [] : `--${relation} ${quotedForShell(text)}`
    )
  ]
  const hint = formatText(`match as strings: for them, write ${words.join(' ')}`)
  if (count === 0) throw new CommandError(exitCode.notFound, `${noMatchText(query)}, but some ${hint}`)
  process.stderr.write(`other records ${hint}\n`)
}

function noMatchText({ index, filter }: AdminQuery): string {
  const text = formatText(filterText(index, filter))
  return text === ''
    ? `index ${index.id} has no record in this namespace`
    : `no record of index ${index.id} has ${text}`
}
