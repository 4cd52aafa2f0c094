// Encrypts each object of a continuous backup on its way to the store, and authenticates it with its name when it is
// read. The rest of the backup sees only plaintext.
//
// Listings are not authenticated, so a restore reads each object whose name it relies on. Nothing here detects an
// object that is removed, or replaced by an earlier version of itself: the backup can be put back to an earlier time.
import { StrettoError } from '../../base/errors/errors.ts'
import { UsageError } from '../../base/errors/usage-error.ts'
import { BackupCipher, type BackupKeys, decryptBackup, type FillRandom } from '../../storage/backup/encryption.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import { hintNames } from './object-names.ts'

/**
 * Wraps a store so that it writes with the first key and reads with all. Use it without keys too, so that an encrypted
 * object is not mistaken for a corrupt one. `get` rejects with a UsageError if it needs another key, and with CORRUPT
 * if the object was altered.
 */
export function withEncryption(store: ObjectStore, keys: BackupKeys, fillRandom: FillRandom): ObjectStore {
  const { url } = store
  const [key = null] = keys
  const encrypt = (name: string, bytes: Uint8Array): Uint8Array => {
    if (key === null) return bytes
    const cipher = new BackupCipher(key, name, fillRandom)
    return Buffer.concat([cipher.header, ...cipher.update(bytes), ...cipher.end()])
  }
  return {
    url,
    put: (name, bytes, isOnce) => store.put(name, encrypt(name, bytes), isOnce),
    create: (name, bytes) => store.create(name, encrypt(name, bytes)),
    async get(name) {
      const bytes = await store.get(name)
      try {
        return bytes && (await decryptObject(url, name, bytes, keys))
      } catch (error) {
        // No data depend on these objects, so an unreadable one counts as absent. An error would stop the node
        // permanently, because it reads such an object before it writes a new one.
        if (hintNames.includes(name) && (error instanceof UsageError || error instanceof StrettoError)) return null
        throw error
      }
    },
    list: (prefix, range) => store.list(prefix, range),
    directories: prefix => store.directories(prefix),
    remove: name => store.remove(name),
    keepsVersions: probe => store.keepsVersions(probe)
  }
}

export async function decryptObject(
  url: string,
  name: string,
  bytes: Uint8Array,
  keys: BackupKeys
): Promise<Uint8Array> {
  const source = { size: bytes.length, read: (from: number, to: number) => Promise.resolve(bytes.subarray(from, to)) }
  const plain = await decryptBackup(source, keys, name, `${name} in ${url}`)
  return plain.read(0, plain.size)
}
