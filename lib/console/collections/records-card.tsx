// The records of a collection as a table, sorted and filtered by one of its indexes.
import { encodeText, shownKey } from '../../client/encoding.ts'
import type { AdminQuery } from '../../collection/admin/admin-query.ts'
import { filterText } from '../../collection/admin/filter.ts'
import type { AdminStore, ListedIndex } from '../../collection/admin/index-admin.ts'
import { definitionText, fieldName } from '../../collection/admin/index-text.ts'
import { matchesExactly } from '../../collection/admin/patterns.ts'
import { Button, Fault, Table } from '../elements/components.tsx'
import { countText, visibleText } from '../elements/format.ts'
import { usePolling } from '../elements/polling.ts'
import { keyLabel, toPath } from '../keys/key-path.ts'
import { CsvDownload } from './csv-download.tsx'
import { FilterForm } from './filter-form.tsx'
import { NamespaceChoice } from './namespace-choice.tsx'
import { countRecords, type RecordPage, readPageByIndex, readPageByKey } from './record-page.ts'
import { addressOf, noFilter, type TableSelection } from './selection.ts'

interface RecordsCardProps {
  readonly db: AdminStore
  readonly indexes: readonly ListedIndex[]
  readonly selection: TableSelection
}

export function RecordsCard({ db, indexes, selection }: RecordsCardProps) {
  const { indexId, filter, reverse } = selection
  const declared = indexes.filter(({ state }) => state !== 'dropping')
  const chosen = declared.find(({ id }) => id === indexId)
  const index = chosen ?? indexes[0]!
  const pattern = index.namespacePattern
  const namespace = pattern.length === 1 ? pattern[0]! : encodeText(selection.namespace)
  if (!matchesExactly(pattern, namespace)) return <NamespaceChoice db={db} index={index} selection={selection} />
  const obstacle = indexId === 0 ? null : obstacleOf(chosen, selection)
  const queryAddress = addressOf({ ...selection, reverse: false, cursor: null })
  return (
    <section class="card">
      <div class="tools order">
        <span class="quiet">Sort and filter by</span>
        {[{ id: 0, text: 'key' }, ...declared.map(each => ({ id: each.id, text: definitionText(each) }))].map(
          ({ id, text }) => (
            <button
              key={id}
              type="button"
              class="plain"
              aria-pressed={id === indexId}
              onClick={() => show(selection, { indexId: id, filter: noFilter })}
            >
              {text}
            </button>
          )
        )}
        <label>
          <input type="checkbox" checked={reverse} onChange={() => show(selection, { reverse: !reverse })} /> reversed
        </label>
      </div>
      <div key={queryAddress}>
        {chosen && (
          <FilterForm fields={chosen.fields} filter={filter} apply={next => show(selection, { filter: next })} />
        )}
        {obstacle === null ? (
          <Records db={db} query={{ index, namespace, filter }} selection={selection} />
        ) : (
          <p class="quiet">{obstacle}</p>
        )}
      </div>
    </section>
  )
}

/** Every change begins at the first page, unless it names another one. */
function show(selection: TableSelection, change: Partial<TableSelection>): void {
  location.hash = addressOf({ ...selection, cursor: null, ...change })
}

/** Says why the index cannot answer; null if it can. */
function obstacleOf(index: ListedIndex | undefined, { indexId, filter }: TableSelection): string | null {
  if (index === undefined) return `Index ${indexId} has been dropped or rebuilt. Choose another order.`
  if (index.state === 'building') return 'This index is being built. Its records appear here when it is ready.'
  if (index.state === 'invalid') return 'This index is invalid, and answers no query until you rebuild it.'
  const open = index.fields.slice(filter.values.length)
  if (!open.some(({ path }) => path.includes(null))) return null
  return `Enter a value for ${fieldName(open[0]!)}, because this index has an entry for each element of an array.`
}

interface RecordsProps {
  readonly db: AdminStore
  readonly query: AdminQuery
  readonly selection: TableSelection
}

function Records({ db, query, selection }: RecordsProps) {
  const isByKey = selection.indexId === 0
  const read = isByKey ? readPageByKey : readPageByIndex
  const { data: page, error } = usePolling(() => read(db, query, selection), 5_000, [addressOf(selection)])
  // A count visits every entry, so the page does not wait for it, and it is repeated less often.
  const { data: counted } = usePolling(() => countRecords(db, query, selection), 60_000, [])
  if (error !== null) return <Fault text={error} />
  if (page === null) return <p class="quiet">Loading …</p>
  const { keys, cursor, omitted, stringReading } = page
  const count = selection.cursor === null && cursor === null ? keys.length : counted
  const condition = isByKey ? '' : filterText(query.index, query.filter)
  return (
    <>
      <div class="tools result">
        <p class="quiet" role="status">
          {count === null ? `${countText(keys.length, 'record')} on this page` : countText(count, 'record')}
          {condition !== '' && ` with ${condition}`}
          {omitted > 0 && `; open a record to see ${countText(omitted, 'further field')}`}
        </p>
        {keys.length > 0 && <CsvDownload db={db} query={query} selection={selection} />}
      </div>
      {stringReading !== null && (
        <p class="warn">
          Some records match as strings:{' '}
          <a href={addressOf({ ...selection, cursor: null, filter: stringReading })}>
            {filterText(query.index, stringReading)}
          </a>
        </p>
      )}
      {keys.length > 0 && <Rows page={page} namespace={query.namespace} />}
      <div class="actions">
        {selection.cursor !== null && <Button text="First page" click={() => show(selection, {})} />}
        {cursor !== null && <Button text="Next page" click={() => show(selection, { cursor })} />}
      </div>
    </>
  )
}

function Rows({
  page: { keys, columns, rows },
  namespace
}: {
  readonly page: RecordPage
  readonly namespace: Uint8Array
}) {
  return (
    <div class="wide records">
      <Table columns={['(key)', ...columns]}>
        {keys.map((key, row) => (
          <tr key={toPath(key)}>
            <td>
              <a href={`#/keys/at/${toPath(shownKey(key))}`}>
                {keyLabel(key.subarray(namespace.length)) || keyLabel(key)}
              </a>
            </td>
            {columns.map((name, column) => (
              <Cell key={name} text={rows[row]![column]!} />
            ))}
          </tr>
        ))}
      </Table>
    </div>
  )
}

/** Numbers and dates stay in one line. */
const unwrappedLengthMax = 24

function Cell({ text }: { readonly text: string }) {
  return <td>{text.length <= unwrappedLengthMax ? text : <span title={visibleText(text)}>{text}</span>}</td>
}
