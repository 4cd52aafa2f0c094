// Opens the store of a continuous backup for nodes and commands. The encryption layer is added even without a key, so
// that an encrypted object is reported as needing a key, and not as corrupt.
import { randomFillSync } from 'node:crypto'
import type { BackupKeys } from '../storage/backup/encryption.ts'
import { withEncryption } from './objects/encrypted-store.ts'
import type { ObjectStore } from './stores/object-store.ts'
import { openObjectStore } from './stores/open-store.ts'

/**
 * Sends no request. `signal` aborts all later requests of the store.
 * @throws UsageError
 */
export function openBackupStore(url: string, keys: BackupKeys, signal?: AbortSignal): ObjectStore {
  return withEncryption(openObjectStore(url, process.env, signal), keys, randomFillSync)
}
