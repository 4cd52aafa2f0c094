// Lets the operator choose one of the namespaces that share the indexes of a pattern.

import { listFolder } from '../../client/read/key-tree.ts'
import type { AdminStore, ListedIndex } from '../../collection/admin/index-admin.ts'
import { patternText } from '../../collection/admin/patterns.ts'
import { submitting } from '../elements/action.tsx'
import { Fault } from '../elements/components.tsx'
import { usePolling } from '../elements/polling.ts'
import { addressOf, changeSelection, type TableSelection } from './selection.ts'

const suggestionsMax = 30

interface NamespaceChoiceProps {
  readonly db: AdminStore
  readonly index: ListedIndex
  readonly selection: TableSelection
}

export function NamespaceChoice({ db, index, selection }: NamespaceChoiceProps) {
  const parts = index.namespacePattern.map(part => patternText([part]))
  // A single customer may not list the namespaces.
  const { data, error } = usePolling(
    async () => (index.hasFigures ? suggest(db, parts[0]!, parts.slice(1)) : []),
    60_000,
    [db]
  )
  const open = submitting<'namespace'>(({ namespace }) => changeSelection(selection, { namespace }))
  return (
    <section class="card">
      <h2>Choose a namespace</h2>
      <form class="tools" autocomplete="off" onSubmit={open}>
        <input type="search" name="namespace" aria-label="Namespace" placeholder={parts.join('NAME')} required />
        <button>Open</button>
      </form>
      <Fault text={selection.namespace === '' ? error : `${selection.namespace} does not match ${parts.join('*')}`} />
      <p class="names">
        {data?.slice(0, suggestionsMax).map(namespace => (
          <a key={namespace} href={addressOf({ ...selection, namespace })}>
            {namespace}
          </a>
        ))}
        {data?.[0] !== undefined && <span class="quiet">and perhaps more</span>}
      </p>
    </section>
  )
}

/** Replaces each star with the first folders that exist in its place. */
async function suggest(db: AdminStore, prefix: string, [part, ...rest]: readonly string[]): Promise<string[]> {
  if (part === undefined) return [prefix]
  const found: string[] = []
  for (const item of (await listFolder(db, prefix, { itemsMax: suggestionsMax })).items) {
    if (item.kind === 'folder' && found.length < suggestionsMax)
      found.push(...(await suggest(db, item.prefix + part.slice(1), rest)))
  }
  return found
}
