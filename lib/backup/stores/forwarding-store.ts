// A store that passes each of its calls through one function, which may time it, watch it or choose where it goes.
import type { ObjectStore } from './object-store.ts'

export type ForwardCall = <T>(call: (store: ObjectStore) => Promise<T>) => Promise<T>

export function forwardingStore(url: string, forward: ForwardCall): ObjectStore {
  return {
    url,
    put: (name, bytes, isOnce) => forward(store => store.put(name, bytes, isOnce)),
    create: (name, bytes) => forward(store => store.create(name, bytes)),
    get: name => forward(store => store.get(name)),
    list: (prefix, range) => forward(store => store.list(prefix, range)),
    directories: prefix => forward(store => store.directories(prefix)),
    remove: name => forward(store => store.remove(name)),
    keepsVersions: probe => forward(store => store.keepsVersions(probe))
  }
}
