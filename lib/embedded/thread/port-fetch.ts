// Sends the requests of a node's thread to its bucket through the `fetch` of the application.
//
// An application can give `fetch` a dispatcher of its own, usually for a proxy. That object cannot be copied to another
// thread, so the requests have to be made in the application's thread. This detour is used only if there is such a
// dispatcher, because it makes the backup wait whenever the application blocks its event loop.
import { isDeepStrictEqual, types } from 'node:util'
import { MessageChannel, type MessagePort } from 'node:worker_threads'
import { overHttp1 } from '../../backup/stores/s3-endpoint.ts'
import { fetchVerified } from '../../backup/stores/verified-fetch.ts'
import { isBytes } from '../../base/bytes.ts'
import { proxyVariables } from './process-settings.ts'
import { fromSentError, type SentError, toSentError } from './sent-error.ts'

export interface FetchCall {
  readonly kind: 'fetch'
  readonly url: string
  readonly init: RequestInit
  /** Carries the answer. The caller closes it to abort the request. */
  readonly port: MessagePort
}

/** Status and headers come first, then the body in pieces, so that the caller sees the progress of a slow download. */
type FetchAnswer = { readonly response: ResponseInit } | Uint8Array | 'end' | { readonly error: SentError }

const statusesWithoutBody = new Set([204, 205, 304])

/** Whether the application has given `fetch` a dispatcher that a new thread would not have. */
export function hasOwnDispatcher(): boolean {
  const globals = globalThis as Record<symbol, object | undefined>
  // Releases of Node.js keep the global dispatcher under different symbols, so both are checked.
  return [1, 2].some(version => isCustom(globals[Symbol.for(`undici.globalDispatcher.${version}`)]))
}

function isCustom(dispatcher: object | undefined): boolean {
  if (dispatcher === undefined) return false
  if (types.isProxy(dispatcher)) return true
  const Class = dispatcher.constructor as new () => object
  // This wrapper only forwards to the dispatcher under the other symbol, which is checked separately.
  if (Class.name === 'Dispatcher1Wrapper') return false
  if (Class.name === 'EnvHttpProxyAgent') return proxyVariables() === null
  return Class.name !== 'Agent' || !isDeepStrictEqual(agentOptionsOf(dispatcher), agentOptionsOf(new Class()))
}

function agentOptionsOf(agent: object): unknown {
  const key = Object.getOwnPropertySymbols(agent).find(({ description }) => description === 'options')
  // If the options cannot be found, a unique value makes the agent count as a custom one, which is the safe choice.
  return key === undefined ? Symbol('unknown') : (agent as Record<symbol, unknown>)[key]
}

/** The `fetch` for the thread of the node. */
export function createPortFetch(post: (call: FetchCall) => void): typeof fetch {
  return (url, { signal, headers, ...init } = {}) =>
    new Promise((resolve, reject) => {
      signal?.throwIfAborted()
      const { port1: port, port2: otherEnd } = new MessageChannel()
      let pieces: ReadableStreamDefaultController<Uint8Array>
      const body = new ReadableStream<Uint8Array>({ start: controller => void (pieces = controller) })
      const end = (error: Error | null): void => {
        signal?.removeEventListener('abort', abort)
        port.off('message', receive).close()
        if (error === null) return pieces.close()
        pieces.error(error)
        reject(error)
      }
      const abort = (): void => end(signal!.reason as Error)
      const receive = (answer: FetchAnswer): void => {
        if (answer === 'end') end(null)
        else if (isBytes(answer)) pieces.enqueue(answer)
        else if ('error' in answer) end(fromSentError(answer.error))
        else resolve(new Response(statusesWithoutBody.has(answer.response.status!) ? null : body, answer.response))
      }
      signal?.addEventListener('abort', abort)
      port.on('message', receive)
      const plain = { ...init, headers: [...new Headers(headers)] }
      post({ kind: 'fetch', url: (url as URL | string).toString(), init: plain, port: otherEnd })
    })
}

/** Makes a request for the node, and sends the answer back. It runs in the application's thread, and never rejects. */
export async function answerFetch({ url, init, port }: FetchCall): Promise<void> {
  const request = new AbortController()
  // The empty listener is needed, because a port emits `close` only while it has a listener for messages.
  port.on('message', () => {}).once('close', () => request.abort())
  const post = (answer: FetchAnswer): void => port.postMessage(answer, [])
  try {
    const { status, headers, body } = await fetchVerified(url, overHttp1({ ...init, signal: request.signal }))
    post({ response: { status, headers: [...headers] } })
    // Each piece gets a buffer of its own, because a port would copy the whole buffer that it is a view of.
    for await (const piece of body ?? []) post(new Uint8Array(piece))
    post('end')
  } catch (error) {
    post({ error: toSentError(error) })
  }
}
