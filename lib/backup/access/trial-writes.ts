// Tries each kind of write that the owner of a backup needs, on an object that holds no data.
//
// A bucket can permit them separately. For example, it may accept new objects and refuse to replace one. The owner
// could then claim the backup, but never write a heartbeat.
import { errorText } from '../../base/errors/usage-error.ts'
import type { ObjectStore } from '../stores/object-store.ts'

const replaceAdvice = 'the credentials must permit that, and no bucket lock or retention policy may forbid it'

/**
 * Creates the object by a conditional write, reads it, replaces it and removes it. Rejects if one of the first three
 * steps fails.
 * @returns why the removal has failed, or null. The backup works without removals, but its old objects then stay.
 */
export async function tryWrites(store: ObjectStore, name: string): Promise<string | null> {
  // An object that an earlier attempt has left behind serves as well as a new one.
  await store.create(name, Uint8Array.of(0))
  await store.get(name)
  await store.put(name, Uint8Array.of(1)).catch((cause: unknown) => {
    throw new Error(`an object could not be replaced (${errorText(cause)}): ${replaceAdvice}`, { cause })
  })
  return store.remove(name).then(() => null, errorText)
}
