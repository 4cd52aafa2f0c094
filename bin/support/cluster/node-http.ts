// Sends requests without a body to the HTTP port of nodes, with TLS where a client would use it.

import { Agent, type ClientRequest, get, type IncomingMessage, type RequestOptions } from 'node:http'
import { get as getSecurely, Agent as SecureAgent } from 'node:https'
import type { ConnectionOptions } from 'node:tls'
import { type ErrorCode, StrettoError } from '../../../lib/base/errors/errors.ts'
import { clientEnv } from '../../../lib/base/process/client-env.ts'
import { parseEndpoint } from '../../../lib/client/connection/endpoints.ts'
import { dialledHostHeader } from '../../../lib/network/dialled-host.ts'
import { DialLookup, threadResolver } from '../../../lib/network/dns/dial-lookup.ts'
import { challengeHeader, createProof, proofHeader } from '../../../lib/network/secret-proof.ts'
import { defaultDialOptions } from '../../../lib/network/tls/context.ts'
import { clientDialling } from '../../../lib/network/tls/dial.ts'
import { dialFault } from '../../../lib/network/tls/fault-text.ts'
import { parseAddress } from '../../../lib/options/address.ts'
import { readEndpoints } from '../options/client-options.ts'
import { authorizationOf, type Login } from '../options/login-options.ts'
import { clientTlsOf, commandTlsTerms, type TlsOptions } from '../options/tls-options.ts'

const answerBytesMax = 4_194_304
const loginErrors: ReadonlyMap<number, ErrorCode> = new Map([
  [401, 'UNAUTHENTICATED'],
  [403, 'PERMISSION_DENIED']
])

/** A request that has been sent. */
export interface SentRequest {
  destroy(error?: Error): void
}

interface RequestTerms {
  readonly method?: 'POST' | undefined
  /** Longest time without data. */
  readonly timeoutMs?: number
}

/** The HTTP client of the commands, with their login and TLS options. */
export class NodeHttp {
  /** `host:port` of each node that was given. */
  readonly endpoints: readonly string[]
  readonly #secure: Map<string, boolean>
  /**
   * Endpoints without a scheme: if their nodes speak no TLS, they are asked without it, as long as no secret is sent.
   */
  readonly #undecided: ReadonlySet<string>
  readonly #tls: () => ConnectionOptions
  readonly #headers: Readonly<Record<string, string>>
  readonly #peerSecret: Uint8Array | undefined
  /** Why a node cannot be asked before an option changes; null if none was found that refuses. */
  refusal: StrettoError | null = null

