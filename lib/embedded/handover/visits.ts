// Distinguishes the calls that an application makes to answer HTTP requests from those of its background work.
//
// A call of the store counts as a visit if an HTTP server in this thread is answering a request at that moment. So a
// health check that makes no call is no visit, and neither is a worker that polls a queue between requests.
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { Env } from '../../base/env.ts'
import type { Usage } from './handover-policy.ts'

/**
 * A request is ignored once it is this old. Otherwise one long response, such as a stream of events, would make all
 * background work count as visits.
 */
const requestMsMax = 5_000

/** The recent use of a store by its application. */
export class Visits implements Usage {
  visitedAt: number | null = null
  calledAt: number | null = null
  readonly #env: Pick<Env, 'now'>
  /** When each open request began, oldest first. */
  readonly #requests = new Map<object, number>()

  constructor(env: Pick<Env, 'now'>) {
    this.#env = env
  }

  requestBegan(response: object): void {
    const now = this.#env.now()
    this.#forgetOldRequests(now)
    this.#requests.set(response, now)
  }

  requestEnded(response: object): void {
    this.#requests.delete(response)
  }

  /** Call it with each call of the application. */
  noteCall(): void {
    const now = (this.calledAt = this.#env.now())
    this.#forgetOldRequests(now)
    if (this.#requests.size > 0) this.visitedAt = now
  }

  /** Drops the requests that are too old. That includes aborted ones, whose end Node does not report. */
  #forgetOldRequests(now: number): void {
    for (const [response, begunAt] of this.#requests) {
      if (now - begunAt < requestMsMax) return
      this.#requests.delete(response)
    }
  }
}

/** Reports the requests of all HTTP servers in this thread, until `signal` aborts. */
export function watchHttpServers(visits: Visits, signal: AbortSignal): void {
  const listen = (channel: string, field: string, report: (response: object) => void): void => {
    const listener = (message: unknown): void => report((message as Record<string, object>)[field]!)
    subscribe(channel, listener)
    signal.addEventListener('abort', () => unsubscribe(channel, listener))
  }
  listen('http.server.request.start', 'response', response => visits.requestBegan(response))
  listen('http.server.response.finish', 'response', response => visits.requestEnded(response))
  // Node 20 reports nothing on these channels.
  listen('http2.server.stream.start', 'stream', stream => visits.requestBegan(stream))
  listen('http2.server.stream.close', 'stream', stream => visits.requestEnded(stream))
}
