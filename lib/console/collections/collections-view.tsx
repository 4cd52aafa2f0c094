// Lists the collections with their indexes, and shows the records of the chosen one.
import { useState } from 'preact/hooks'
import { listIndexes } from '../../collection/admin/index-admin.ts'
import { collectionText } from '../../collection/admin/index-text.ts'
import { Fault } from '../elements/components.tsx'
import { usePolling } from '../elements/polling.ts'
import type { ViewProps } from '../session/session.ts'
import { IndexTable } from './index-table.tsx'
import { RecordsCard } from './records-card.tsx'
import { addressOf, parseSelection } from './selection.ts'

export function CollectionsView({ session: { db }, path }: ViewProps) {
  const [changes, setChanges] = useState(0)
  const { data, error } = usePolling(() => listIndexes(db), 2_000, [db, changes])
  const selection = parseSelection(path)
  const { collection: chosen, namespace } = selection
  const names = [...new Set(data?.map(collectionText))].filter(name => chosen === '' || name === chosen).sort()
  const indexesOf = (name: string) => data!.filter(index => collectionText(index) === name)
  return (
    <>
      {chosen !== '' && (
        <p class="crumbs">
          <a href="#/collections">all collections</a>
          {namespace !== '' && <a href={addressOf({ collection: chosen })}>{chosen}</a>}
          <strong>{namespace || chosen}</strong>
        </p>
      )}
      <Fault text={error} variant="card" />
      {data === null && error === null && <p class="quiet">Loading …</p>}
      {data !== null && names.length === 0 && (
        <section class="card">
          <h2>Collections</h2>
          <p>
            {chosen === '' ? 'There is no collection that you may see.' : 'These keys have no index that you may see.'}
          </p>
          <p class="quiet">
            A collection appears when an application first uses <code>createCollection</code> with an index. With users,
            you need the permission <code>read</code> for one of its namespaces, or <code>index</code> for all its keys.
          </p>
        </section>
      )}
      {names.includes(chosen) && <RecordsCard key={chosen} db={db} indexes={indexesOf(chosen)} selection={selection} />}
      {names.map(name => (
        <section key={name} class="card">
          <h2>{chosen === '' ? <a href={addressOf({ collection: name })}>{name}</a> : `Indexes of ${name}`}</h2>
          <IndexTable
            db={db}
            indexes={indexesOf(name)}
            namespace={namespace}
            changed={() => setChanges(count => count + 1)}
          />
        </section>
      ))}
    </>
  )
}
