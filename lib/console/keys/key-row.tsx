// One key in a list, with the beginning of its value.
import { useEffect, useRef, useState } from 'preact/hooks'
import { errorText } from '../../base/errors/usage-error.ts'
import { formatNumber, previewOf, visibleText } from '../elements/format.ts'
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
  const [shown, setShown] = useState({ value: '', note: '…' })
  useEffect(() => {
    const control = new AbortController()
    const read = async (): Promise<void> => {
      const entry = await session.db.get(name, { consistency: 'session', signal: control.signal })
      if (entry === null) setShown({ value: '', note: 'deleted' })
      else setShown({ value: visibleText(previewOf(entry.value)), note: `revision ${formatNumber(entry.modRevision)}` })
    }
    const observer = new IntersectionObserver(changes => {
      if (!changes.some(change => change.isIntersecting)) return
      observer.disconnect()
      read().catch((error: unknown) => {
        if (!control.signal.aborted) setShown({ value: '', note: errorText(error) })
      })
    })
    observer.observe(row.current!)
    return () => {
      observer.disconnect()
      control.abort()
    }
  }, [])
  return (
    <li ref={row}>
      <a href={`#/keys/at/${toPath(name)}`} title={displayKey(name)}>
        {keyLabel(name, prefix)}
      </a>
      <code>{shown.value}</code>
      <span class="quiet">{shown.note}</span>
    </li>
  )
}
