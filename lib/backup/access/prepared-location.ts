// Distinguishes a location that an operator has chosen for a backup from one that a mistyped URL names.
//
// A location is prepared if it holds a backup of any release, or the object `prepared`. Only the name of that object
// counts. So it needs no key, and a change of the key leaves it alone.
import { UsageError } from '../../base/errors/usage-error.ts'
import { readLineageEnd } from '../objects/lineage.ts'
import { preparedName, probeName } from '../objects/object-names.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import { tryWrites } from './trial-writes.ts'

/** Field names are a contract: `stretto snapshot prepare -o json`. */
interface PreparedLocation {
  readonly url: string
  readonly warnings: readonly string[]
}

/** Marks the location if these credentials could keep a backup there. It is safe beside a running cluster. */
export async function prepareLocation(store: ObjectStore, random: number): Promise<PreparedLocation> {
  const isMarked = await hasMark(store)
  const removalFault = await tryWrites(store, probeName(random))
  if (!isMarked) await store.create(preparedName, Buffer.from('This location is for a backup of stretto.\n'))
  const warnings =
    removalFault === null ? [] : [`old objects cannot be removed, so the backup will keep growing: ${removalFault}`]
  return { url: store.url, warnings }
}

/** @throws UsageError if the store answers, and the location is not prepared */
export async function requirePrepared(store: ObjectStore): Promise<void> {
  if ((await readLineageEnd(store)).length > 0 || (await hasMark(store))) return
  const { url } = store
  const advice = `check the URL, or run stretto snapshot prepare ${url} to begin a new backup there`
  throw new UsageError(`${url} has no backup and is not prepared: ${advice}`)
}

async function hasMark(store: ObjectStore): Promise<boolean> {
  return (await store.list(preparedName, { limit: 1 })).includes(preparedName)
}
