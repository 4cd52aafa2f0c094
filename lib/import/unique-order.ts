// Finds an order in which unique indexes accept changes that they have refused one by one.
//
// A change that takes a value must follow the change that frees it. Changes that wait for each other, as in an exchange
// of two values, must be one transaction. The result is only a plan: the cluster still checks every write.
import { StrettoError } from '../base/errors/errors.ts'
import type { Store } from '../client/store.ts'
import { listIndexes } from '../collection/admin/index-admin.ts'
import { keyBytes, keyText } from '../protocol/kv/key-text.ts'
import { IndexRule } from '../state/kv/indexes/index-rule.ts'
import { JsonDocument } from '../state/kv/indexes/json-document.ts'
import { strongComponents } from './strong-components.ts'

export interface PlannedWrite {
  /** The key, with one character for each byte. */
  readonly key: string
  /** Null for a deletion. */
  readonly value: Uint8Array | null
}

/** Each of these reads may return a value of more than a megabyte. */
const concurrentReadsMax = 32

/** Returns groups to commit in this order, each as one transaction. Changes of the same key are in the same group. */
export async function orderForUniqueIndexes<Change>(
  db: Store<Uint8Array>,
  changes: readonly Change[],
  writesOf: (change: Change) => readonly PlannedWrite[]
): Promise<Change[][]> {
  const indexes = (await listIndexes(db)).filter(({ isUnique, state }) => isUnique && state !== 'dropping')
  const rules = indexes.map(({ definition }) => new IndexRule(definition))
  const writes = changes.flatMap(change => writesOf(change).map(write => ({ ...write, change })))
  const writers = new Map(writes.map(({ key, change }) => [key, change]))
  const holders = await readHolders(db, rules, [...writers.keys()])
  const awaited = new Map<Change, Change[]>(changes.map(change => [change, []]))
  for (const { key, value, change } of writes) {
    const heldBy = uniqueValuesOf(rules, key, value).flatMap(each => holders.get(each) ?? [])
    for (const holder of [key, ...heldBy]) awaited.get(change)!.push(writers.get(holder)!)
    awaited.get(writers.get(key)!)!.push(change)
  }
  return strongComponents(awaited)
}

/** For each unique value that these keys have now, returns the keys. Records from before an index may share one. */
async function readHolders(
  db: Store<Uint8Array>,
  rules: readonly IndexRule[],
  keys: readonly string[]
): Promise<ReadonlyMap<string, readonly string[]>> {
  const holders = new Map<string, string[]>()
  const read = async (key: string): Promise<void> => {
    for (const value of uniqueValuesOf(rules, key, await readValue(db, key))) {
      if (!holders.has(value)) holders.set(value, [])
      holders.get(value)!.push(key)
    }
  }
  for (let at = 0; at < keys.length; at += concurrentReadsMax)
    await Promise.all(keys.slice(at, at + concurrentReadsMax).map(read))
  return holders
}

/** For a user who may only write, no change seems to wait for another one, and the cluster refuses those that do. */
async function readValue(db: Store<Uint8Array>, key: string): Promise<Uint8Array | null> {
  try {
    return (await db.get(keyBytes(key)))?.value ?? null
  } catch (error) {
    if (error instanceof StrettoError && error.code === 'PERMISSION_DENIED') return null
    throw error
  }
}

/** Two records conflict exactly if their results have a string in common. */
function uniqueValuesOf(rules: readonly IndexRule[], key: string, value: Uint8Array | null): string[] {
  if (value === null) return []
  const document = new JsonDocument(keyText(value))
  return rules.flatMap((rule, at) => {
    const namespace = rule.namespaceOf(key)
    if (namespace === null) return []
    return [...rule.entriesOf(key, document).terms].flatMap(([term, isUnique]) =>
      isUnique ? `${at}:${namespace}${term}` : []
    )
  })
}
