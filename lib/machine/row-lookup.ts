// Looks up rows and their latest changes with the paged queries of `administration.ts`.
import { inspectMachine, type ListedRow, type ListingPage, type ListingRequest } from './administration.ts'
import { type ChangePage, type ChangePageRequest, type RuleBatch, unpackedPage } from './changes.ts'
import type { MachineChannel } from './client.ts'
import type { RowKey } from './definition.ts'

/**
 * Among the keys that begin with its parts, a key is the first, except that `['a']` follows `'a'`.
 * @param readPage - Lists the rows whose keys begin with the parts of `key`.
 */
export async function findListedRow(
  key: RowKey,
  readPage: (page: { readonly limit: number; readonly after?: string }) => Promise<ListingPage<ListedRow>>
): Promise<ListedRow | undefined> {
  // The types of the parts are equal already, so JSON loses no difference.
  const isWanted = (row: ListedRow): boolean => JSON.stringify(row.key) === JSON.stringify(key)
  const { items, cursor } = await readPage({ limit: 1 })
  if (items.some(isWanted) || cursor === null) return items.find(isWanted)
  return (await readPage({ limit: 1, after: cursor })).items.find(isWanted)
}

/** Lists the rows of one prefix after the other, up to `limit` of each. A cursor begins with the number of a prefix. */
export async function listRowsOfPrefixes(
  channel: MachineChannel,
  prefixes: readonly RowKey[],
  request: ListingRequest
): Promise<ListingPage<ListedRow>> {
  let [first = '0', after] = request.after?.split('.') ?? []
  const items: ListedRow[] = []
  for (let at = Number(first); at < prefixes.length; at++, after = undefined) {
    const page = await inspectMachine(channel, 'rows', { ...request, prefix: prefixes[at], after })
    items.push(...page.items)
    if (page.cursor !== null) return { items, cursor: `${at}.${page.cursor}` }
  }
  return { items, cursor: null }
}

interface LatestRuns extends Pick<ChangePage, 'position' | 'since'> {
  /** The newest comes first. */
  readonly runs: readonly RuleBatch[]
}

/** Returns a function that reads the last runs that have changed a row. It continues where its last call has ended. */
export function latestRunsReader(channel: MachineChannel, row: ChangePageRequest['row'], countMax: number) {
  let known: LatestRuns | null = null
  return async (signal: AbortSignal): Promise<LatestRuns> => {
    let { position, runs }: Omit<LatestRuns, 'since'> = known ?? { position: 'oldest', runs: [] }
    // A position can expire, so the call after a failure begins anew.
    known = null
    for (;;) {
      signal.throwIfAborted()
      const page = unpackedPage(await inspectMachine(channel, 'changes', { after: position, row, newest: countMax }))
      runs = [...(page.batches as RuleBatch[]).toReversed(), ...runs].slice(0, countMax)
      position = page.position
      if (!page.hasMore) return (known = { position, runs, since: page.since })
    }
  }
}
