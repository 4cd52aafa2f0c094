// A simulated bucket that answers the requests of S3: slowly, and with every fault that its callers must bear.
import { setMaxListeners } from 'node:events'
import type { ObjectStore } from '../../../lib/backup/stores/object-store.ts'
import { type S3Answer, type S3Request, S3Store, type SendS3Request } from '../../../lib/backup/stores/s3-store.ts'
import type { Env } from '../../../lib/base/env.ts'
import type { Random } from '../../../lib/base/random.ts'
import type { Scheduler } from '../../../lib/sim/world/scheduler.ts'

const url = 's3://simulated'
/** Where the objects of a host with a mistyped URL go. */
export const mistypedPrefix = 'mistyped/'
const faults = ['slow', 'busy', 'conflict', 'lost request', 'lost answer', 'duplicate'] as const
type Fault = (typeof faults)[number]
/** Between two parts of a slow answer. */
const partMs = 1_000

/** The objects of a bucket, and the answers of a service without faults. */
export class MemoryBucket {
  readonly objects = new Map<string, Uint8Array>()
  /** Keys in one page of a listing. */
  pageKeys = 1_000
  /** Writes are refused that would make the bucket larger than this. */
  bytesMax = Number.POSITIVE_INFINITY

  get bytes(): number {
    let bytes = 0
    for (const object of this.objects.values()) bytes += object.length
    return bytes
  }

  answer({ method, key, query, headers, body = new Uint8Array() }: S3Request): S3Answer {
    const { objects } = this
    if (query !== undefined) return this.#list(query)
    if (method === 'GET')
      return objects.has(key) ? { status: 200, bytes: objects.get(key)! } : s3Fault(404, 'NoSuchKey')
    if (method === 'DELETE') objects.delete(key)
    else if (headers?.['if-none-match'] === '*' && objects.has(key)) return s3Fault(412, 'PreconditionFailed')
    else if (Number.isFinite(this.bytesMax) && this.bytes + body.length > this.bytesMax)
      return s3Fault(403, 'QuotaExceeded')
    else objects.set(key, body)
    return { status: method === 'DELETE' ? 204 : 200, bytes: new Uint8Array() }
  }

  /** A bucket with the objects of this moment. */
  frozen(): MemoryBucket {
    const bucket = new MemoryBucket()
    for (const [name, bytes] of this.objects) bucket.objects.set(name, bytes)
    return bucket
  }

  /** A store that answers immediately, for checks. */
  reader(env: Pick<Env, 'after' | 'random'>): ObjectStore {
    const send = (request: S3Request): Promise<S3Answer> => Promise.resolve(this.answer(request))
    return storeOf(send, env, new AbortController().signal)
  }

  #list(query: NonNullable<S3Request['query']>): S3Answer {
    const { prefix = '', delimiter } = query
    const after = query['continuation-token'] ?? query['start-after'] ?? ''
    const entries = new Set<string>()
    for (const key of this.objects.keys()) {
      const end = delimiter === undefined ? -1 : key.indexOf(delimiter, prefix.length)
      const entry = end === -1 ? key : key.slice(0, end + 1)
      if (key.startsWith(prefix) && entry > after) entries.add(entry)
    }
    const page = [...entries].toSorted().slice(0, Math.min(this.pageKeys, Number(query['max-keys'] ?? this.pageKeys)))
    const isTruncated = page.length < entries.size
    const elements = page.map(entry => {
      const text = encodeURIComponent(entry)
      return entry.endsWith('/')
        ? `<CommonPrefixes><Prefix>${text}</Prefix></CommonPrefixes>`
        : `<Contents><Key>${text}</Key></Contents>`
    })
    const token = isTruncated ? `<NextContinuationToken>${page.at(-1)}</NextContinuationToken>` : ''
    const text = `<ListBucketResult><IsTruncated>${isTruncated}</IsTruncated>${elements.join('')}${token}</ListBucketResult>`
    return { status: 200, bytes: Buffer.from(text) }
  }
}

function storeOf(
  send: SendS3Request,
  env: Pick<Env, 'after' | 'random'>,
  signal: AbortSignal,
  prefix = ''
): ObjectStore {
  // A restore has many requests in progress, and each listens to the signal.
  setMaxListeners(0, signal)
  return new S3Store({ url: prefix === '' ? url : `${url}/${prefix}`, prefix, send, env, signal })
}

export function s3Fault(status: number, code: string): S3Answer {
  return { status, bytes: Buffer.from(`<Error><Code>${code}</Code></Error>`) }
}

