// Keeps a continuous backup in a bucket of S3 or of a compatible service: the requests, their answers, and retries.
//
// Signatures and the network are in `s3-endpoint.ts`, so that the simulator can run this file against its own bucket.
import { createHash } from 'node:crypto'
import type { Env } from '../../base/env.ts'
import { errorText, systemErrorCode, UsageError } from '../../base/errors/usage-error.ts'
import { sleep } from '../../base/process/sleep.ts'
import { isUnknownIssuer } from '../../network/tls/fault-text.ts'
import type { ListRange, ObjectStore } from './object-store.ts'

export interface S3Request {
  readonly method: 'GET' | 'PUT' | 'DELETE'
  /** The key of the object; empty for a request about the bucket, such as a listing. */
  readonly key: string
  readonly query?: Readonly<Record<string, string>>
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: Uint8Array
}

export interface S3Answer {
  readonly status: number
  readonly bytes: Uint8Array
  /** The region of the bucket, if the service names one that differs from the configured one. */
  readonly otherRegion?: string
  /** The answer to a DELETE shows that the bucket has versioning, or has had it. */
  readonly isVersioned?: boolean
}

/**
 * Sends one request, once, and waits until `signal` aborts it. Rejects if the connection fails. Calls `progressed`
 * whenever a part of the answer arrives.
 */
export type SendS3Request = (request: S3Request, signal: AbortSignal, progressed: () => void) => Promise<S3Answer>

interface S3StoreParts {
  readonly url: string
  /** The host of a service other than Amazon's, for messages. */
  readonly service?: string | undefined
  /** The prefix of all keys. It is empty, or ends with `/`. */
  readonly prefix: string
  readonly send: SendS3Request
  readonly env: Pick<Env, 'after' | 'random'>
  /** Aborts all requests and pauses. */
  readonly signal: AbortSignal
}

interface RetryPolicy {
  /** Whether the request is sent again after this answer, which is null if the connection has failed. */
  readonly repeatsAfter: (answer: S3Answer | null) => boolean
  /** How long to wait for an answer before each repetition of the request. After the last wait, the request fails. */
  readonly silencesMs: readonly number[]
}

/** Amazon advises repeating a small request after 2 s, and again after 4 s. */
const repeated: RetryPolicy = {
  repeatsAfter: answer => answer === null || isTemporary(answer),
  silencesMs: [2_000, 4_000, 8_000, 16_000, 30_000]
}
/**
 * The policy for a write that must take effect at most once. It is repeated only after status 429, which proves that it
 * had no effect: Google Cloud Storage and R2 answer so to a second write of an object within a second. It fails after
 * 8 s without an answer, so that a stopping node has time for another write before it is killed.
 */
const once: RetryPolicy = { repeatsAfter: answer => answer?.status === 429, silencesMs: [8_000] }
/** The pauses between the attempts double, and add up to 1.5 to 3 s. */
const attemptsMax = 6
const firstPauseMs = 100
/** `fetch` reports no progress of an upload, so each wait is extended by the time that the body takes at 2 Mbit/s. */
const uploadBytesPerMs = 250
const pageKeysMax = 1_000

interface ListPage {
  /** Keys of objects, and common prefixes, which end with `/`. */
  readonly keys: readonly string[]
  /** Continues the listing; null on its last page. */
  readonly token: string | null
}

/** An `ObjectStore` whose objects are under one prefix of an S3 bucket. */
export class S3Store implements ObjectStore {
  readonly url: string
  readonly #parts: S3StoreParts

  constructor(parts: S3StoreParts) {
    this.url = parts.url
    this.#parts = parts
  }

  async put(name: string, bytes: Uint8Array, isOnce = false): Promise<void> {
    const request = this.#putRequest(name, bytes)
    await this.#request(request, ({ status }) => (status === 200 ? true : undefined), isOnce ? once : repeated)
  }

