// Browses the keys by prefix, searches them, and shows changes as they happen.

import { useState } from 'preact/hooks'
import { listFolder } from '../../client/read/key-tree.ts'
import { parseSelection } from '../collections/selection.ts'
import { TableLink } from '../collections/table-link.tsx'
import { submitting } from '../elements/action.tsx'
import { Button, Fault, LoadNotice, Refusal } from '../elements/components.tsx'
import { countText, formatNumber } from '../elements/format.ts'
import { usePolling } from '../elements/polling.ts'
import type { ConsoleSession, ViewProps } from '../session/session.ts'
import { Breadcrumbs } from './breadcrumbs.tsx'
import { EntryView } from './entry-view.tsx'
import { displayKey, fromPath, keyLabel, type StoredKey, splitPath, storedKeyOf, toPath } from './key-path.ts'
import { KeyRow } from './key-row.tsx'
import { LiveChanges } from './live-changes.tsx'
import { PrefixTable } from './prefix-table.tsx'
import { ReadableKeys } from './readable-keys.tsx'

const itemsMax = 200
const foundMax = 100
/** Keys between two updates of the progress of a search. */
const progressKeys = 5_000

/** `path` is `in/PREFIX` for a directory, `table/PREFIX` for its table, and `at/KEY` for an entry. */
export function KeysView({ session, path }: ViewProps) {
  const [kind, rest] = splitPath(path)
  const { access } = session
  if (kind === 'at') {
    const key = fromPath(rest)
    if (!access.may('read', { key })) return <Refusal permission="read" keys={displayKey(key)} />
    return <EntryView key={rest} session={session} name={key} />
  }
  const prefix = kind === 'table' ? parseSelection('keys/table', rest).collection : displayKey(fromPath(rest))
  if (!access.may('read', { prefix })) return <ReadableKeys key={rest} session={session} prefix={prefix} />
  if (kind === 'table') return <PrefixTable session={session} path={rest} />
  return <Folder key={rest} session={session} prefix={prefix} />
}

interface FolderProps {
  readonly session: ConsoleSession
  readonly prefix: string
}

function Folder({ session, prefix }: FolderProps) {
  const [search, setSearch] = useState('')
  const [limit, setLimit] = useState(itemsMax)
  const load = () => listFolder(session.userKeys, prefix, { from: prefix, itemsMax: limit, consistency: 'session' })
  // A longer list takes more requests, so it is read less often.
  const { data: page, error } = usePolling(load, (3_000 * limit) / itemsMax, [limit])
  const create = submitting<'name'>(({ name }) => (location.hash = `#/keys/at/${toPath(prefix + name)}`))
  return (
    <>
      <Breadcrumbs prefix={prefix} />
      <div class="tools">
        <input
          type="search"
          placeholder={`Search in ${prefix === '' ? 'all keys' : prefix}`}
          aria-label="Search keys"
          onInput={event => setSearch(event.currentTarget.value)}
        />
        {session.access.mayWriteSome(prefix) && (
          <form autocomplete="off" onSubmit={create}>
            <input name="name" placeholder="new key" aria-label="New key" required />
            <button class="plain">Open</button>
          </form>
        )}
        <TableLink db={session.db} prefix={prefix} />
      </div>
      <LoadNotice data={page} error={error} />
      {search !== '' && <SearchResults key={search} session={session} prefix={prefix} text={search} />}
      {search === '' && page !== null && (
        <section class="card">
          <ul class="keys">
            {page.items.length === 0 && <li class="quiet">no keys</li>}
            {page.items.map(item =>
              item.kind === 'folder' ? (
                <li key={item.prefix} class="folder">
                  <a href={`#/keys/in/${toPath(item.prefix)}`}>{item.prefix.slice(prefix.length)}</a>
                  {item.keys !== null && <span class="quiet">{countText(item.keys, 'key')}</span>}
                </li>
              ) : (
                <KeyRow key={toPath(item.key)} session={session} name={item.key} prefix={prefix} />
              )
            )}
          </ul>
          {page.next !== null && (
            <Button text="More" disabled={page.items.length < limit} click={() => setLimit(limit + itemsMax)} />
          )}
        </section>
      )}
      <LiveChanges session={session} prefix={prefix} />
    </>
  )
}

interface SearchState {
  readonly found: readonly StoredKey[]
  readonly seen: number
  /** When the search has ended, since it is not repeated. */
  readonly doneAt: string | null
}

function SearchResults({ session, prefix, text }: FolderProps & { readonly text: string }) {
  const run = async (signal: AbortSignal, showState: (state: SearchState) => void): Promise<void> => {
    // A pause, so that typing does not start a search for each letter.
    await new Promise(resolve => setTimeout(resolve, 200))
    const terms = { keysOnly: true, consistency: 'stale', signal } as const
    const found = new Map<string, StoredKey>()
    const add = (key: StoredKey): unknown => found.set(toPath(key), key)
    const matches = (name: string): boolean => name.toLowerCase().includes(text.toLowerCase())
    let seen = 0
    const show = (doneAt: string | null): void => showState({ found: [...found.values()], seen, doneAt })
    // The cluster finds the keys that begin with the text without reading the others.
    for await (const entry of session.userKeys.range({ ...terms, prefix: prefix + text, limit: foundMax }))
      add(storedKeyOf(entry))
    if (found.size < foundMax) {
      show(null)
      for await (const entry of session.userKeys.range({ ...terms, prefix })) {
        seen++
        if (matches(entry.key) || matches(keyLabel(entry.key))) add(storedKeyOf(entry))
        if (found.size === foundMax) break
        if (seen % progressKeys === 0) show(null)
      }
    }
    show(new Date().toLocaleTimeString())
  }
  const { data, error: fault } = usePolling(run, null, [])
  const { found, seen, doneAt } = data ?? { found: [], seen: 0, doneAt: null }
  return (
    <section class="card">
      <Fault text={fault} />
      <p class="quiet" role="status">
        {doneAt !== null ? `At ${doneAt}: ` : fault === null ? 'Searching … ' : 'The search is incomplete: '}
        {found.length === foundMax
          ? `${foundMax} matches, perhaps more`
          : `${found.length} ${found.length === 1 ? 'match' : 'matches'} in ${formatNumber(seen)} keys`}
      </p>
      <ul class="keys">
        {found.map(key => (
          <KeyRow key={toPath(key)} session={session} name={key} />
        ))}
      </ul>
    </section>
  )
}