/** A `MemoryBucket` with delays and faults in virtual time. */
export class SimBucket extends MemoryBucket {
  /** Share of the requests that meet a fault. */
  faultChance = 0
  /** Longest delay of a slow request. */
  slowMs = 3_000
  /** When the slow requests were sent. */
  readonly slowAt: number[] = []
  /** Every request is answered with 503. */
  isAway = false
  /** Every listing breaks off. */
  cutsListings = false
  /** The hosts whose requests all fail. */
  readonly cutHosts = new Set<string>()
  /** The hosts whose credentials the bucket does not accept. */
  readonly refusedHosts = new Set<string>()
  /** The hosts that have only a part of the permissions. Reads include listings, and replacements include removals. */
  readonly refusedParts = new Map<string, 'listings' | 'reads' | 'replacements'>()
  /** The hosts whose next process names another location in this bucket. */
  readonly mistypedHosts = new Set<string>()
  /** Share of the requests that get no answer. Half of them still take effect, up to `lateMs` later. */
  hangChance = 0
  lateMs = 30_000
  /** A write of an object is refused within this time after the last one, as Google Cloud Storage and R2 may do. */
  writeIntervalMs = 0
  /** Called with each request that a host sends. Returns its additional delay in milliseconds. */
  onRequest: (request: S3Request, host: string) => number = () => 0
  /** Returns how long the answer to a request trickles in, as that of a large object does. */
  transferMsOf: (request: S3Request) => number = () => 0
  readonly #writableAt = new Map<string, number>()
  readonly #world: Scheduler
  readonly #random: Random

  constructor(world: Scheduler) {
    super()
    this.#world = world
    this.#random = world.random('object store')
  }

  /** The production store of one process. A request takes effect even if the process dies before the answer. */
  connect(env: Env, signal: AbortSignal, host = ''): ObjectStore {
    const send: SendS3Request = (request, open, progressed) =>
      new Promise((resolve, reject) => {
        signal.throwIfAborted()
        const delayMs = this.onRequest(request, host)
        if (this.hangChance > 0 && this.#random.chance(this.hangChance)) {
          if (this.#random.chance(0.5))
            this.#world.after(this.#random.below(this.lateMs), null, () => void this.answer(request))
          return
        }
        const fault = this.#random.chance(this.faultChance) ? faults[this.#random.below(faults.length)]! : null
        if (fault === 'slow') this.slowAt.push(this.#world.now)
        this.#world.after(delayMs + 1 + this.#random.below(fault === 'slow' ? this.slowMs : 20), null, () => {
          const isCut = this.cutsListings && request.query !== undefined
          const answer = this.#refuses(host, request)
            ? s3Fault(403, 'InvalidAccessKeyId')
            : this.#answerWith(this.isAway || this.cutHosts.has(host) ? 'busy' : isCut ? 'lost answer' : fault, request)
          const deliver = (leftMs: number): void => {
            if (answer === null) return reject(new Error('the connection was lost'))
            if (leftMs <= 0 || answer.status !== 200 || open.aborted) return resolve(answer)
            progressed()
            env.after(Math.min(leftMs, partMs), () => deliver(leftMs - partMs))
          }
          env.defer(() => deliver(this.transferMsOf(request)))
        })
      })
    return storeOf(send, env, signal, this.mistypedHosts.has(host) ? mistypedPrefix : '')
  }

  override answer(request: S3Request): S3Answer {
    const { method, key, headers } = request
    const isRefused = headers?.['if-none-match'] === '*' && this.objects.has(key)
    if (method === 'PUT' && this.writeIntervalMs > 0 && !isRefused) {
      const { now } = this.#world
      if (now < (this.#writableAt.get(key) ?? 0)) return s3Fault(429, 'SlowDown')
      this.#writableAt.set(key, now + this.writeIntervalMs)
    }
    return super.answer(request)
  }

  #refuses(host: string, { method, key, query, headers }: S3Request): boolean {
    const part = this.refusedParts.get(host)
    const replaces = method === 'PUT' && headers?.['if-none-match'] === undefined && this.objects.has(key)
    if (part === 'replacements' && (replaces || method === 'DELETE')) return true
    return (
      this.refusedHosts.has(host) || (part === 'reads' ? method === 'GET' : part === 'listings' && query !== undefined)
    )
  }

  /** Null if no answer arrives. */
  #answerWith(fault: Fault | null, request: S3Request): S3Answer | null {
    if (fault === 'busy') return s3Fault(503, 'SlowDown')
    if (fault === 'lost request') return null
    if (fault === 'conflict' && request.headers?.['if-none-match'] === '*')
      return s3Fault(409, 'ConditionalRequestConflict')
    const answer = this.answer(request)
    if (fault === 'duplicate') this.#world.after(this.#random.below(500), null, () => void this.answer(request))
    if (fault !== 'lost answer') return answer
    // S3 sends the status of a listing before its content, which may then break off.
    return request.query === undefined
      ? null
      : { ...answer, bytes: answer.bytes.slice(0, this.#random.below(answer.bytes.length)) }
  }
}
