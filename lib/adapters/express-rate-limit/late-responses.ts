// Notices responses that finish after the rate-limit window in which their request was counted.
//
// With `skipSuccessfulRequests` or `skipFailedRequests`, express-rate-limit takes a request back when its response has
// finished, and names only the client. Older releases of it do so even if the window has ended, which would give the
// client additional requests in its next window. Node announces a finished response just before the limiter reacts to
// it, and the request carries the `resetTime` that the store has returned, which identifies its window.
import { subscribe } from 'node:diagnostics_channel'

type LimitedRequest = Readonly<Record<string, { readonly resetTime?: Date } | undefined>>

/** The properties of requests in which limiters keep their results. */
const propertyNames = new Set<string>()
/** What to do if the request with this `resetTime` finishes late. */
const lateHandlers = new WeakMap<Date, () => void>()

/** Recognizes a `decrement` that belongs to a window which has already ended. */
export class LateResponses {
  /** Clients with a late response in this turn of the event loop. */
  readonly #clients = new Set<string>()

  /** @param propertyName - The option `requestPropertyName` of the limiter. */
  constructor(propertyName: string) {
    if (propertyNames.size === 0) subscribe('http.server.response.finish', noticeResponse)
    propertyNames.add(propertyName)
  }

  /** Watches for the response to the request for which the store returns this very `resetTime`. */
  track(client: string, resetTime: Date): void {
    lateHandlers.set(resetTime, () => {
      this.#clients.add(client)
      setImmediate(() => this.#clients.delete(client))
    })
  }

  /** Whether a late response to the client has finished in this turn of the event loop. */
  hasJustFinished(client: string): boolean {
    return this.#clients.has(client)
  }
}

function noticeResponse(message: unknown): void {
  const { request } = message as { readonly request: LimitedRequest }
  for (const name of propertyNames) {
    const resetTime = request[name]?.resetTime
    if (resetTime !== undefined && Number(resetTime) <= Date.now()) lateHandlers.get(resetTime)?.()
  }
}
