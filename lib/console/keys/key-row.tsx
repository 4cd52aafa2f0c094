// One key in a list, with the beginning of its value.
import { useEffect, useRef, useState } from 'preact/hooks'
import { formatNumber, previewOf, visibleText } from '../elements/format.ts'
import { usePolling } from '../elements/polling.ts'
import type { ConsoleSession } from '../session/session.ts'
import { displayKey, keyLabel, type StoredKey, toPath } from './key-path.ts'

interface KeyRowProps {
  readonly session: ConsoleSession
  readonly name: StoredKey
  /** The open folder, which the row does not repeat. */
  readonly prefix?: string
}

/**
 * A node sends only whole values, and a list can have hundreds of 1 MiB each. So a row reads its value only when it
 * scrolls into view, and keeps only the beginning.
 */
export function KeyRow({ session, name, prefix }: KeyRowProps) {
  const row = useRef<HTMLLIElement>(null)
  const [isSeen, setSeen] = useState(false)
  const read = async (signal: AbortSignal): Promise<{ readonly value?: string; readonly note: string } | null> => {
    if (!isSeen) return null
    const entry = await session.db.get(name, { consistency: 'session', signal })
    if (entry === null) return { note: 'does not exist' }
    return { value: visibleText(previewOf(entry.value)), note: `revision ${formatNumber(entry.modRevision)}` }
  }
  const { data: shown, error } = usePolling(read, null, [isSeen])
  useEffect(() => {
    const observer = new IntersectionObserver(changes => changes.some(each => each.isIntersecting) && setSeen(true))
    observer.observe(row.current!)
    return () => observer.disconnect()
  }, [])
  return (
    <li ref={row}>
      <a href={`#/keys/at/${toPath(name)}`} title={displayKey(name)}>
        {keyLabel(name, prefix)}
      </a>
      <code>{shown?.value}</code>
      <span class="quiet">{error ?? shown?.note ?? '…'}</span>
    </li>
  )
}
