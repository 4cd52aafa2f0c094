// What the watch of one key says about its entry.
import type { Batch, Entry } from '../../client/client.ts'

/** Yields the entry after each batch; null while the key does not exist. `watch` starts with the current entry. */
export async function* followedEntry<V>(watch: AsyncIterable<Batch<V>>): AsyncGenerator<Entry<V> | null, void> {
  let entry: Entry<V> | null = null
  for await (const { changes, reset } of watch) {
    for (const change of changes) entry = change.type === 'put' ? change.entry : null
    // The current entry follows, if there is one.
    if (reset === true) entry = null
    else yield entry
  }
}
