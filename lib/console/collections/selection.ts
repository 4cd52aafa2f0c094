// What a table of records shows. It is a part of the address, so that links and the back button keep it.
import { fromHex, toHex } from '../../base/bytes.ts'
import type { TextFilter } from '../../collection/admin/filter.ts'
import { boundRelations } from '../../protocol/kv/indexes/bounds.ts'
import { displayKey, fromPath, toPath } from '../keys/key-path.ts'

export interface TableSelection {
  readonly view: 'collections' | 'keys/table'
  /** The result of `collectionText`, or empty for the first collection. In the key browser, it is any prefix. */
  readonly collection: string
  /** Only for a collection with a pattern. */
  readonly namespace: string
  /** 0 for the order of the keys. */
  readonly indexId: number
  readonly filter: TextFilter
  readonly reverse: boolean
  readonly cursor: Uint8Array | null
}

export const noFilter: TextFilter = { values: [], bounds: [] }

export function parseSelection(view: TableSelection['view'], path: string): TableSelection {
  const name = path.split('?', 1)[0]!
  const terms = new URLSearchParams(path.slice(name.length))
  const bounds = boundRelations.flatMap(relation => terms.getAll(relation).map(text => ({ relation, text })))
  const cursor = terms.get('cursor')
  return {
    view,
    collection: displayKey(fromPath(name)),
    namespace: terms.get('namespace') ?? '',
    indexId: Number(terms.get('index')) || 0,
    filter: { values: terms.getAll('value'), bounds },
    reverse: terms.has('reverse'),
    cursor: cursor ? fromHex(cursor) : null
  }
}

export function addressOf(selection: Pick<TableSelection, 'collection'> & Partial<TableSelection>): string {
  const { view = 'collections', collection, namespace, indexId, filter = noFilter, reverse, cursor } = selection
  const terms = new URLSearchParams()
  if (namespace) terms.set('namespace', namespace)
  if (indexId) terms.set('index', String(indexId))
  for (const value of filter.values) terms.append('value', value)
  for (const { relation, text } of filter.bounds) terms.append(relation, text)
  if (reverse) terms.set('reverse', '1')
  if (cursor) terms.set('cursor', toHex(cursor))
  return `#/${view}/${toPath(collection)}?${terms.toString()}`
}

/** Every change begins at the first page, unless it names another one. */
export function changeSelection(selection: TableSelection, change: Partial<TableSelection>): void {
  location.hash = addressOf({ ...selection, cursor: null, ...change })
}
