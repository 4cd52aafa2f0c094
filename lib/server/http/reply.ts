// Sends HTTP responses, each with its length, and logs what they do not reveal: internal errors and
// interrupted backups.
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Env } from '../../base/env.ts'
import { type ErrorCode, StrettoError } from '../../base/errors/errors.ts'
import type { FaultReport } from '../../base/process/guard.ts'
import { isEntry, jsonOfEntry } from '../../node/json-entry.ts'
import { LineLimit, type NodeLog } from '../../node/run/log.ts'
import { stoppingReason } from '../../node/status.ts'

/** A response with a JSON body. */
export interface JsonReply {
  readonly status: number
  readonly body: object
  readonly headers?: Readonly<Record<string, string | number>>
}

const statusOfCode: Readonly<Partial<Record<ErrorCode, number>>> = {
  BAD_REQUEST: 400,
  COMPACTED: 400,
  FUTURE_REVISION: 400,
  UNAUTHENTICATED: 401,
  PERMISSION_DENIED: 403,
  LEASE_NOT_FOUND: 404,
  CONDITION_FAILED: 409,
  FENCED: 409,
  TOO_LARGE: 413,
  TIMED_OUT: 504,
  QUOTA_EXCEEDED: 507
}

/** Also takes the rest of a body that is not needed. */
export function reply(
  request: IncomingMessage,
  response: ServerResponse,
  { status, body, headers = {} }: JsonReply
): void {
  if (response.destroyed) return
  for (const [name, value] of Object.entries(headers)) response.setHeader(name, value)
  // For Basic, a browser asks for user and password. A page that has a form of its own says so with this header.
  const scheme = request.headers['x-requested-with'] === undefined ? 'Basic' : 'Bearer'
  if (status === 401) response.setHeader('www-authenticate', `${scheme} realm="stretto", charset="UTF-8"`)
  if ('retryAfterMs' in body) response.setHeader('retry-after', Math.ceil(Number(body.retryAfterMs) / 1_000))
  // Many clients read the response only after they have sent everything, and a closed connection would discard it. The
  // request timeout of the server bounds the time.
  if (!request.complete) request.resume()
  if (status === 304) response.writeHead(status).end()
  else sendJson(response, status, body)
}

/** The error of a request that needs a running node. */
export function notServingError(isLive: boolean, reasons: readonly string[]): StrettoError {
  const state = isLive ? 'this node is still starting' : 'this node has stopped'
  const parts = reasons.includes(stoppingReason) ? ['this node is stopping'] : [state, reasons.join('; ')]
  return new StrettoError('UNAVAILABLE', parts.filter(text => text !== '').join(': '), {
    fate: 'not-applied',
    retryAfterMs: 1_000
  })
}

/** An internal error is answered without its message, which may contain private data: `report` gets it. */
export function replyWithError(
  request: IncomingMessage,
  response: ServerResponse,
  error: unknown,
  report: FaultReport
): void {
  if (!(error instanceof StrettoError)) report(error as Error)
  if (response.headersSent) response.destroy()
  else reply(request, response, answerOfError(error))
}

export function answerOfError(error: unknown): JsonReply {
  if (!(error instanceof StrettoError))
    return { status: 500, body: { error: 'this node could not answer', fate: 'unknown' } }
  const { code, fate, message, reason, operationId, retryAfterMs, current } = error
  const body: Record<string, unknown> = { error: message, code, fate }
  if (reason !== undefined) body['reason'] = reason
  if (operationId !== undefined) body['operationId'] = operationId
  if (retryAfterMs !== undefined) body['retryAfterMs'] = retryAfterMs
  if (current !== undefined) body['current'] = isEntry(current) ? jsonOfEntry(current) : null
  // A bug in a rule has the code BAD_REQUEST, but is not the fault of the caller.
  return { status: reason === 'rule-failed' ? 500 : (statusOfCode[code] ?? 503), body }
}

export function sendJson(response: ServerResponse, status: number, body: object): void {
  send(response, status, 'application/json; charset=utf-8', `${JSON.stringify(body)}\n`)
}

export function send(response: ServerResponse, status: number, type: string, body: string): void {
  response.statusCode = status
  response.setHeader('content-type', type)
  response.setHeader('content-length', Buffer.byteLength(body))
  response.end(body)
}

/** Clients can repeat a request that fails. */
const intervalMs = 10_000

export function createFaultLog(env: Pick<Env, 'now'>, log: NodeLog): FaultReport {
  const limit = new LineLimit(1, intervalMs)
  return error => {
    if (!limit.admits(env.now())) return
    log.warn({ event: 'http', err: error, suppressed: limit.takeSuppressed() }, error.message)
  }
}
