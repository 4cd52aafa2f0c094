// The registration of a worker, which keeps its claims alive, and the search for claims that have lost theirs.
//
// A registration is a lock with the name of the worker. It fences the claims, and its end tells all other workers to
// release them.
//
// A quota can leave no room for the key of the lock, and only a worker can make room. So the first worker then takes a
// provisional registration, a lease without a key, which its name identifies. No watch reports the end of that lease.
// Instead it may claim only while no worker has a lock: each later one finds its claims, and polls until they end.
import type { CallOptions } from '../../client/options.ts'
import { reservedPrefix } from '../../client/reserved-keys.ts'
import { cmp } from '../../client/txn/comparisons.ts'
import { claimPrefixes, parseClaimKey } from '../format/queue-keys.ts'
import type { Claim, JobTable, Registration } from '../store/job-table.ts'

/** The claims of a queue whose workers are gone. */
interface AbandonedClaims {
  readonly claims: readonly Claim[]
  /** Other claims belong to a provisional registration, whose end nothing reports. */
  readonly mustLookAgain: boolean
}

/** The keys of the locks whose names begin with `worker/`. */
export const registrationsPrefix = reservedPrefix('lock', 'worker/').slice(0, -1)
const provisionalMark = '~'
/** The key of a claim is then as long as the position that it replaces, so a full quota allows claim and release. */
const nameLength = 14

export async function register(jobs: JobTable, ttl: number, signal: AbortSignal): Promise<Registration> {
  // It has a part of the time, since processes that are restored from one snapshot share their random numbers.
  const name = jobs
    .newId()
    .slice(-nameLength - 4, -4)
    .padStart(nameLength, '0')
  const lock = await jobs.lock(`worker/${name}`, { ttl, signal })
  return { name, signal: lock.signal, fencing: lock, conditions: [], release: () => lock.release() }
}

export async function registerProvisionally(jobs: JobTable, ttl: number, signal: AbortSignal): Promise<Registration> {
  const lease = await jobs.store.lease({ ttl, signal })
  return {
    name: provisionalMark + lease.id.toString(36).padStart(nameLength - 1, '0'),
    signal: lease.lost,
    fencing: undefined,
    conditions: [cmp({ prefix: registrationsPrefix }).absent()],
    release: () => lease.revoke()
  }
}

/** The names of the workers that hold a lock. */
export async function registeredWorkers({ store }: JobTable, options: CallOptions = {}): Promise<string[]> {
  const locks = await store.range({ prefix: registrationsPrefix, keysOnly: true, ...options }).toArray()
  return locks.map(({ key }) => key.slice(registrationsPrefix.length).split('\0', 1)[0]!)
}

export async function claimKeys({ store }: JobTable, options: CallOptions = {}): Promise<string[]> {
  const ranges = claimPrefixes.map(prefix => store.range({ prefix, keysOnly: true, ...options }).toArray())
  return (await Promise.all(ranges)).flat().map(({ key }) => key)
}

export async function findAbandoned(jobs: JobTable, options: CallOptions): Promise<AbandonedClaims> {
  // In this order: a worker that registers in between must not count as gone.
  const keys = await claimKeys(jobs, options)
  const workers = await registeredWorkers(jobs, options)
  const living = new Set(workers)
  for (const name of new Set(keys.map(key => parseClaimKey(key).worker))) {
    const leaseId = name.startsWith(provisionalMark) ? Number.parseInt(name.slice(1), 36) : 0
    if (leaseId > 0 && (await jobs.store.leases.ttl(leaseId, options)) !== null) living.add(name)
  }
  const claims = await Promise.all(
    keys.filter(key => !living.has(parseClaimKey(key).worker)).map(key => jobs.readClaim(key))
  )
  return { claims: claims.filter(claim => claim !== null), mustLookAgain: living.size > workers.length }
}