  create(name: string, bytes: Uint8Array): Promise<boolean> {
    const request = this.#putRequest(name, bytes, { 'if-none-match': '*' })
    return this.#request(request, answer => {
      if (refusesConditions(answer)) throw this.#withoutConditions(answer)
      return answer.status === 200 || answer.status === 412 ? answer.status === 200 : undefined
    })
  }

  get(name: string): Promise<Uint8Array | null> {
    return this.#request({ method: 'GET', key: this.#parts.prefix + name }, ({ status, bytes }) => {
      if (status === 200) return bytes
      // Status 404 alone does not prove that the object is absent: a missing bucket or a proxy can cause it too.
      return status === 404 && fieldOf(bytes, 'Code') === 'NoSuchKey' ? null : undefined
    })
  }

  list(prefix: string, { after = '', limit = Number.POSITIVE_INFINITY }: ListRange = {}): Promise<string[]> {
    return this.#list(prefix, after === '' ? {} : { 'start-after': this.#parts.prefix + after }, limit)
  }

  async directories(prefix: string): Promise<string[]> {
    const names = await this.#list(prefix, { delimiter: '/' }, Number.POSITIVE_INFINITY)
    return [...new Set(names.flatMap(name => /^[^/]+(?=\/)/.exec(name.slice(prefix.length)) ?? []))].toSorted()
  }

  async remove(name: string): Promise<void> {
    await this.#delete(name)
  }

  /**
   * Asks in two ways, because each can miss versions. The credentials may not permit reading the bucket's
   * configuration, and MinIO's answer to a removal shows nothing while versioning is suspended.
   */
  async keepsVersions(probe: string): Promise<boolean> {
    const configuration = await this.#request({ method: 'GET', key: '', query: { versioning: '' } }, answer =>
      answer.status !== 200 && isTemporary(answer) ? undefined : answer
    )
    if (configuration.status === 200 && /^(?:Enabled|Suspended)$/.test(fieldOf(configuration.bytes, 'Status') ?? ''))
      return true
    await this.put(probe, Uint8Array.of(0))
    return (await this.#delete(probe)).isVersioned === true
  }

  #delete(name: string): Promise<S3Answer> {
    const request = { method: 'DELETE', key: this.#parts.prefix + name } as const
    return this.#request(request, answer => (answer.status < 300 || answer.status === 404 ? answer : undefined))
  }

  /** Builds a PUT with `Content-MD5`, because a bucket with Object Lock refuses an object without a checksum. */
  #putRequest(name: string, body: Uint8Array, conditions: S3Request['headers'] = {}): S3Request {
    const headers = { ...conditions, 'content-md5': createHash('md5').update(body).digest('base64') }
    return { method: 'PUT', key: this.#parts.prefix + name, headers, body }
  }

  async #list(prefix: string, terms: Readonly<Record<string, string>>, limit: number): Promise<string[]> {
    const root = this.#parts.prefix
    const names: string[] = []
    const query: Record<string, string> = { 'list-type': '2', 'encoding-type': 'url', prefix: root + prefix, ...terms }
    if (limit < pageKeysMax) query['max-keys'] = String(limit)
    for (;;) {
      const { keys, token } = await this.#request({ method: 'GET', key: '', query }, ({ status, bytes }) =>
        status === 200 ? (readListPage(Buffer.from(bytes).toString()) ?? undefined) : undefined
      )
      for (const key of keys) {
        if (!key.startsWith(root + prefix)) throw new Error(`${this.url} has listed an object outside of the prefix`)
        names.push(key.slice(root.length))
      }
      if (token === null || names.length >= limit) return names.slice(0, limit)
      if (token === query['continuation-token']) throw new Error(`${this.url} repeats one page of its listing`)
      query['continuation-token'] = token
    }
  }

  /** Retries temporary faults with growing pauses. `read` returns undefined for an answer that is not a result. */
  async #request<T>(request: S3Request, read: (answer: S3Answer) => T | undefined, policy = repeated): Promise<T> {
    const { env, signal } = this.#parts
    const { repeatsAfter, silencesMs } = policy
    for (let attempt = 1; ; attempt++) {
      let answer: S3Answer | null = null
      try {
        answer = await this.#firstAnswer(request, silencesMs)
      } catch (error) {
        signal.throwIfAborted()
        if (error instanceof UsageError) throw error
        if (attempt === attemptsMax || error instanceof SilenceError || !repeatsAfter(null))
          throw this.#unreachable(error as Error)
      }
      if (answer !== null) {
        const result = read(answer)
        if (result !== undefined) return result
        if (attempt === attemptsMax || !repeatsAfter(answer)) throw this.#refusal(request, answer)
      }
      // Half of the pause is random, so that nodes that were refused together do not retry together.
      const halfMs = (firstPauseMs / 2) * 2 ** (attempt - 1)
      await sleep(env, halfMs + env.random(halfMs), signal)
    }
  }

  /**
   * Resolves with the first answer, and sends the request again while none arrives, because a gateway may have dropped
   * the connection. The earlier requests stay open for two reasons: a service that is merely slow still answers them,
   * and the repetition is forced onto another connection.
   */
  #firstAnswer(request: S3Request, silencesMs: readonly number[]): Promise<S3Answer> {
    const { send, env, signal } = this.#parts
    signal.throwIfAborted()
    const uploadMs = Math.floor((request.body?.length ?? 0) / uploadBytesPerMs)
    const open = new AbortController()
    let stop: () => void
    let cancelTimer = (): void => {}
    return new Promise<S3Answer>((resolve, reject) => {
      let sent = 0
      const restartTimer = (): void => {
        cancelTimer()
        if (!open.signal.aborted) cancelTimer = env.after(silencesMs[sent - 1]! + uploadMs, sendNext)
      }
      const sendNext = (): void => {
        if (sent === silencesMs.length) return reject(new SilenceError(silencesMs.map(ms => ms + uploadMs)))
        sent++
        restartTimer()
        send(request, open.signal, restartTimer).then(resolve, reject)
      }
      stop = () => reject(signal.reason)
      signal.addEventListener('abort', stop)
      sendNext()
    }).finally(() => {
      cancelTimer()
      signal.removeEventListener('abort', stop)
      open.abort()
    })
  }

  #unreachable(error: Error): Error {
    const reason = errorText(error.cause ?? '') || errorText(error)
    const isUntrusted = isUnknownIssuer(systemErrorCode(error.cause ?? error) ?? '')
    const advice = isUntrusted ? '; if the service has a private CA, name its file in NODE_EXTRA_CA_CERTS' : ''
    return new Error(`${this.url} cannot be reached: ${reason}${advice}`, { cause: error })
  }

  #withoutConditions({ status }: S3Answer): UsageError {
    const fault = `${this.#parts.service ?? 'the service'} has no conditional writes (it answers ${status} to If-None-Match)`
    return new UsageError(`${fault}, so two clusters could overwrite each other in ${this.url}: use another service`)
  }

  #refusal({ method }: S3Request, { status, bytes, otherRegion }: S3Answer): Error {
    if (status === 200) return new Error(`${this.url} has answered with an incomplete listing`)
    const region = otherRegion ?? (status === 400 ? fieldOf(bytes, 'Region') : null)
    if (region !== null) return new Error(`${this.url} is in the region ${region}: set AWS_REGION=${region}`)
    return new Error(`${this.url} has refused ${method}: ${status} ${errorOf(bytes)}`)
  }
}

