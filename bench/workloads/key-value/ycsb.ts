// The core workloads of the Yahoo! Cloud Serving Benchmark (Cooper et al., "Benchmarking Cloud Serving Systems with
// YCSB", 2010). A record is one value, so an update replaces all of it. `bench/peers/go` does the same for etcd.
import { Random } from '../../../lib/base/random.ts'
import type { Store } from '../../../lib/client/store.ts'
import { type MeasuredCall, WrongAnswer } from '../../runner/callers.ts'
import { type LoadJob, type LoadWorkload, type Operation, randomValue } from '../../systems/loads/load.ts'
import { checkedPut } from './calls.ts'
import { loadWorkload } from './cases.ts'

const callTexts = {
  read: 'reads',
  update: 'updates',
  insert: 'inserts',
  readLatest: 'reads of recent records',
  scan: 'scans of up to 100 records',
  readModifyWrite: 'reads with a write'
}

const scanCaveat = ' etcd also counts all keys after a scan, so its rate falls with --keys.'

type YcsbCall = keyof typeof callTexts

/** YCSB's records have ten fields of 100 bytes. */
const recordBytes = 1_000
const scanLengthMax = 100
const zipfianExponent = 0.99
/** YCSB draws from ten billion ranks, whose weights have this sum. So its hottest record gets 3.8 % of the calls. */
const scrambledWeight = 26.469
const keyPrefix = 'user'
const idDigits = 10
/** Records are cut from these bytes, so that no store gains by compressing them. */
let randomBytes: Uint8Array | undefined

/** `percentages` gives the share of each call. */
export function ycsbWorkload(percentages: Partial<Record<YcsbCall, number>>): LoadWorkload {
  const shares = Object.entries(percentages) as [YcsbCall, number][]
  const createCall: Operation['createCall'] = (job, random) => {
    const calls = callsOf(job, random)
    const hundred = shares.flatMap(([name, length]) => Array.from({ length }, () => calls[name]))
    return db => hundred[random.below(100)]!(db)
  }
  return loadWorkload({
    summary: `Runs YCSB with ${shares.map(([name, share]) => `${share} % ${callTexts[name]}`).join(' and ')}.${'scan' in percentages ? scanCaveat : ''}`,
    peers: 'readLatest' in percentages || 'readModifyWrite' in percentages ? [] : ['etcd', 'etcd-api'],
    usualCallers: [1, 64],
    valueBytes: recordBytes,
    operation: { entryOf, createCall }
  })
}

/**
 * Returns a function that draws a rank below `count`. The rank r has a weight of 1 / (r + 1) ** 0.99. What these lack
 * of `totalWeight` belongs to higher ranks, which YCSB hashes onto the records, so it is spread evenly.
 */
export function zipfian(count: number, random: Random, totalWeight?: number): () => number {
  let total = 0
  const cumulative = new Float64Array(count).map((_, rank) => (total += (rank + 1) ** -zipfianExponent))
  return () => {
    const drawn = (random.next() / 2 ** 32) * (totalWeight ?? total)
    if (drawn >= total) return random.below(count)
    let [low, high] = [0, count - 1]
    while (low < high) {
      const middle = (low + high) >>> 1
      if (cumulative[middle]! > drawn) high = middle
      else low = middle + 1
    }
    return low
  }
}

/** The multiplication scatters popular and new records among the others. Each turn inserts keys of its own. */
function keyOf(number: number, turn = 0): string {
  return `${keyPrefix}${String(Math.imul(number, 2_654_435_761) >>> 0).padStart(idDigits, '0')}-${turn}`
}

/** A record begins with the digits of its key, so that a reader can tell whether it has got the right one. */
function recordOf(key: string, random: Random): Uint8Array {
  randomBytes ??= randomValue(1_048_576, new Random(1))
  const start = random.below(randomBytes.length - recordBytes)
  const record = Buffer.from(randomBytes.subarray(start, start + recordBytes))
  record.write(key.slice(keyPrefix.length), 0, idDigits, 'latin1')
  return record
}

function checkRecord(key: string, record: Uint8Array | undefined): void {
  let isRight = record?.length === recordBytes
  for (let at = 0; isRight && at < idDigits; at++) isRight = record![at] === key.charCodeAt(keyPrefix.length + at)
  if (!isRight) throw new WrongAnswer(`a read has not returned the record of ${key}`)
}

function entryOf(number: number): [string, Uint8Array] {
  return [keyOf(number), recordOf(keyOf(number), new Random(number))]
}

function callsOf(job: LoadJob, random: Random): Record<YcsbCall, MeasuredCall<Store<Uint8Array>>> {
  // The keys are in the order in which they were stored.
  const keys = Array.from({ length: job.keys }, (_, number) => keyOf(number))
  const highest = keys.reduce((most, key) => (key > most ? key : most))
  const drawRank = zipfian(job.keys, random, scrambledWeight)
  const drawAge = zipfian(job.keys, random)
  const put = checkedPut()
  const read = async (db: Store<Uint8Array>, key: string) => checkRecord(key, (await db.get(key))?.value)
  const write = (db: Store<Uint8Array>, key: string) => put(db, key, recordOf(key, random))
  // The turns would otherwise all insert at the same places.
  let nextNumber = random.next()
  return {
    read: db => read(db, keys[drawRank()]!),
    readLatest: db => read(db, keys.at(-1 - drawAge())!),
    update: db => write(db, keys[drawRank()]!),
    async insert(db) {
      const key = keyOf(nextNumber++, job.seed)
      await write(db, key)
      keys.push(key)
    },
    async readModifyWrite(db) {
      const key = keys[drawRank()]!
      await read(db, key)
      await write(db, key)
    },
    async scan(db) {
      const [from, limit] = [keys[drawRank()]!, 1 + random.below(scanLengthMax)]
      const entries = await db.range({ from, to: `${keyPrefix}:`, limit }).toArray()
      const isOrdered = entries.every(({ key }, at) => (at === 0 ? key === from : key > entries[at - 1]!.key))
      const isAtEnd = entries.length < limit && (entries.at(-1)?.key ?? '') >= highest
      if (!isOrdered || (entries.length !== limit && !isAtEnd))
        throw new WrongAnswer(`a scan has not returned the ${limit} records from ${from} on`)
      for (const { key, value } of entries) checkRecord(key, value)
    }
  }
}
