// The address of the page. It names keys and filters, and a page cannot erase the history of its tab. So each entry of
// that history is marked with its user, and leads to the start page for anybody else.
import { useLayoutEffect, useState } from 'preact/hooks'
import { mayLeave } from '../keys/unsaved-edit.ts'

/** Null while nobody is logged in. */
let currentUser: string | null = null
/** Where the last user was when a reload or a refusal ended the login. */
let interrupted: { readonly user: string; readonly hash: string } | null = null

/** An entry without a mark is new, or a link that waits for a login. */
function claimEntry(): void {
  const isForeign = history.state !== null && history.state !== currentUser
  history.replaceState(currentUser, '', isForeign ? location.pathname : location.href)
}

addEventListener('popstate', claimEntry)

export function showAddressOf(user: string): void {
  if (interrupted?.user === user && location.hash === '') history.replaceState(user, '', interrupted.hash)
  interrupted = null
  currentUser = user
  claimEntry()
}

export function hideAddress(cause: 'logout' | 'interruption'): void {
  if (cause === 'interruption' && history.state !== null) interrupted ??= { user: history.state, hash: location.hash }
  currentUser = null
  claimEntry()
}

export function useHash(): string {
  const [hash, setHash] = useState(location.hash)
  useLayoutEffect(() => {
    const changed = ({ oldURL }: HashChangeEvent): void =>
      mayLeave() ? setHash(location.hash) : history.pushState(currentUser, '', oldURL)
    addEventListener('hashchange', changed)
    return () => removeEventListener('hashchange', changed)
  }, [])
  return hash
}
