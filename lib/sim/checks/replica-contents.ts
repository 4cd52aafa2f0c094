// Compares the entries that a replica holds with the expected store. The running hash covers only what was executed,
// not whether it is still stored after flushes, merges and snapshots.
import { isDataLoss } from '../../base/errors/error-causes.ts'
import { packScan } from '../../protocol/kv/queries.ts'
import { readPageContent } from '../../protocol/kv/read-page.ts'
import { nodeCaller } from '../../protocol/record.ts'
import { latinTextOf } from '../latin-text.ts'
import type { SimNode } from '../node/sim-node.ts'
import { isSameEntry, type OracleEntry } from '../oracle/history.ts'
import type { OracleStore } from '../oracle/store.ts'
import { check, Violation } from '../oracle/violation.ts'
import { ProcessRun } from '../world/scheduler.ts'

export interface Contents {
  readonly revision: number
  readonly entries: readonly OracleEntry[]
}

const pageBytes = 1_048_576
/** A node that restarts or replaces corrupt data is asked again after this time. Milliseconds. */
const attemptMs = 500
const attemptsMax = 20

/** A scan of all entries. */
export const everything: Uint8Array = packScan({
  from: new Uint8Array(0),
  to: null,
  limit: 0,
  reverse: false,
  keysOnly: false,
  atRevision: 0
})

/** @throws Violation */
export async function checkContents(node: SimNode, store: OracleStore): Promise<void> {
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    const found = await readContents(node)
    if (found !== null) return compareContents(node.id, found, store)
  }
  throw new Violation('IL3', `${node.id} has not read its own state in ${attemptsMax * attemptMs} ms`)
}

/**
 * @param id - Whose entries they are.
 * @throws Violation
 */
export function compareContents(id: string, { revision, entries }: Contents, store: OracleStore): void {
  const found = new Map(entries.map(entry => [entry.key, entry]))
  for (const entry of store.history.range('', null, revision)) {
    const stored = found.get(entry.key)
    found.delete(entry.key)
    check(stored !== undefined, 'IA3', () => `${id} lacks ${shown(entry)} at revision ${revision}`)
    check(isSameEntry(entry, stored!), 'IA3', () => {
      return `${id} has ${shown(stored!)} at revision ${revision} instead of ${shown(entry)}`
    })
  }
  const [extra] = found.values()
  check(extra === undefined, 'IA3', () => `${id} has ${shown(extra!)} at revision ${revision}, which does not exist`)
}

/** Null if the node does not answer in time, or cannot read everything. */
function readContents(node: SimNode): Promise<Contents | null> {
  const { world } = node.parts
  // Promises continue only after events of a process that uses them.
  const reader = new ProcessRun('reader of contents')
  return new Promise(resolve => {
    world.after(attemptMs, reader, () => resolve(null))
    if (node.machine === null) return
    // An event of the node's process, like the queries of clients.
    world.after(0, node.processRun, () => {
      const source = node.machine?.scan(everything, nodeCaller)
      const entries: OracleEntry[] = []
      const next = (): void =>
        source?.page(pageBytes, (error, page) => {
          if (error !== null) {
            // Report the corruption, as a client's read would.
            if (isDataLoss(error)) node.node?.reportStateCorruption(error)
            return source.close()
          }
          const content = readPageContent(page.bytes)
          for (const { key, value, createRevision, modRevision, version } of content.entries)
            entries.push({ key: latinTextOf(key), value: latinTextOf(value!), createRevision, modRevision, version })
          if (!page.last) return next()
          source.close()
          world.after(0, reader, () => resolve({ revision: content.revision, entries }))
        })
      next()
    })
  })
}

/** Formats an entry for a message, with a large value shortened. */
function shown({ key, value, createRevision, modRevision, version }: OracleEntry): string {
  return `${JSON.stringify(key)}=${JSON.stringify(value.slice(0, 40))} (${createRevision}, ${modRevision}, version ${version})`
}
