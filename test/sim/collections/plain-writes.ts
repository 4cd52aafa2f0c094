// Writes of a client that knows no index. The model decides which of them must be refused.
import type { Random } from '../../../lib/base/random.ts'
import type { Client } from '../../../lib/client/kv-client.ts'
import { op } from '../../../lib/client/txn/operations.ts'
import { drawKey, drawValue, namespaces, pick } from './records.ts'

/** A build passes the first two of these prefixes, although their keys are no records. */
const otherPrefixes = ['t/a/other/', 't/', 'u/']

export async function writePlainly(db: Client, random: Random): Promise<unknown> {
  const prefix = pick<string>(random, random.chance(0.05) ? otherPrefixes : namespaces)
  const [key, other] = [prefix + drawKey(random), prefix + drawKey(random)]
  const put = (target: string): Promise<unknown> => db.put(target, drawValue(random))
  const dice = random.below(40)
  if (dice < 4) return await db.delete(key)
  if (dice < 5) return await db.deleteRange({ prefix: key })
  if (dice < 6) return await db.increment(key)
  // A space changes the record but none of its entries. A brace breaks the JSON, or completes it.
  if (dice < 15) return await db.append(key, dice === 6 ? '}' : ' ')
  if (dice < 22) return await db.put(key, drawValue(random), { ttl: 1_000 })
  if (dice < 25) return await Promise.all([put(key), db.delete(other), put(other)])
  if (dice < 29 && key !== other) return await exchange(db, key, other)
  if (dice !== 29) return await put(key)
  const lease = await db.lease({ ttl: 1_000 })
  await Promise.allSettled([key, other].map(each => db.put(each, drawValue(random), { lease })))
  return await lease.revoke()
}

/** Unique values may change places within one transaction. */
async function exchange(db: Client, key: string, other: string): Promise<unknown> {
  const entries = await db.getMany([other, key])
  const moves = [key, other].map((each, at) => (entries[at] ? op.put(each, entries[at].value) : op.delete(each)))
  return await db
    .txn()
    .then(...moves)
    .commit()
}
