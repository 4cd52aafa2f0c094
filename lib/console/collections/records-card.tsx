// The records of a collection as a table, sorted and filtered by one of its indexes.
import { encodeText } from '../../client/values/encoding.ts'
import type { AdminStore, ListedIndex } from '../../collection/admin/index-admin.ts'
import { definitionText, fieldName } from '../../collection/admin/index-text.ts'
import { matchesExactly } from '../../collection/admin/patterns.ts'
import { Button } from '../elements/components.tsx'
import { FilterForm } from './filter-form.tsx'
import { NamespaceChoice } from './namespace-choice.tsx'
import { RecordPages, ReverseCheckbox } from './record-pages.tsx'
import { recordsByIndex, recordsByKey } from './record-source.ts'
import { addressOf, changeSelection, noFilter, type TableSelection } from './selection.ts'

interface RecordsCardProps {
  readonly db: AdminStore
  readonly indexes: readonly ListedIndex[]
  readonly selection: TableSelection
}

export function RecordsCard({ db, indexes, selection }: RecordsCardProps) {
  const { indexId, filter } = selection
  const declared = indexes.filter(({ state }) => state !== 'dropping')
  const chosen = declared.find(({ id }) => id === indexId)
  const index = chosen ?? indexes[0]!
  const pattern = index.namespacePattern
  const namespace = pattern.length === 1 ? pattern[0]! : encodeText(selection.namespace)
  if (!matchesExactly(pattern, namespace)) return <NamespaceChoice db={db} index={index} selection={selection} />
  const obstacle = indexId === 0 ? null : obstacleOf(chosen, selection)
  const recordsOf = indexId === 0 ? recordsByKey : recordsByIndex
  const queryAddress = addressOf({ ...selection, reverse: false, cursor: null })
  const orders = [{ id: 0, text: 'key' }, ...declared.map(each => ({ id: each.id, text: definitionText(each) }))]
  const orderBy = (id: number): void => changeSelection(selection, { indexId: id, filter: noFilter })
  return (
    <section class="card">
      <div class="tools order">
        <span class="quiet">Sort and filter by</span>
        {orders.map(({ id, text }) => (
          <Button key={id} text={text} pressed={id === indexId} click={() => orderBy(id)} />
        ))}
        <ReverseCheckbox selection={selection} />
      </div>
      <div key={queryAddress}>
        {chosen && (
          <FilterForm
            fields={chosen.fields}
            filter={filter}
            apply={next => changeSelection(selection, { filter: next })}
          />
        )}
        {obstacle === null ? (
          <RecordPages source={recordsOf(db, { index, namespace, filter })} selection={selection} />
        ) : (
          <p class="quiet">{obstacle}</p>
        )}
      </div>
    </section>
  )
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
