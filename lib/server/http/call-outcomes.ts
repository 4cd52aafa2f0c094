// Tells `Patience` how the calls over HTTP end.
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Patience } from '../../base/patience.ts'
import { clientTimeoutMsDefault } from '../../client/session-client.ts'

/** The calls for keys or for a machine. The first group matches those that only read, whatever their method is. */
const callPath = /^\/(?:(v1\/query\/|v3\w*\/kv\/range)|v1\/call\/|v1\/kv\/|v3\w*\/kv\/)/
/** A refusal that has taken this long is a timeout of the node. */
const timedOutMs = 0.8 * clientTimeoutMsDefault

/** A closed connection alone cancels nothing, because its caller may want no answer. */
export function observeOutcome(
  request: IncomingMessage,
  response: ServerResponse,
  path: string,
  { query, call }: Readonly<Record<'query' | 'call', Patience>>,
  clock: { now(): number } = performance
): void {
  const match = callPath.exec(path)
  if (match === null) return
  const patience = match[1] !== undefined || request.method === 'GET' || request.method === 'HEAD' ? query : call
  const calledAt = clock.now()
  response.on('close', () => {
    const waitedMs = clock.now() - calledAt
    // A caller that leaves during its upload or download has not waited for the node.
    if (!response.headersSent) return void (request.complete && patience.onGivenUp(waitedMs))
    if (response.statusCode < 503) patience.onAnswered()
    else if (waitedMs >= timedOutMs && patience.hasServedFor(waitedMs)) patience.onTimedOut(waitedMs)
  })
}
