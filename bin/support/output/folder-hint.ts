// What a command says of a missing key that is the directory of others.
import type { Client, GetOptions, Key } from '../../../lib/client/client.ts'
import { listFolder, type TreeItem } from '../../../lib/client/read/key-tree.ts'
import { folderPrefix } from '../options/key-options.ts'
import { formatBytes, quotedForShell } from './print.ts'

const shownMax = 3

export type ReadTerms = Omit<GetOptions, 'explain'>

/** The first items below `key`, and the command that lists them; empty if there are none. */
export async function folderHint(db: Client<Uint8Array>, key: Key, terms: ReadTerms = {}): Promise<string> {
  if (typeof key !== 'string' || terms.atRevision !== undefined) return ''
  const prefix = folderPrefix(key)
  let items: readonly TreeItem[]
  try {
    items = (await listFolder(db, prefix, { ...terms, itemsMax: shownMax + 1 })).items
  } catch {
    // The user may have no permission for these keys, and the key itself is missing all the same.
    return ''
  }
  if (items.length === 0) return ''
  const names = items
    .slice(0, shownMax)
    .map(item => `'${formatBytes(item.kind === 'folder' ? item.prefix : item.key)}'`)
  const others = items.length > shownMax ? ' and others' : ''
  return `; it is the folder of ${names.join(', ')}${others}: run stretto ls ${quotedForShell(prefix)}`
}
