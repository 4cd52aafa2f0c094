// The stored items of unstorage, which are text or bytes.
//
// Bytes are stored as `base64:...`, the form in which unstorage passes them to drivers without raw values. Bytes
// that would not fit then are stored as they are. Where the value alone does not show its kind, a second key does,
// which is written at the same revision. A second key of another revision is left over from an earlier item, and does
// not count.

import { isUtf8 } from 'node:buffer'
import { isAnyArrayBuffer } from 'node:util/types'
import { ownCopy } from '../../base/bytes.ts'
import { refuseInput } from '../../base/errors/errors.ts'
import { type Entry, op, type Store } from '../../client/client.ts'
import { checkValueLength, decodeText, encodeText } from '../../client/values/encoding.ts'

type Kind = 'text' | 'base64' | 'bytes'

const base64Prefix = 'base64:'
/** The most bytes whose base64 form fits into a value of 1 MiB. */
const base64BytesMax = 786_426
/** Keys of unstorage never contain two colons in a row, and unstorage does not list keys that end with `$`. */
const kindSuffix = '::kind$'

/** Whether a key holds the kind of an item, and is no item itself. */
export function isKindKey(key: string): boolean {
  return key.endsWith(kindSuffix)
}

/** Reads and writes items, and preserves whether each one is a string or bytes. */
export class UnstorageItems {
  readonly #store: Store<Uint8Array>

  constructor(store: Store<Uint8Array>) {
    this.#store = store
  }

  /** @param assumed - The kind of a value that begins with `base64:` if no kind is stored. */
  async get(key: string, assumed: 'text' | 'base64'): Promise<string | Buffer | null> {
    const keys = [key, key + kindSuffix]
    // Single reads, because the node in the same process can answer those. A write may fall between them, though.
    let [item = null, stored = null] = await Promise.all(keys.map(each => this.#store.get(each)))
    if (item !== null && needsKind(item.value) && kindOf(item, stored) === null) {
      ;[item = null, stored = null] = await this.#store.getMany(keys)
    }
    if (item === null) return null
    const kind = kindOf(item, stored) ?? apparentKindOf(item.value, assumed)
    if (kind === 'bytes') return ownCopy(Buffer.from(item.value.buffer, item.value.byteOffset, item.value.length))
    const text = decodeText(item.value)
    return kind === 'text' ? text : ownCopy(Buffer.from(text.slice(base64Prefix.length), 'base64'))
  }

  /** Rejects with BAD_REQUEST for a value that is neither text nor bytes. */
  async put(key: string, value: unknown, lease: { readonly ttl?: number }): Promise<void> {
    const [kind, bytes] = encodeItem(value)
    const kindKey = key + kindSuffix
    await this.#store
      .txn()
      .then(op.put(key, bytes, lease), needsKind(bytes) ? op.put(kindKey, encodeText(kind), lease) : op.delete(kindKey))
      .commit()
  }

  async delete(key: string): Promise<void> {
    await this.#store
      .txn()
      .then(op.delete(key), op.delete(key + kindSuffix))
      .commit()
  }
}

function encodeItem(value: unknown): [Kind, Uint8Array] {
  if (typeof value === 'string' || Array.isArray(value)) checkValueLength(value.length)
  if (typeof value === 'string') return ['text', encodeText(value)]
  const bytes = bytesOf(value)
  return bytes.length > base64BytesMax
    ? ['bytes', bytes]
    : ['base64', encodeText(base64Prefix + bytes.toString('base64'))]
}

function bytesOf(value: unknown): Buffer {
  if (ArrayBuffer.isView(value)) return Buffer.from(value.buffer, value.byteOffset, value.byteLength)
  if (isAnyArrayBuffer(value)) return Buffer.from(value)
  // Programs may pass bytes as a list of numbers.
  if (Array.isArray(value) && value.every(byte => typeof byte === 'number' && byte === (byte & 0xff)))
    return Buffer.from(value)
  refuseInput('setItemRaw takes a string or bytes; store other values with setItem')
}

function needsKind(value: Uint8Array): boolean {
  return value.length > base64BytesMax || hasBase64Prefix(value)
}

function hasBase64Prefix(value: Uint8Array): boolean {
  return decodeText(value.subarray(0, base64Prefix.length)) === base64Prefix
}

function kindOf(item: Entry<Uint8Array>, stored: Entry<Uint8Array> | null): Kind | null {
  return stored?.modRevision === item.modRevision ? (decodeText(stored.value) as Kind) : null
}

function apparentKindOf(value: Uint8Array, assumed: Kind): Kind {
  if (!isUtf8(value)) return 'bytes'
  return hasBase64Prefix(value) ? assumed : 'text'
}
