// HTTP/2 against the client of Node: headers, bodies of all sizes both ways, windows, cancelled requests, and the end.
import { once } from 'node:events'
import { type ClientHttp2Session, type ClientHttp2Stream, connect, constants } from 'node:http2'
import { type AddressInfo, createServer } from 'node:net'
import { setImmediate as nextTurn } from 'node:timers/promises'
import fc from 'fast-check'
import { type Test, t } from 'tap'
import { unguarded } from '../../lib/base/process/guard.ts'
import { Http2Connection } from '../../lib/etcd/http2/connection.ts'
import { HeldBytes } from '../../lib/etcd/http2/held-bytes.ts'
import { encodeHeaders } from '../../lib/etcd/http2/hpack.ts'
import type { Http2Stream, StreamHandler } from '../../lib/etcd/http2/stream.ts'
import { until } from '../helpers/time/awaited.ts'

const started = encodeHeaders({ ':status': '200', 'content-type': 'application/grpc' })
const ended = encodeHeaders({ 'grpc-status': '0' })

/** Answers with the headers of the request as JSON, and then with its body. */
function echo(stream: Http2Stream): StreamHandler {
  stream.respond(started)
  stream.write(Buffer.from(`${JSON.stringify(stream.headers)}\n`))
  return {
    data: chunk => {
      stream.write(Buffer.from(chunk))
      stream.consumed(chunk.length)
    },
    end: () => stream.end(ended),
    drained: () => {},
    closed: () => stream.end(ended)
  }
}

interface Served {
  readonly session: ClientHttp2Session
  readonly connections: Set<Http2Connection>
}

async function serve(t: Pick<Test, 'teardown'>, open: (stream: Http2Stream) => StreamHandler = echo): Promise<Served> {
  const connections = new Set<Http2Connection>()
  const server = createServer({ allowHalfOpen: true }, socket => {
    const owner = { guard: unguarded, open, closed: () => void connections.delete(connection) }
    const connection = new Http2Connection(socket, owner, new HeldBytes())
    connections.add(connection)
  })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  // A small window, so that responses have to wait for it, and no table of earlier headers, which the first
  // response has to confirm.
  const settings = { initialWindowSize: 20_000, headerTableSize: 0 }
  const session = connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, { settings })
  session.on('error', () => {})
  t.teardown(() => {
    session.destroy()
    server.close()
  })
  return { session, connections }
}

interface Answer {
  readonly headers: Readonly<Record<string, unknown>>
  readonly body: Buffer
  readonly status: unknown
}

async function answerOf(stream: ClientHttp2Stream): Promise<Answer> {
  let status: unknown
  stream.on('trailers', trailers => {
    status = trailers['grpc-status']
  })
  const chunks: Buffer[] = []
  for await (const chunk of stream as AsyncIterable<Buffer>) chunks.push(chunk)
  const whole = Buffer.concat(chunks)
  const end = whole.indexOf('\n')
  return { headers: JSON.parse(whole.toString('utf8', 0, end)), body: whole.subarray(end + 1), status }
}

t.test('concurrent requests and responses of all sizes arrive unchanged', async t => {
  const { session } = await serve(t)
  const text = fc.string({
    unit: fc
      .integer({ min: 0x21, max: 0xff })
      .filter(code => code < 0x7f || code > 0xa0)
      .map(code => String.fromCharCode(code)),
    maxLength: 300
  })
  const name = fc.stringMatching(/^x-[a-z0-9]{1,20}$/)
  const size = fc.oneof(fc.nat(300), fc.nat(70_000))
  const request = fc.record({
    headers: fc.dictionary(name, text, { maxKeys: 8 }),
    parts: fc.array(size, { maxLength: 5 })
  })
  await fc.assert(
    fc.asyncProperty(fc.array(request, { minLength: 1, maxLength: 20, size: 'max' }), async requests => {
      const answers = await Promise.all(
        requests.map(({ headers, parts }, at) => {
          const stream = session.request({ ':method': 'POST', ':path': `/${at}`, ...headers })
          for (const part of parts) stream.write(Buffer.alloc(part, at))
          stream.end()
          return answerOf(stream)
        })
      )
      for (const [at, { headers, parts }] of requests.entries()) {
        const answer = answers[at]!
        const length = parts.reduce((sum, part) => sum + part, 0)
        const { ':path': path, ...got } = answer.headers
        if (path !== `/${at}` || answer.status !== '0' || !answer.body.equals(Buffer.alloc(length, at))) return false
        if (Object.entries(headers).some(([key, value]) => got[key] !== value)) return false
      }
      return true
    }),
    { numRuns: 40 }
  )
})

