// A small application for the tests of `undo --writes`: tickets, an index by status, unique seats and counters of ids.
import type { Random } from '../../lib/base/random.ts'
import type { Client } from '../../lib/client/client.ts'

export type DeskState = ReadonlyMap<string, string>

/** `a/` raises its counter in the transaction that creates a ticket, and `b/` in a separate write before it. */
export const tenants = ['a/', 'b/']

/** Creates, changes or deletes a ticket in one transaction. Few values exist, so keys often return to earlier ones. */
export async function changeTicket(db: Client, random: Random): Promise<void> {
  const tenant = tenants[random.below(tenants.length)]!
  const [isNew, isDeletion, age] = [random.chance(0.25), random.chance(0.15), random.below(4)]
  const [status, seat] = [random.chance(0.5) ? 'open' : 'closed', random.below(20)]
  const counter = `${tenant}ids/last`
  const drawn = isNew && tenant === 'b/' ? (await db.increment(counter, 1 + random.below(2))).value : null
  await db.transact(async tx => {
    const last = Number((await tx.get(counter))?.value ?? 0)
    const key = `${tenant}tickets/${isNew ? (drawn ?? last + 1) : last - age}`
    const [old, holder] = await tx.getMany([key, `seats/${seat}`])
    if (old == null && !isNew) return
    const value = `${status} ${holder == null ? seat : 'none'}`
    const [before, after] = [old == null ? [] : indexKeysOf(key, old.value), isDeletion ? [] : indexKeysOf(key, value)]
    for (const entry of before) if (!after.includes(entry)) tx.delete(entry)
    for (const entry of after) if (!before.includes(entry)) tx.put(entry, key)
    if (isDeletion) tx.delete(key)
    else tx.put(key, value)
    if (isNew && drawn === null) tx.put(counter, String(last + 1))
  })
}

/** Says how the state breaks the invariant of the application; null if it does not. */
export function deskFault(state: DeskState): string | null {
  const entries = new Set([...state.keys()].filter(key => /^(?:by-status|seats)\//.test(key)))
  for (const [key, value] of state) {
    const [, tenant, id] = /^(\w\/)tickets\/(\d+)$/.exec(key) ?? []
    if (id === undefined) continue
    if (Number(id) > Number(state.get(`${tenant}ids/last`) ?? 0))
      return `the counter would issue the id of ${key} again`
    for (const entry of indexKeysOf(key, value))
      if (!entries.delete(entry) || state.get(entry) !== key) return `${entry} does not point to ${key}`
  }
  return entries.size === 0 ? null : `no ticket has the index entries ${[...entries].join(', ')}`
}

function indexKeysOf(key: string, value: string): string[] {
  const [status, seat] = value.split(' ')
  return [`by-status/${status}/${key}`, ...(seat === 'none' ? [] : [`seats/${seat}`])]
}
