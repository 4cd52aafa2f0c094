// The headers of a request on HTTP/2, and the rules that they have to keep.
import type { IncomingHttpHeaders } from 'node:http'
import type { HeaderField } from './hpack.ts'

/** Collects the headers of a request; null if they are malformed. If a name occurs twice, its first value counts. */
export function requestHeadersOf(fields: readonly HeaderField[]): IncomingHttpHeaders | null {
  // With a place for what clients send: else the object would grow, and be copied, several times.
  const headers: IncomingHttpHeaders = {
    ':method': undefined,
    ':scheme': undefined,
    ':path': undefined,
    ':authority': undefined,
    'content-type': undefined,
    'user-agent': undefined,
    te: undefined,
    'grpc-timeout': undefined
  }
  let isRegular = false
  for (const { name, value, kind } of fields) {
    if (kind === 'malformed') return null
    const isFirst = headers[name] === undefined
    if (kind === 'regular') isRegular = true
    else if (isRegular || !isFirst) return null
    if (isFirst) headers[name] = value
  }
  const { ':method': method, ':scheme': scheme, ':path': path } = headers
  return method === undefined || scheme === undefined || path === undefined || path === '' ? null : headers
}
