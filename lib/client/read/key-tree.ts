// Lists the keys below a prefix like the files of a directory, without reading what is in the subfolders.
import type { GetOptions } from '../options.ts'
import type { Entry } from '../results.ts'
import type { Store } from '../store.ts'
import { boundAfter, encodeBound, encodeKey, endOfPrefix, type Key } from '../values/encoding.ts'

interface TreeFolder {
  readonly kind: 'folder'
  /** Ends with `/`. */
  readonly prefix: string
  /** Null if there are too many to have been read: `count` knows. */
  keys: number | null
}

export type TreeItem = Readonly<TreeFolder> | { readonly kind: 'key'; readonly key: Key; readonly modRevision: number }

export interface TreePage {
  readonly items: readonly TreeItem[]
  /** Where the next page starts; null at the end. */
  readonly next: Key | null
}

interface TreePageOptions extends Omit<GetOptions, 'explain'> {
  /** Where the page starts; by default with the first item. */
  readonly from?: Key | undefined
  readonly itemsMax: number
}

const keysReadMax = 64

/** Locks and elections have keys that begin with a zero byte. */
const firstKey = '\u0001'

/** The items below `prefix`, which is empty or ends with `/`. */
export async function listFolder(
  db: Pick<Store<unknown>, 'range'>,
  prefix: string,
  { from = prefix === '' ? firstKey : prefix, itemsMax, ...terms }: TreePageOptions
): Promise<TreePage> {
  const items: TreeItem[] = []
  const end = endOfPrefix(encodeBound(prefix))
  const to = end === null ? {} : { to: end }
  let next: Key | null = from
  while (next !== null && items.length < itemsMax) {
    const entries = db.range({ ...terms, ...to, from: next, limit: keysReadMax, keysOnly: true })
    next = await addItems(entries, prefix, itemsMax, items)
  }
  return { items, next }
}

/** Returns where to continue: after the last key, or after the directory that it is in. */
async function addItems(
  entries: AsyncIterable<Entry<null>>,
  prefix: string,
  itemsMax: number,
  items: TreeItem[]
): Promise<Key | null> {
  let folder: TreeFolder | null = null
  let last: Key | null = null
  let keys = 0
  for await (const entry of entries) {
    keys++
    last = entry.keyBytes ?? entry.key
    if (folder !== null && entry.key.startsWith(folder.prefix)) {
      folder.keys!++
      continue
    }
    if (items.length === itemsMax) return last
    const name = folderOf(entry, prefix)
    folder = name === null ? null : { kind: 'folder', prefix: name, keys: 1 }
    items.push(folder ?? { kind: 'key', key: last, modRevision: entry.modRevision })
  }
  if (keys < keysReadMax || last === null) return null
  if (folder === null) return boundAfter(encodeKey(last))
  folder.keys = null
  return endOfPrefix(encodeKey(folder.prefix))
}

/** A slash directly after the prefix belongs to the name, as in `/registry/`. */
function folderOf({ key, keyBytes }: Entry<null>, prefix: string): string | null {
  const slash = key.indexOf('/', prefix.length + 1)
  if (slash === -1) return null
  const folder = key.slice(0, slash + 1)
  // A directory whose name is not valid UTF-8 has no text to find it by: its keys are listed one by one.
  return keyBytes !== undefined && folder.includes('\ufffd') ? null : folder
}
