// Distinguishes the calls that an application makes to answer HTTP requests from those of its background work.
//
// A call of the store counts as a visit if an HTTP server in this thread is answering a request at that moment. So a
// health check that makes no call is no visit, and neither is a worker that polls a queue between requests.
//
// A watch belongs to a stream if it began during a request that is still open. Only those watches end when the backup
// has moved away. The others must continue if it returns. Mirrors, locks and queue workers do not report theirs at all.
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { Env } from '../../base/env.ts'
import type { Usage } from './handover-policy.ts'

/**
 * A request is ignored once it is this old. Otherwise one long response, such as a stream of events, would make all
 * background work count as visits.
 */
const requestMsMax = 5_000

/** The response of HTTP/1, or the stream of HTTP/2. Node reports no end of an aborted response, but destroys it. */
interface OpenResponse {
  readonly destroyed: boolean
}

export interface OpenWatch {
  readonly isEnded: boolean
  fail(reason: Error): void
}

/** The recent use of a store by its application. */
export class Visits implements Usage {
  visitedAt: number | null = null
  calledAt: number | null = null
  readonly #env: Pick<Env, 'now'>
  /** When each recent open request began, oldest first. */
  readonly #requests = new Map<OpenResponse, number>()
  /** When each open request began that is too old to be a visit. */
  readonly #oldRequests = new Map<OpenResponse, number>()
  /** A watch may belong to any request that began between these times. */
  readonly #watches = new Map<OpenWatch, { readonly from: number; readonly to: number }>()

  constructor(env: Pick<Env, 'now'>) {
    this.#env = env
  }

  get isAnswering(): boolean {
    this.#ageRequests(this.#env.now())
    const [oldestAt = Infinity] = this.#requests.values()
    return this.visitedAt !== null && oldestAt <= this.visitedAt
  }

  requestBegan(response: OpenResponse): void {
    const now = this.#env.now()
    this.#ageRequests(now)
    this.#requests.set(response, now)
  }

  requestEnded(response: OpenResponse): void {
    this.#oldRequests.delete(response)
    this.#requests.delete(response)
  }

  /** Call it with each call of the application. */
  noteCall(): void {
    const now = (this.calledAt = this.#env.now())
    this.#ageRequests(now)
    if (this.#requests.size > 0) this.visitedAt = now
  }

  /**
   * Call it with each new watch.
   * @param since - When the node began to serve. A request of any age may have waited for that, as for its login.
   */
  noteWatch(watch: OpenWatch, since: number): void {
    const now = this.#env.now()
    this.#watches.set(watch, { from: now - since < requestMsMax ? -Infinity : now - requestMsMax, to: now })
  }

  /** Returns the watches that belong to open requests. Each watch is examined only once. */
  takeStreams(): OpenWatch[] {
    const open = [...this.#oldRequests, ...this.#requests].filter(([response]) => !response.destroyed)
    const streams = [...this.#watches].filter(([, { from, to }]) => open.some(([, at]) => at > from && at <= to))
    this.#watches.clear()
    return streams.map(([watch]) => watch)
  }

  /** Frees aborted requests and ended watches. Call it every few seconds. */
  forgetEnded(): void {
    for (const response of this.#oldRequests.keys()) if (response.destroyed) this.#oldRequests.delete(response)
    for (const watch of this.#watches.keys()) if (watch.isEnded) this.#watches.delete(watch)
  }

  #ageRequests(now: number): void {
    for (const [response, begunAt] of this.#requests) {
      if (now - begunAt < requestMsMax) return
      this.#requests.delete(response)
      this.#oldRequests.set(response, begunAt)
    }
  }
}

/** Reports the requests of all HTTP servers in this thread, until `signal` aborts. */
export function watchHttpServers(visits: Visits, signal: AbortSignal): void {
  const listen = (channel: string, field: string, report: (response: OpenResponse) => void): void => {
    const listener = (message: unknown): void => report((message as Record<string, OpenResponse>)[field]!)
    subscribe(channel, listener)
    signal.addEventListener('abort', () => unsubscribe(channel, listener))
  }
  listen('http.server.request.start', 'response', response => visits.requestBegan(response))
  listen('http.server.response.finish', 'response', response => visits.requestEnded(response))
  // Node 20 reports nothing on these channels.
  listen('http2.server.stream.start', 'stream', stream => visits.requestBegan(stream))
  listen('http2.server.stream.close', 'stream', stream => visits.requestEnded(stream))
}
