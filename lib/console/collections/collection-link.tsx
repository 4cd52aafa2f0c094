// Leads from a folder of keys to the table of its records, if it is a collection.
import { encodeText } from '../../client/encoding.ts'
import { type AdminStore, listIndexes } from '../../collection/admin/index-admin.ts'
import { collectionText } from '../../collection/admin/index-text.ts'
import { matchesExactly } from '../../collection/admin/patterns.ts'
import { usePolling } from '../elements/polling.ts'
import { addressOf } from './selection.ts'

export function CollectionLink({ db, prefix }: { readonly db: AdminStore; readonly prefix: string }) {
  const { data } = usePolling(() => listIndexes(db), 60_000, [db])
  const index = data?.find(each => matchesExactly(each.namespacePattern, encodeText(prefix)))
  if (index === undefined) return null
  const namespace = index.namespacePattern.length === 1 ? '' : prefix
  return (
    <a class="button" href={addressOf({ collection: collectionText(index), namespace })}>
      Show as a table
    </a>
  )
}