class SilenceError extends Error {
  constructor(silencesMs: readonly number[]) {
    super(`no answer within ${Math.round(silencesMs.reduce((sum, ms) => sum + ms) / 1_000)} s`)
  }
}

/**
 * Whether the answer says that the service has no conditional writes. Backblaze B2 answers 501. Others answer 400, with
 * an error that contains `NotImplemented` or the name of the header.
 */
function refusesConditions({ status, bytes }: S3Answer): boolean {
  return status === 501 || (status === 400 && /NotImplemented|If-None-Match/i.test(errorOf(bytes)))
}

/**
 * Whether a retry may succeed. Status 200 gets here only if a listing was cut short. Status 409 means that another
 * conditional write of the object is in progress, which may yet fail.
 */
function isTemporary({ status, bytes }: S3Answer): boolean {
  if (status === 400) return fieldOf(bytes, 'Code') === 'RequestTimeout'
  return [200, 408, 409, 429].includes(status) || (status >= 500 && status !== 501)
}

/** Reads the answer to ListObjectsV2. Null unless it is complete: a page that was cut short would hide objects. */
export function readListPage(text: string): ListPage | null {
  if (!text.trimEnd().endsWith('</ListBucketResult>')) return null
  const token = /<NextContinuationToken>([^<]+)</.exec(text)?.[1]
  if (token === undefined && text.includes('<IsTruncated>true<')) return null
  const found = text.matchAll(/<(?:Key|CommonPrefixes>\s*<Prefix)>([^<]*)</g)
  try {
    const keys = Array.from(found, ([, key]) => decodeURIComponent(unescaped(key!).replaceAll('+', ' ')))
    return { keys, token: token === undefined ? null : unescaped(token) }
  } catch {
    return null
  }
}

const entities: Readonly<Record<string, string>> = { amp: '&', lt: '<', gt: '>', quot: '"', apos: "'" }

function unescaped(text: string): string {
  return text.replaceAll(
    /&(?:#(\d{1,4})|(amp|lt|gt|quot|apos));/g,
    (_, code: string | undefined, name: string) => entities[name] ?? String.fromCharCode(Number(code))
  )
}

function errorOf(bytes: Uint8Array): string {
  return ['Code', 'Message'].flatMap(field => fieldOf(bytes, field) ?? []).join(': ')
}

/** The text of an element in the XML of an error. */
function fieldOf(bytes: Uint8Array, name: string): string | null {
  return new RegExp(`<${name}>([^<]*)<`).exec(Buffer.from(bytes).toString())?.[1] ?? null
}
