// The namespace whose locks or queues a view shows.
import { useEffect, useState } from 'preact/hooks'
import type { NamespaceRow } from '../../server/http/queues/queue-row.ts'
import { displayKey, fromPath, type StoredKey, splitPath } from './key-path.ts'

/** The namespace that the user has typed, or else that of the address (`NAMESPACE/…`), or else the first offered. */
export function useNamespace(path: string, offered: readonly string[]): readonly [string, (typed: string) => void] {
  const [typed, setTyped] = useState<string | null>(null)
  useEffect(() => () => setTyped(null), [path])
  return [typed ?? (path === '' ? (offered[0] ?? '') : displayKey(fromPath(splitPath(path)[0]))), setTyped]
}

export function namespaceOf({ namespace = '', namespaceBase64 }: NamespaceRow): StoredKey {
  return namespaceBase64 === undefined ? namespace : Uint8Array.from(atob(namespaceBase64), each => each.charCodeAt(0))
}
