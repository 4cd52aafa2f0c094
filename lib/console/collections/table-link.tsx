// Leads from a folder of keys to the table of its records. The table of a collection can also sort and filter.
import { encodeText } from '../../client/values/encoding.ts'
import { type AdminStore, listIndexes } from '../../collection/admin/index-admin.ts'
import { collectionText } from '../../collection/admin/index-text.ts'
import { matchesExactly } from '../../collection/admin/patterns.ts'
import { usePolling } from '../elements/polling.ts'
import { addressOf } from './selection.ts'

export function TableLink({ db, prefix }: { readonly db: AdminStore; readonly prefix: string }) {
  const { data, error } = usePolling(() => listIndexes(db), 60_000, [db])
  if (data === null && error === null) return null
  const index = data?.find(each => matchesExactly(each.namespacePattern, encodeText(prefix)))
  const address =
    index === undefined
      ? addressOf({ view: 'keys/table', collection: prefix })
      : addressOf({ collection: collectionText(index), namespace: index.namespacePattern.length === 1 ? '' : prefix })
  return (
    <a class="button" href={address}>
      Show as a table
    </a>
  )
}
