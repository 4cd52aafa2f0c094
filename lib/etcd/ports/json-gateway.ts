// etcd's API with JSON over HTTP/1.1: POST /v3/kv/range and others.
import { once } from 'node:events'
import { type IncomingMessage, type ServerResponse, STATUS_CODES } from 'node:http'
import { TLSSocket } from 'node:tls'
import { shorten } from '../../base/errors/message-text.ts'
import type { ReadBody } from '../../base/process/http-body.ts'
import { timeoutMsDefault } from '../default-timeout.ts'
import type { Router } from '../endpoint.ts'
import { EtcdError, grpcCode, toEtcdError } from '../errors.ts'
import { etcdVersion, type NodeView } from '../node-view.ts'
import { callOfPath } from './json-paths.ts'

/** Clients ask it first, to learn which paths there are. */
const versionPath = '/version'
const healthPath = '/health'
/** Some clients write the name that it had before. */
const prefix = /^\/v3(?:beta)?\//
const query = /\?.*$/

/** All other codes have the status 500. */
const statusOf: Readonly<Record<number, number>> = {
  [grpcCode.invalidArgument]: 400,
  [grpcCode.failedPrecondition]: 400,
  [grpcCode.outOfRange]: 400,
  [grpcCode.unauthenticated]: 401,
  [grpcCode.permissionDenied]: 403,
  [grpcCode.notFound]: 404,
  [grpcCode.resourceExhausted]: 429,
  [grpcCode.unimplemented]: 501,
  [grpcCode.unavailable]: 503
}

export function answersPath(path: string): boolean {
  return path === versionPath || path === healthPath || prefix.test(path)
}

/** Answers a request for a path of this API. A response is ended if the client reads none of it for `unreadMsMax`. */
export async function serveJson(
  router: Router,
  node: NodeView,
  request: IncomingMessage,
  readBody: ReadBody,
  response: ServerResponse,
  unreadMsMax: number
): Promise<void> {
  const ended = new AbortController()
  response.on('close', () => ended.abort())
  response.setHeader('content-type', 'application/json')
  try {
    const path = (request.url ?? '').replace(query, '')
    if (!prefix.test(path)) return void response.end(JSON.stringify(pages[path]!(node, response)))
    const name = callAt(path)
    if (request.method !== 'POST') throw new EtcdError('unimplemented', 'use POST')
    const endpoint = await router.find(name, request)
    const isSecure = request.socket instanceof TLSSocket
    const context = { timeout: timeoutMsDefault, signal: ended.signal, isSecure }
    const sent = await readBody()
    const body = sent.length === 0 ? Buffer.from('{}') : sent
    let drained: Promise<unknown> | null = null
    const write = async (text: Uint8Array | string): Promise<void> => {
      if (response.write(text)) return
      // One wait for all parts of a response. The end of the call ends it: a closed response emits no further events.
      drained ??= once(response, 'drain', context)
        .catch(() => {})
        .finally(() => (drained = null))
      await drained
    }
    if (!endpoint.isStream) {
      const pieces = await endpoint.json(body, context)
      // Without a listener, Node closes the connection when it has accepted nothing for this time.
      // With TLS, Node sees only whole writes.
      response.setTimeout(unreadMsMax)
      if (pieces.length === 1) return void response.end(pieces[0])
      for (const piece of pieces) {
        if (context.signal.aborted) return
        await write(piece)
      }
      return void response.end()
    }
    const send = (text: Uint8Array): Promise<void> => write(`{"result":${Buffer.from(text).toString()}}\n`)
    await endpoint.json(only(body), send, context)
    response.end()
  } catch (error) {
    if (!ended.signal.aborted) router.onFailed?.(error)
    const { status, body } = errorOf(error, response.headersSent)
    request.resume()
    if (response.headersSent) return void response.end(`${JSON.stringify(body)}\n`)
    response.statusCode = status
    response.end(JSON.stringify(body))
  }
}

/** The name of the call at this address. @throws EtcdError */
export function callAt(url: string): string {
  const path = url.replace(query, '')
  const name = callOfPath.get(path.replace(prefix, ''))
  if (name === undefined) throw new EtcdError('notFound', `this server does not implement ${shorten(path, 200)}`)
  return name
}

/**
 * The response for an error; `inStream`: after other responses. Clients of different versions read different fields.
 */
export function errorOf(error: unknown, inStream: boolean): { readonly status: number; readonly body: object } {
  const { code, message } = toEtcdError(error)
  const status = statusOf[code] ?? 500
  const body = { error: message, message, code, details: [] }
  if (!inStream) return { status, body }
  return { status, body: { error: { ...body, grpc_code: code, http_code: status, http_status: STATUS_CODES[status] } } }
}

const pages: Readonly<Record<string, (node: NodeView, response: ServerResponse) => object>> = {
  [versionPath]: () => ({ etcdserver: etcdVersion, etcdcluster: etcdVersion }),
  [healthPath]: (node, response) => {
    const [reason = ''] = node.status().details.reasons
    if (reason !== '') response.statusCode = 503
    return { health: String(reason === ''), reason }
  }
}

async function* only<T>(item: T): AsyncGenerator<T> {
  yield item
}
