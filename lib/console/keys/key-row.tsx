// One key in a list, with the beginning of its value.
import { useRef } from 'preact/hooks'
import { boundAfter, encodeKey } from '../../client/values/encoding.ts'
import { formatNumber, previewOf, visibleText } from '../elements/format.ts'
import { useRowPolling } from '../elements/polling.ts'
import type { ConsoleSession } from '../session/session.ts'
import { displayKey, keyLabel, type StoredKey, toPath } from './key-path.ts'

interface KeyRowProps {
  readonly session: ConsoleSession
  readonly name: StoredKey
  /** The open folder, which the row does not repeat. */
  readonly prefix?: string
}

/**
 * A node sends only whole values, and a list can have hundreds of 1 MiB each. So a row reads its value only when the
 * revision has changed, and keeps only the beginning.
 */
export function KeyRow({ session: { db }, name, prefix }: KeyRowProps) {
  const last = useRef<{ readonly value: string; readonly revision: number } | null>(null)
  const read = async (signal: AbortSignal) => {
    const terms = { consistency: 'session', signal } as const
    const to = boundAfter(encodeKey(name)) ?? undefined
    const [found] = await db.range({ from: name, to, keysOnly: true, ...terms }).toArray()
    if (found?.modRevision !== last.current?.revision) {
      const entry = await db.get(name, terms)
      last.current = entry && { value: visibleText(previewOf(entry.value)), revision: entry.modRevision }
    }
    return last.current === null ? 'does not exist' : `revision ${formatNumber(last.current.revision)}`
  }
  const { row, data: note, error } = useRowPolling(read, [])
  return (
    <li ref={row}>
      <a href={`#/keys/at/${toPath(name)}`} title={displayKey(name)}>
        {keyLabel(name, prefix)}
      </a>
      <code>{last.current?.value}</code>
      <span class="quiet">{error ?? note ?? '…'}</span>
    </li>
  )
}
