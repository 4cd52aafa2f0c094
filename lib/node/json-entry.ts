// Converts entries to JSON: bytes become text if they are UTF-8, otherwise base64.

/** An entry of the store as the client gives it with values as bytes. */
export interface PlainEntry {
  readonly key: string | Uint8Array
  /** Present if the key is not valid UTF-8. */
  readonly keyBytes?: Uint8Array
  /** Null if only keys were requested. */
  readonly value: Uint8Array | null
  readonly createRevision: number
  readonly modRevision: number
  readonly version: number
  readonly leaseId: number
  /** The exact id, if it is above 2^53. */
  readonly leaseIdText?: string
}

/** Distinguishes an entry from anything else that an error may carry. */
export function isEntry(value: unknown): value is PlainEntry {
  return typeof value === 'object' && value !== null && 'modRevision' in value && 'key' in value
}

/** `key` or `keyBase64`, `value` or `valueBase64` (neither if only keys were requested), and the numbers. */
export function jsonOfEntry(entry: PlainEntry): Record<string, string | number> {
  const { createRevision, modRevision, version, leaseId, leaseIdText } = entry
  const value = entry.value === null ? {} : jsonOfBytes('value', entry.value)
  const key = jsonOfBytes('key', entry.keyBytes ?? entry.key)
  const exact = leaseIdText === undefined ? {} : { leaseIdText }
  return { ...key, ...value, createRevision, modRevision, version, leaseId, ...exact }
}

/** `{ name: text }` if the bytes are UTF-8, otherwise `{ nameBase64 }`. */
export function jsonOfBytes(name: string, content: string | Uint8Array): Record<string, string> {
  if (typeof content === 'string') return { [name]: content }
  const text = textOfBytes(content)
  return text === null ? { [`${name}Base64`]: Buffer.from(content).toString('base64') } : { [name]: text }
}

const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

/** Null if the bytes are not valid UTF-8. */
export function textOfBytes(bytes: Uint8Array): string | null {
  try {
    return decoder.decode(bytes)
  } catch {
    return null
  }
}
