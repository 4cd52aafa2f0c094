// The edit that has not been saved. It lives outside the editor, so that its user finds it again after a new login.
import { useState } from 'preact/hooks'
import { displayKey, type StoredKey, toPath } from './key-path.ts'

/** The edited text, and the entry or row that it is based on. */
type Draft<Base = unknown> = { readonly text: string; readonly base: Base }

let unsaved: { readonly key: StoredKey; readonly draft: Draft } | null = null

export function useDraft<Base>(key: StoredKey): readonly [Draft<Base> | null, (draft: Draft<Base> | null) => void] {
  const isOwn = (): boolean => unsaved !== null && toPath(unsaved.key) === toPath(key)
  const [draft, setDraft] = useState(isOwn() ? (unsaved!.draft as Draft<Base>) : null)
  const change = (next: Draft<Base> | null): void => {
    if (next !== null || isOwn()) unsaved = next && { key, draft: next }
    setDraft(next)
  }
  return [draft, change]
}

export function dropDraft(): void {
  unsaved = null
}

/** Asks before an unsaved edit is lost, and returns false if the user keeps it. */
export function mayLeave(): boolean {
  if (unsaved !== null && confirm(`Discard your unsaved edit of ${displayKey(unsaved.key)}?`)) unsaved = null
  return unsaved === null
}

addEventListener('beforeunload', event => {
  if (unsaved !== null) event.preventDefault()
})
