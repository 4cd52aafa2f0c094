// `history`: the earlier changes of a key, as far as the nodes keep them.
import { rejectUnknownOptions } from '../../base/arguments.ts'
import type { Env } from '../../base/env.ts'
import { type CallOptions, type GetOptions, knownOptions } from '../options.ts'
import type { Entry, Reading } from '../results.ts'
import type { Key } from '../values/encoding.ts'
import { findOldestRevision, throwUnlessCompacted } from '../watch/oldest-revision.ts'
import type { Watch } from '../watch/watch.ts'
import type { Change, WatchOptions } from '../watch/watch-options.ts'
import { whileAvailable } from '../watch/while-available.ts'

/** The part of the store that `history` uses. */
interface ReadableStore<V> {
  get(key: Key, options: GetOptions): Promise<Entry<V> | null>
  read(key: Key, options: GetOptions): Promise<Reading<V>>
  watch(options: WatchOptions): Watch<V>
}

/** After this time without a change, a node reports the revision that it has reached. */
const progressMs = 100

export async function* history<V>(
  env: Env,
  store: ReadableStore<V>,
  key: Key,
  options: CallOptions
): AsyncGenerator<Change<V>, void, undefined> {
  rejectUnknownOptions(options, knownOptions.call)
  const { entry, revision } = await store.read(key, options)
  const last = entry?.modRevision ?? revision
  const { signal } = options
  // A compaction can pass the changes that come next: then what is kept follows.
  for (let returned = 0; returned < last; ) {
    let first = entry
    const oldest = await findOldestRevision(returned, revision, async atRevision => {
      first = await store.get(key, { ...options, atRevision })
    })
    if (first !== null && first.modRevision > returned) yield { type: 'put', entry: first }
    returned = oldest
    if (oldest >= last) return
    const fromRevision = oldest + 1
    try {
      const watch = store.watch({ key, fromRevision, lost: 'throw', progress: progressMs, signal })
      for await (const batch of whileAvailable(env, watch, () => store.read(key, options))) {
        returned = batch.revision
        if (returned <= revision) yield* batch.changes
        if (returned >= last) return
      }
    } catch (error) {
      throwUnlessCompacted(error)
    }
  }
}
