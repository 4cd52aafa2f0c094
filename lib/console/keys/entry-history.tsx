// The earlier values of an entry, compared with the current one, and restored on request.

import { useEffect, useRef, useState } from 'preact/hooks'
import type { Change, Entry } from '../../client/client.ts'
import { Button, LoadNotice } from '../elements/components.tsx'
import { formatNumber, previewOf, textOrNull } from '../elements/format.ts'
import { usePolling } from '../elements/polling.ts'
import type { ConsoleSession } from '../session/session.ts'
import { prettyText } from './edited-text.ts'
import type { StoredKey } from './key-path.ts'
import { compareLines } from './line-comparison.ts'

const changesMax = 100

interface EntryHistoryProps {
  readonly session: ConsoleSession
  readonly name: StoredKey
  readonly present: Entry<Uint8Array> | null
  readonly restore: (version: Entry<Uint8Array>) => void
}

export function EntryHistory({ session, name, present, restore }: EntryHistoryProps) {
  const [isOpen, setOpen] = useState(false)
  const [selected, setSelected] = useState<number | null>(null)
  const toggle = (revision: number): void => setSelected(selected === revision ? null : revision)
  // The next poll reloads the list after a write. A load that restarted at each write would never end for a busy key.
  const loaded = useRef<Promise<readonly Change<Uint8Array>[]> | null>(null)
  useEffect(() => void (loaded.current = null), [present, isOpen])
  const read = async (signal: AbortSignal): Promise<readonly Change<Uint8Array>[]> => {
    signal.addEventListener('abort', () => (loaded.current = null))
    const latest: Change<Uint8Array>[] = []
    for await (const change of session.db.history(name, { signal })) {
      latest.unshift(change)
      if (latest.length > changesMax) latest.pop()
    }
    return latest
  }
  const forget = (error: unknown): never => {
    loaded.current = null
    throw error
  }
  const load = async (signal: AbortSignal) => (isOpen ? await (loaded.current ??= read(signal).catch(forget)) : null)
  const { data: changes, error } = usePolling(load, 1_000, [isOpen])
  return (
    <details class="card" onToggle={event => setOpen(event.currentTarget.open)}>
      <summary>History</summary>
      <LoadNotice data={changes} error={error} />
      {changes?.length === 0 && <p class="quiet">The history that the cluster keeps has no change of this key.</p>}
      <ul class="changes">
        {changes?.map(({ type, entry }) => (
          <li key={entry.modRevision}>
            <span class="quiet">{formatNumber(entry.modRevision)}</span>
            <code>{type === 'put' ? previewOf(entry.value) : 'deleted'}</code>
            {type === 'put' && entry.modRevision !== present?.modRevision && (
              <Button
                text="Compare"
                expanded={selected === entry.modRevision}
                click={() => toggle(entry.modRevision)}
              />
            )}
            {type === 'put' && selected === entry.modRevision && (
              <div class="comparison">
                <Difference from={entry.value} to={present?.value ?? new Uint8Array(0)} />
                {session.access.may('write', { key: name }) && (
                  <Button main text="Restore this version" click={() => restore(entry)} />
                )}
              </div>
            )}
          </li>
        ))}
      </ul>
      {changes?.length === changesMax && <p class="quiet">Only the last {changesMax} changes are shown.</p>}
    </details>
  )
}

/** What has changed from this version to the current one. */
function Difference({ from, to }: { readonly from: Uint8Array; readonly to: Uint8Array }) {
  const [before, now] = [textOrNull(from), textOrNull(to)]
  if (before === null || now === null) return <p class="quiet">Binary values are not compared.</p>
  const parts = compareLines(prettyText(before), prettyText(now))
  if (parts === null) return <p class="quiet">Too many lines differ to compare them here.</p>
  return (
    <pre>
      {parts.map(({ kind, text }, at) => (
        <span key={at} class={kind}>
          {text}
        </span>
      ))}
    </pre>
  )
}