  /** @throws UsageError, StrettoError BAD_REQUEST */
  constructor(options: TlsOptions & { readonly endpoints?: string }, login: Login = {}) {
    const authorization = authorizationOf(login)
    this.#headers = authorization === undefined ? {} : { authorization }
    this.#peerSecret = login.peerSecret
    const tls = clientTlsOf(options)
    const texts = readEndpoints(options.endpoints)
    const given = texts.map(text => parseEndpoint(text, true, tls && 'wss'))
    const hosts = given.map(({ text }) => parseAddress(text).host)
    this.#tls = tls === undefined ? defaultDialOptions : clientDialling(tls, { ...commandTlsTerms, hosts })
    const isOpen = authorization === undefined && tls === undefined
    this.#undecided = new Set(isOpen ? texts.map(text => text.trim()) : [])
    this.#secure = new Map(given.map(({ text, scheme }) => [text, scheme === 'wss']))
    this.endpoints = [...this.#secure.keys()]
  }

  /** Repeats a request without TLS if the node speaks none and the endpoint does not ask for it. `ask` calls `get`. */
  async ask<T>(endpoint: string, ask: () => Promise<T>): Promise<T> {
    const wasSecure = this.#isSecure(endpoint)
    try {
      return await ask()
    } catch (error) {
      if (this.#isSecure(endpoint) === wasSecure) throw error
      return ask()
    }
  }

  /** A node that was not given speaks what the first one speaks. */
  #isSecure(endpoint: string): boolean {
    return this.#secure.get(endpoint) ?? this.#secure.get(this.endpoints[0]!)!
  }

  /** `fail` gets errors that name the cause. */
  get(
    endpoint: string,
    path: string,
    respond: (response: IncomingMessage) => void,
    fail: (error: Error) => void,
    { method, timeoutMs }: RequestTerms = {}
  ): SentRequest {
    const secret = this.#peerSecret
    const terms = { agent: false, headers: this.#headers, method, timeout: timeoutMs }
    if (secret === undefined) return this.#send(endpoint, path, terms, respond, fail)
    // A challenge is valid only on the connection that has asked for it.
    const agent = new (this.#isSecure(endpoint) ? SecureAgent : Agent)({ keepAlive: true, maxSockets: 1 })
    const address = `${this.#isSecure(endpoint) ? 'wss' : 'ws'}://${endpoint}`
    const prove = (response: IncomingMessage): void => {
      const challenge = response.headers[challengeHeader]
      const proof =
        typeof challenge === 'string' ? { [proofHeader]: createProof(clientEnv(), [secret], challenge, address) } : {}
      const headers = { ...this.#headers, ...proof, connection: 'close' }
      response.on('error', () => {}).resume()
      request = this.#send(endpoint, path, { ...terms, agent, headers }, respond, fail)
    }
    const asking = { agent, headers: { [challengeHeader]: 'new' }, timeout: timeoutMs }
    let request = this.#send(endpoint, '/livez', asking, prove, fail)
    return {
      destroy: error => {
        if (error !== undefined) fail(error)
        request.destroy(error)
        agent.destroy()
      }
    }
  }

  #send(
    endpoint: string,
    path: string,
    terms: Omit<RequestOptions, 'headers'> & { readonly headers: Readonly<Record<string, string>> },
    respond: (response: IncomingMessage) => void,
    fail: (error: Error) => void
  ): ClientRequest {
    const isSecure = this.#isSecure(endpoint)
    const answered = (response: IncomingMessage): void => {
      if (response.statusCode !== 426) return respond(response)
      response.destroy()
      fail(this.#refused(`${endpoint} speaks TLS: write wss://${endpoint}`))
    }
    const dns = new DialLookup()
    const url = `${isSecure ? 'https' : 'http'}://${endpoint}${path}`
    const options = { ...terms, headers: { ...dialledHostHeader(url), ...terms.headers }, lookup: dns.lookup }
    const request = isSecure ? getSecurely(url, { ...options, ...this.#tls() }, answered) : get(url, options, answered)
    request.on('close', () => dns.end())
    request.on('timeout', () => request.destroy(timeoutError(endpoint)))
    request.on('error', error => {
      const fault = isSecure ? dialFault(error, endpoint) : null
      if (
        fault?.kind === 'speaks-plaintext' &&
        this.#undecided.has(this.#secure.has(endpoint) ? endpoint : this.endpoints[0]!)
      ) {
        this.#secure.set(endpoint, false)
        return fail(error)
      }
      fail(fault === null ? error : this.#refused(fault.text))
    })
    return request
  }

  /** The error for an answer that was not expected; one about the login ends the command. */
  errorOf({ statusCode = 0 }: IncomingMessage, text: string): Error {
    const code = loginErrors.get(statusCode)
    return code === undefined ? new Error(text) : this.#refused(text, code)
  }

  #refused(text: string, code: ErrorCode = 'BAD_REQUEST'): StrettoError {
    const error = new StrettoError(code, text, { fate: 'not-applied' })
    this.refusal ??= error
    return error
  }

  /**
   * Accepts any HTTP status but those for a missing login or permission.
   * Rejects if no valid JSON arrives within the timeout.
   */
  getJson(endpoint: string, path: string, timeoutMs: number, method?: 'POST'): Promise<unknown> {
    return this.ask(endpoint, () => this.#getJson(endpoint, path, timeoutMs, method))
  }

  #getJson(endpoint: string, path: string, timeoutMs: number, method?: 'POST'): Promise<unknown> {
    let deadline: NodeJS.Timeout | undefined
    const answered = new Promise((resolve, reject) => {
      const respond = (response: IncomingMessage): void => {
        const parts: Buffer[] = []
        let length = 0
        response.on('data', (part: Buffer) => {
          length += part.length
          if (length > answerBytesMax) response.destroy(new Error('the response is too large'))
          else parts.push(part)
        })
        response.on('error', reject)
        response.on('end', () => {
          try {
            const answer: unknown = JSON.parse(Buffer.concat(parts).toString())
            if (!loginErrors.has(response.statusCode ?? 0)) resolve(answer)
            else
              reject(this.errorOf(response, `${endpoint}: ${String((answer as { readonly error?: unknown }).error)}`))
          } catch {
            reject(new Error(`${endpoint} is not a stretto node`))
          }
        })
      }
      const request = this.get(endpoint, path, respond, reject, { method })
      deadline = setTimeout(() => request.destroy(timeoutError(endpoint)), timeoutMs)
    })
    return answered.finally(() => clearTimeout(deadline))
  }
}

function timeoutError(endpoint: string): Error {
  const problem = threadResolver().problemOf(endpoint.replace(/:\d+$/, '').toLowerCase())
  return new Error(problem === null ? 'no response in time' : `no response in time; ${problem}`)
}
