// Lists the collections, and shows the records of the chosen one. Its indexes are folded away below them.
import { type ListedIndex, listIndexes } from '../../collection/admin/index-admin.ts'
import { collectionText, problemTexts } from '../../collection/admin/index-text.ts'
import { LoadNotice } from '../elements/components.tsx'
import { usePolling } from '../elements/polling.ts'
import type { ViewProps } from '../session/session.ts'
import { IndexTable } from './index-table.tsx'
import { RecordsCard } from './records-card.tsx'
import { addressOf, parseSelection } from './selection.ts'

export function CollectionsView({ session: { db, userKeys, access }, path }: ViewProps) {
  const { data, error } = usePolling(() => listIndexes(db), 2_000, [db])
  const names = [...new Set(data?.map(collectionText))].sort()
  const requested = parseSelection('collections', path)
  const chosen = requested.collection || (names[0] ?? '')
  const selection = { ...requested, collection: chosen }
  const { namespace } = selection
  const indexesOf = (name: string) => data!.filter(index => collectionText(index) === name)
  return (
    <>
      <p class="names">
        {names.map(name => (
          <span key={name}>
            <a href={addressOf({ collection: name })}>{name === chosen ? <strong>{name}</strong> : name}</a>
            {indexesOf(name).some(needsAttention) && <span class="warn"> (see its indexes)</span>}
          </span>
        ))}
      </p>
      {namespace !== '' && <h2>{namespace}</h2>}
      <LoadNotice data={data} error={error} />
      {data !== null && !names.includes(chosen) && (
        <section class="card">
          <h2>Collections</h2>
          <p>
            {chosen === '' ? 'There is no collection that you may see.' : 'These keys have no index that you may see.'}
          </p>
          <p class="quiet">
            A collection appears when an application first uses <code>createCollection</code> with an index. With users,
            you need the permission <code>read</code> for one of its namespaces, or <code>index</code> for all its keys.
            The <a href="#/keys">key browser</a> shows any prefix as a table.
          </p>
        </section>
      )}
      {names.includes(chosen) && (
        <RecordsCard key={chosen} db={userKeys} indexes={indexesOf(chosen)} selection={selection} />
      )}
      {names.includes(chosen) && (
        <details key={`indexes of ${chosen}`} class="card">
          <summary>Indexes of {chosen}</summary>
          <IndexTable
            db={db}
            indexes={indexesOf(chosen)}
            namespace={namespace}
            mayChange={access.isAdmin || access.may('index', { prefix: chosen.split('*', 1)[0]! })}
          />
        </details>
      )}
    </>
  )
}

function needsAttention(index: ListedIndex): boolean {
  return index.state !== 'ready' || problemTexts(index).length > 0
}
