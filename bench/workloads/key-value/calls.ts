// The plain calls of a key-value store on random keys: puts, gets, ranges and increments. Each checks its answer.
import type { Store } from '../../../lib/client/store.ts'
import { WrongAnswer } from '../../runner/callers.ts'
import { countText } from '../../runner/metric.ts'
import type { StoreSize } from '../../runner/settings.ts'
import { type LoadWorkload, numberedKey, type Operation, randomValue } from '../../systems/loads/load.ts'
import { loadWorkload, replicatedPeers } from './cases.ts'

export const numberedEntry: Operation['entryOf'] = (number, valueBytes) => [
  numberedKey(number),
  new Uint8Array(valueBytes).fill(120)
]

/** Returns a put that checks its revision, which must be above that of each put that was answered before it began. */
export function checkedPut(options?: { readonly ttl: '30m' }) {
  let answered = 0
  return async (db: Store<Uint8Array>, key: string, value: Uint8Array): Promise<void> => {
    const before = answered
    const { revision } = await db.put(key, value, options)
    if (!(revision > before)) throw new WrongAnswer(`a put has got the revision ${revision} after ${before}`)
    answered = Math.max(answered, revision)
  }
}

/** All turns share these keys, because collecting a million new ones would make the load generator the bottleneck. */
const builtKeys: string[] = []

function keysOf({ keys }: StoreSize): readonly string[] {
  while (builtKeys.length < keys) builtKeys.push(numberedKey(builtKeys.length))
  return builtKeys
}

function puts(options?: Parameters<typeof checkedPut>[0]): Operation['createCall'] {
  return (job, random) => {
    const [keys, value, put] = [keysOf(job), randomValue(job.valueBytes, random), checkedPut(options)]
    return db => put(db, keys[random.below(job.keys)]!, value)
  }
}

const gets: Operation['createCall'] = (job, random) => {
  const keys = keysOf(job)
  return async db => {
    const key = keys[random.below(job.keys)]!
    if ((await db.get(key))?.value.length !== job.valueBytes)
      throw new WrongAnswer(`a get has not returned the value of ${key}`)
  }
}

export const putOperation: Operation = { entryOf: numberedEntry, createCall: puts() }

export const putWorkload = loadWorkload({
  summary: 'Writes a value to a random key.',
  peers: [...replicatedPeers, 'redis'],
  hasBaselines: true,
  operation: putOperation
})

export const getWorkload = loadWorkload({
  summary: 'Reads the current value of a random key.',
  peers: putWorkload.peers,
  hasBaselines: true,
  operation: { entryOf: numberedEntry, createCall: gets }
})

export const mixedWorkload = loadWorkload({
  summary: 'Makes nine gets for each put.',
  peers: putWorkload.peers,
  operation: {
    entryOf: numberedEntry,
    createCall(job, random) {
      const [put, get] = [puts()(job, random), gets(job, random)]
      return db => (random.below(10) === 0 ? put(db) : get(db))
    }
  }
})

export function rangeWorkload(limit: number): LoadWorkload {
  const createCall: Operation['createCall'] = (job, random) => {
    const keys = keysOf(job)
    return async db => {
      const first = random.below(job.keys - limit + 1)
      // Comparing every key would take a tenth of the callers' CPU time, which the peers' generators do not spend.
      const sampled = random.below(limit)
      let [found, isRight] = [0, true]
      for await (const { key, value } of db.range({ from: keys[first]!, limit })) {
        isRight &&= value.length === job.valueBytes && (found !== sampled || key === keys[first + found])
        found++
      }
      if (!isRight || found !== limit)
        throw new WrongAnswer(`a range has not returned the ${limit} keys from ${keys[first]} on`)
    }
  }
  return loadWorkload({
    summary: `Reads ${countText(limit, 'consecutive key')} with their values.`,
    peers: replicatedPeers.filter(peer => peer !== 'hashicorp'),
    operation: { entryOf: numberedEntry, createCall }
  })
}

export const sessionWorkload = loadWorkload({
  summary: 'Writes a value with a time to live, as a store of sessions does.',
  peers: ['redis'],
  operation: { entryOf: numberedEntry, createCall: puts({ ttl: '30m' }) }
})

export const countWorkload = loadWorkload({
  summary: 'Increments a random counter.',
  peers: ['redis'],
  operation: {
    entryOf: numberedEntry,
    createCall({ keys }, random) {
      const answered = new Float64Array(keys)
      return async db => {
        const number = random.below(keys)
        const before = answered[number]!
        const { value } = await db.increment(`count/${number}`)
        if (!(value > before)) throw new WrongAnswer(`an increment has returned ${value} after ${before}`)
        answered[number] = Math.max(answered[number]!, value)
      }
    }
  }
})
