// The keys and values in which a queue stores its jobs. Workers of different releases share them.
//
// Below `<namespace>\0jobqueue\0<name>\0`:
//
//   job/<id>                        the record: a header in JSON, a line feed, and the encoded data.
//                                   Empty, with a ttl, while the id of a completed job is remembered
//   due/<time><order><kind><id>     the job waits. Time: Unix milliseconds in 12 hexadecimal digits. Order: 5 digits
//                                   for jobs of one millisecond. Kind: `!` due immediately, `@` due at that time
//   active/<worker>/<id>            a worker has claimed the job
//   dead/<id>                       the job has used up its attempts
//
// A job with a record has exactly one of the last three keys, its position. Their values are empty.
import { concatBytes } from '../../base/bytes.ts'
import { checkSize, valueBytesMax } from '../../protocol/kv/fields.ts'
import { decodeText, encodeText } from '../encoding.ts'

/**
 * `waiting` for a free worker, `delayed` until a later time, `active` in a worker, or `dead` after its last attempt.
 */
export type JobState = 'waiting' | 'delayed' | 'active' | 'dead'

/** The number of jobs in each state. */
export type JobCounts = Readonly<Record<JobState, number>>

/** A job that is not completed, as `get` and `dead` return it. */
export interface JobInfo<V> {
  /** The `id` given to `add`, or one that the queue has generated. */
  readonly id: string
  /** Undefined if the schema or encoding of the queue no longer accepts the stored data. */
  readonly data: V | undefined
  /** `waiting`, `delayed`, `active` or `dead`. */
  readonly state: JobState
  /** The number of attempts that have failed. */
  readonly failures: number
  /** Why the last attempt failed; null if none has. */
  readonly error: string | null
  /** When the job is or was due, or when it became dead, in Unix milliseconds. */
  readonly time: number
}

export interface JobHeader {
  /** The key under `due/` or `dead/` that the job has, or had before a worker claimed it. */
  readonly position: string
  readonly time: number
  readonly failures: number
  readonly error: string | null
  /** How long the id stays taken after completion; 0 for not at all. */
  readonly rememberMs: number
}

export interface JobRecord extends JobHeader {
  readonly data: Uint8Array
}

export const idLengthMax = 256
export const errorLengthMax = 1000
/** Leaves room for the longest header, in which JSON may need six bytes for a character. */
export const dataBytesMax = valueBytesMax - 8192
/** The last millisecond that the key of a job can hold, in the year 10889. */
export const timeMax = 16 ** 12 - 1
const orderMax = 16 ** 5 - 1
const lineFeed = 0x0a

export const jobKey = (id: string): string => `job/${id}`
export const deadKey = (id: string): string => `dead/${id}`
export const activeKey = (worker: string, id: string): string => `active/${worker}/${id}`

/** The first key of the jobs that are due at `time` or later. */
export function dueFrom(time: number): string {
  return `due/${time.toString(16).padStart(12, '0')}`
}

export interface DueJob {
  readonly id: string
  readonly time: number
  /** The job has no delay, so it is due even for a worker whose clock is behind that of its producer. */
  readonly isImmediate: boolean
}

/** @param now - Unix milliseconds. */
export function isDue({ time, isImmediate }: DueJob, now: number): boolean {
  return isImmediate || time <= now
}

export function dueKey({ id, time, isImmediate }: DueJob, order: number): string {
  return `${dueFrom(time)}${Math.min(order, orderMax).toString(16).padStart(5, '0')}${isImmediate ? '!' : '@'}${id}`
}

export function parseDueKey(key: string): DueJob {
  return { time: Number.parseInt(key.slice(4, 16), 16), isImmediate: key[21] === '!', id: key.slice(22) }
}

export function parseActiveKey(key: string): { readonly worker: string; readonly id: string } {
  const [, worker = ''] = key.split('/', 2)
  return { worker, id: key.slice(activeKey(worker, '').length) }
}

/** @throws StrettoError TOO_LARGE */
export function encodeJob({ data, ...header }: JobRecord): Uint8Array {
  checkSize('data of the job', data.length, dataBytesMax)
  return concatBytes([encodeText(`${JSON.stringify(header)}\n`), data])
}

/** Null for a completed job. */
export function decodeJob(bytes: Uint8Array): JobRecord | null {
  if (bytes.length === 0) return null
  const end = bytes.indexOf(lineFeed)
  const { position, time, failures, error, rememberMs } = JSON.parse(decodeText(bytes.subarray(0, end))) as JobHeader
  return { position, time, failures, error, rememberMs, data: bytes.subarray(end + 1) }
}
