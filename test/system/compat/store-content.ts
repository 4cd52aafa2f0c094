// All that a store holds, read through the client of any release, for comparisons before and after an upgrade.
import { createHash } from 'node:crypto'
import type { Client, Entry, RangeOptions } from 'stretto'

/** In a form that tests compare and print quickly: values can have a mebibyte. */
type Line = readonly (string | number)[]

const watchMsMax = 90_000

interface StoreContent {
  readonly entries: readonly Line[]
  /** As they were at the first revision that can be read. */
  readonly firstEntries: readonly Line[]
  /** Everything that changed since. */
  readonly changes: readonly Line[]
  readonly leases: readonly Line[]
}

/** `firstRevision`: from here on history is kept. The change at `revision` is the last one that counts. */
export async function contentOf(
  db: Client<Uint8Array>,
  firstRevision: number,
  revision: number
): Promise<StoreContent> {
  return {
    entries: await entriesOf(db, { atRevision: revision }),
    firstEntries: await entriesOf(db, { atRevision: firstRevision }),
    changes: await changesBetween(db, firstRevision + 1, revision),
    leases: await leasesOf(db)
  }
}

export async function entriesOf<Value extends Uint8Array | string>(
  db: Client<Value>,
  options: RangeOptions = {}
): Promise<Line[]> {
  const lines: Line[] = []
  for await (const entry of db.range(options)) lines.push(lineOf(entry))
  return lines
}

async function changesBetween(db: Client<Uint8Array>, fromRevision: number, revision: number): Promise<Line[]> {
  const lines: Line[] = []
  // A watch that lacks the last change would wait for it without end.
  const signal = AbortSignal.timeout(watchMsMax)
  for await (const batch of db.watch({ prefix: '', fromRevision, previous: true, lost: 'throw', signal })) {
    for (const { type, entry, previous } of batch.changes) {
      lines.push([type, ...lineOf(entry), ...(previous ? lineOf(previous) : [])])
    }
    if (batch.revision >= revision) break
  }
  return lines
}

export async function leasesOf(db: Pick<Client<unknown>, 'leases'>): Promise<Line[]> {
  const lines: Line[] = []
  for await (const { id, ttl } of db.leases.list()) {
    const keys = (await db.leases.ttl(id, { keys: true }))?.keys ?? []
    lines.push([id, ttl, ...keys.map(key => Buffer.from(key).toString('hex'))])
  }
  return lines
}

function lineOf({ key, keyBytes, value, ...numbers }: Entry<Uint8Array | string | null>): Line {
  const { createRevision, modRevision, version, leaseId } = numbers
  const name = Buffer.from(keyBytes ?? key).toString('latin1')
  const hash = value === null ? 'none' : createHash('sha1').update(value).digest('hex')
  return [name, value?.length ?? 0, hash, createRevision, modRevision, version, leaseId]
}
