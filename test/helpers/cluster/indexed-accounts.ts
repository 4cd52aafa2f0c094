// Accounts with a unique address, for tests of the features that know nothing of collections.
import type { Client } from '../../../lib/client/client.ts'
import { indexCommand, listIndexes, readCheckPages } from '../../../lib/collection/admin/index-admin.ts'
import { declaration, definitionOf } from '../machine/index-requests.ts'
import { until } from '../time/awaited.ts'

export const account = (email: string): string => JSON.stringify({ email })
export const binaryOf = (db: Client) => db.sub('', 'bytes')

/** A `stepWork` of 1 takes one revision for each older record. */
export async function declareIndex(
  db: Client,
  prefix: string,
  { field = 'email', unique = true, stepWork = 1_024 } = {}
): Promise<void> {
  const { session } = db.internals
  const command = indexCommand(declaration(definitionOf(prefix, [field], { unique }), prefix, stepWork))
  await session.attempt(() => session.sendWrite(command, {}))
}

/** Waits until all builds and drops have ended, and compares each index with its records. */
export async function checkedIndexes(db: Client) {
  const store = binaryOf(db)
  await until('all indexes are ready', async () => (await listIndexes(store)).every(({ state }) => state === 'ready'))
  return Promise.all(
    (await listIndexes(store)).map(async ({ id, entries }) => {
      const findings: string[] = []
      for await (const page of readCheckPages(store, id)) findings.push(...page.findings.map(({ kind }) => kind))
      return { id, entries, findings }
    })
  )
}

/** Writes the addresses one after the other, and returns the last revision. */
export async function putAccounts(
  db: Client,
  prefix: string,
  emails: Readonly<Record<string, string>>
): Promise<number> {
  const puts = Object.entries(emails).map(([name, email]) => db.put(prefix + name, account(email)))
  return (await Promise.all(puts)).at(-1)!.revision
}

export async function emailsIn(db: Client, prefix: string): Promise<Record<string, string>> {
  const entries = await db.namespace(prefix).range({}).toArray()
  return Object.fromEntries(entries.map(({ key, value }) => [key, (JSON.parse(value) as { email: string }).email]))
}