t.test('a request that is answered before it has a handler is over for that one, too', async t => {
  let closed = 0
  const { session } = await serve(t, stream => {
    stream.end(encodeHeaders({ ':status': '415' }))
    return { data: () => {}, end: () => {}, drained: () => {}, closed: () => void closed++ }
  })
  const stream = session.request({ ':method': 'POST', ':path': '/' })
  stream.resume()
  const [headers] = await once(stream, 'response')
  t.equal(headers[':status'], 415)
  t.equal(closed, 1)
})

t.test('each byte of a header has its own Huffman code', async t => {
  const { session } = await serve(t)
  // Short codes around it, so that the client compresses the text.
  const codes = Array.from({ length: 256 }, (_, code) => code).filter(
    code => code === 9 || (code >= 32 && code !== 127)
  )
  const texts = codes.map(code => `${'e'.repeat(40)}${String.fromCharCode(code)}${'e'.repeat(40)}`)
  const headers = Object.fromEntries(texts.map((text, at) => [`x-${at}`, text]))
  const stream = session.request({ ':method': 'POST', ':path': '/', ...headers })
  stream.end()
  const answer = await answerOf(stream)
  t.strictSame(
    texts.map((_, at) => answer.headers[`x-${at}`]),
    texts
  )
})

t.test('a cancelled request is closed at once, and others go on', async t => {
  const closed: number[] = []
  const { session } = await serve(t, stream => ({
    ...echo(stream),
    closed: () => {
      closed.push(stream.id)
      stream.end(ended)
    }
  }))
  const [first, second] = [1, 2].map(at => session.request({ ':method': 'POST', ':path': `/${at}` }))
  first!.on('error', () => {})
  await Promise.all([once(first!, 'response'), once(second!, 'response')])
  first!.close(constants.NGHTTP2_CANCEL)
  second!.end('x')
  t.equal((await answerOf(second!)).body.toString(), 'x')
  t.strictSame(closed, [1, 3])
})

t.test(
  'requests beyond the limit are refused, and so are those that follow cancelled ones that are still served',
  async t => {
    const open: Http2Stream[] = []
    const { session } = await serve(t, stream => {
      open.push(stream)
      return { data: () => {}, end: () => {}, drained: () => {}, closed: () => {} }
    })
    await once(session, 'remoteSettings')
    const ask = (): ClientHttp2Stream => session.request({ ':method': 'POST', ':path': '/' }).on('error', () => {})
    const requests = Array.from({ length: 1_024 }, ask)
    while (open.length < 1_024) await nextTurn()
    for (const request of requests) request.close(constants.NGHTTP2_CANCEL)
    const late = ask()
    await new Promise(resolve => late.on('close', resolve))
    t.equal(late.rstCode, constants.NGHTTP2_REFUSED_STREAM)
    for (const stream of open) stream.end(ended)
    const next = ask()
    while (open.length < 1_025) await nextTurn()
    open.at(-1)!.end(started)
    await once(next, 'response')
  }
)

t.test('a connection that closes accepts no request, answers the open ones and then ends', async t => {
  const { session, connections } = await serve(t)
  const stream = session.request({ ':method': 'POST', ':path': '/' })
  await once(stream, 'response')
  for (const connection of connections) connection.close()
  await once(session, 'goaway')
  stream.end('rest')
  t.equal((await answerOf(stream)).body.toString(), 'rest')
  await once(session, 'close')
  await until('the end of the connection at the server', () => connections.size === 0)
})
