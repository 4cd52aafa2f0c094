// Keys in the address of the page: as text, or in hexadecimal digits if they are not valid UTF-8.
import type { Entry } from '../../client/client.ts'
import { textOrNull } from '../elements/format.ts'
import { tupleKeyText } from './tuple-key-text.ts'

export type StoredKey = string | Uint8Array

const binaryMark = '~'

/** The key of an entry, with its exact bytes. */
export function storedKeyOf({ key, keyBytes }: Pick<Entry<unknown>, 'key' | 'keyBytes'>): StoredKey {
  return keyBytes ?? key
}

/** Splits `at/KEY` and `in/PREFIX`. The slashes of a key are plain in an address that somebody has typed. */
export function splitPath(path: string): readonly [kind: string, key: string] {
  const kind = path.split('/', 1)[0]!
  return [kind, path.slice(kind.length + 1)]
}

export function toPath(key: StoredKey): string {
  if (typeof key === 'string') return encodeURIComponent(key).replace(/^~/, '%7E')
  return binaryMark + Array.from(key, byte => byte.toString(16).padStart(2, '0')).join('')
}

/** An address that somebody has typed may have a `%` that encodes nothing: it is the key itself. */
export function fromPath(path: string): StoredKey {
  if (path.startsWith(binaryMark)) {
    return Uint8Array.from(path.slice(1).match(/../g) ?? [], digits => Number.parseInt(digits, 16))
  }
  try {
    return decodeURIComponent(path)
  } catch {
    return path
  }
}

export function displayKey(key: StoredKey): string {
  return typeof key === 'string' ? key : (textOrNull(key) ?? toPath(key).slice(1))
}

/** The name of a key in a list: without the prefix of the open folder, and as its parts if it is a tuple. */
export function keyLabel(key: StoredKey, prefix = ''): string {
  const text = displayKey(key)
  const name = text.slice(prefix.length) || text
  return tupleKeyText(name) ?? name
}
