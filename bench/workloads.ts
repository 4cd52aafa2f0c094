// The operations of the workloads, and checks of their results.
import type { Random } from '../lib/base/random.ts'
import type { Store } from '../lib/client/store.ts'

/** `mixed`: nine linearizable gets to one put. `range100`, `range1000`: reads of 100 or 1,000 entries in order. */
export const plainNames = ['put', 'get', 'mixed', 'range100', 'range1000'] as const
/**
 * What web applications do all the time: `session`: a put with a ttl; `count`: an increment; `free-lock`: a lock that
 * nobody holds, and its release.
 */
export const applicationNames = ['session', 'count', 'free-lock'] as const
/**
 * Workloads with special measurements, described in `scenarios/`. `watch`: changes that reach many watchers; `lock`:
 * clients that compete for one lock; `gap`: writes while the leader is killed; `restart`: all nodes are killed;
 * `million`: a large store; `idle`: no requests at all; `pages` and `busy`: a web application that contains its store.
 */
export const scenarioNames = ['watch', 'lock', 'gap', 'restart', 'million', 'idle', 'pages', 'busy'] as const
export const workloadNames = [...plainNames, ...applicationNames, ...scenarioNames] as const
export type ScenarioName = (typeof scenarioNames)[number]
export type WorkloadName = (typeof workloadNames)[number]
/** Operations that callers can repeat independently. */
export type OperationName = (typeof plainNames)[number] | (typeof applicationNames)[number] | 'watch' | 'lock'

export function isScenario(name: WorkloadName): name is ScenarioName {
  return scenarioNames.some(each => each === name)
}

export interface StoreSize {
  /** Number of keys. */
  readonly keys: number
  readonly valueBytes: number
}

/**
 * Makes one operation; rejects if it fails or its result is wrong. If it resolves to a number, this is the latency in
 * milliseconds. Otherwise the latency is the time from the call to the response.
 */
export type Operation = (db: Store<Uint8Array>) => Promise<unknown>

/** Sorts after all other keys, so that no range contains it. */
export const watchedKey = 'bench/watched'

export function operationOf(workload: OperationName, { keys, valueBytes }: StoreSize, random: Random): Operation {
  const names = Array.from({ length: keys }, (_, at) => keyOf(at))
  const value = Uint8Array.from({ length: valueBytes }, () => random.below(256))
  const put: Operation = db => db.put(names[random.below(keys)]!, value)
  const get: Operation = async db => {
    const key = names[random.below(keys)]!
    if ((await db.get(key)) === null) throw new Error(`the key ${key} is absent`)
  }
  const range = (limit: number): Operation => {
    return async db => {
      const from = names[random.below(keys - limit + 1)]!
      let last = ''
      let found = 0
      for await (const { key } of db.range({ from, limit })) {
        if (key <= last) throw new Error(`the key ${key} comes after ${last}`)
        last = key
        found++
      }
      if (found !== limit) throw new Error(`a range of ${found} entries instead of ${limit}`)
    }
  }
  switch (workload) {
    case 'put':
      return put
    case 'get':
      return get
    case 'mixed':
      return db => (random.below(10) === 0 ? put(db) : get(db))
    case 'range100':
      return range(100)
    case 'range1000':
      return range(1_000)
    case 'session':
      return db => db.put(names[random.below(keys)]!, value, { ttl: sessionTtlMs })
    case 'count':
      return db => db.increment(`${countPrefix}${random.below(keys)}`)
    case 'free-lock':
      return async db => {
        const lock = await db.lock(`bench/${random.below(lockNames)}`, { ttl: '30s' })
        await lock.release()
      }
    case 'watch':
      return stampedPut(valueBytes)
    case 'lock':
      return acquireAndRelease()
  }
}

export const sessionTtlMs = 1_800_000
export const countPrefix = 'count/'
/** So many that hardly ever two callers want the same one. */
export const lockNames = 1_000_000_000

const stampBytes = 8
/** Milliseconds of a clock that all processes of this machine share. */
const sharedNow = (): number => Number(process.hrtime.bigint()) / 1e6

/** Milliseconds since the put that wrote this value. */
export function ageOf(value: Uint8Array): number {
  const { buffer, byteOffset } = value
  return sharedNow() - new DataView(buffer, byteOffset, stampBytes).getFloat64(0)
}

/** A put whose value begins with the time of the call, for watchers. */
function stampedPut(valueBytes: number): Operation {
  return db => {
    const value = new Uint8Array(Math.max(stampBytes, valueBytes))
    new DataView(value.buffer).setFloat64(0, sharedNow())
    return db.put(watchedKey, value)
  }
}

/** Acquires and releases the lock. The latency is the time from a release to the next acquisition. */
function acquireAndRelease(): Operation {
  let releasedAt = performance.now()
  let lastToken = 0
  return async db => {
    const lock = await db.lock('bench', { ttl: '30s' })
    const tookMs = performance.now() - releasedAt
    if (lock.fencingToken <= lastToken) throw new Error('the fencing token is not higher than the last one')
    lastToken = lock.fencingToken
    releasedAt = performance.now()
    await lock.release()
    return tookMs
  }
}

/** Limit of bytes in flight while filling the store: more would take too long on a busy machine. */
const fillBytes = 4_194_304

/** Writes every key once, so that every read finds an entry, and every watcher a current one. */
export async function fillStore(db: Store<Uint8Array>, { keys, valueBytes }: StoreSize): Promise<void> {
  const value = new Uint8Array(valueBytes).fill(120)
  const batch = Math.max(1, Math.min(500, Math.floor(fillBytes / valueBytes)))
  for (let first = 0; first < keys; first += batch) {
    const count = Math.min(batch, keys - first)
    await Promise.all(Array.from({ length: count }, (_, at) => db.put(keyOf(first + at), value, { timeout: '60s' })))
  }
  await stampedPut(valueBytes)(db)
}

export function keyOf(number: number): string {
  return `bench/${String(number).padStart(8, '0')}`
}
