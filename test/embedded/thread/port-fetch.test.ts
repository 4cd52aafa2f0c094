// The `fetch` that the thread of a node borrows from the application.
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { type Test, t } from 'tap'
import { freePorts } from '../../../bin/support/cluster/local-cluster.ts'
import { startStore } from '../../../lib/embedded/embed.ts'
import { answerFetch, createPortFetch, hasOwnDispatcher } from '../../../lib/embedded/thread/port-fetch.ts'
import { LoopbackBucket } from '../../helpers/cluster/loopback-bucket.ts'
import { until } from '../../helpers/time/awaited.ts'

const borrowed = createPortFetch(call => void answerFetch(call))

/** Sends a request, and resolves when a server has received it. */
async function exchange(t: Test, init: RequestInit) {
  const server = createServer().listen(0, '127.0.0.1')
  t.teardown(() => server.close().closeAllConnections())
  await once(server, 'listening')
  const answer = borrowed(`http://127.0.0.1:${(server.address() as AddressInfo).port}/key`, init)
  const [request, response] = (await once(server, 'request')) as [IncomingMessage, ServerResponse]
  return { answer, request, response }
}

t.test('a request and its answer pass unchanged, and the body arrives piece by piece', async t => {
  const init = { method: 'PUT', headers: new Headers({ 'if-none-match': '*' }), body: Buffer.from('value') }
  const { answer, request, response } = await exchange(t, init)
  t.same([request.method, request.headers['if-none-match'], await text(request)], ['PUT', '*', 'value'])
  response.writeHead(412, { region: 'north' }).write('first')
  const { status, headers, body } = await answer
  const reader = body!.getReader()
  t.same([status, headers.get('region'), Buffer.from((await reader.read()).value).toString()], [412, 'north', 'first'])
  response.destroy()
  await t.rejects(reader.read(), 'a body that is cut short does not end like a complete one')
})

t.test('an answer may have no body', async t => {
  const { answer, response } = await exchange(t, { method: 'DELETE' })
  response.writeHead(204).end()
  t.match(await answer, { status: 204, body: null })
})

t.test('an abort closes the connection', async t => {
  const control = new AbortController()
  const { answer, response } = await exchange(t, { signal: control.signal })
  control.abort(new Error('no more'))
  await Promise.all([t.rejects(answer, { message: 'no more' }), once(response, 'close')])
})

t.test('a failure keeps its cause', async t => {
  await t.rejects(borrowed(`http://127.0.0.1:${(await freePorts(1))[0]}`), { cause: { code: 'ECONNREFUSED' } })
})

t.test('an application that merely uses fetch does not lend it', async t => {
  t.equal(hasOwnDispatcher(), false)
})

t.test('a node in a thread reaches its bucket through a dispatcher of the application', async t => {
  const bucket = await LoopbackBucket.start(t)
  const before = { ...process.env }
  Object.assign(process.env, bucket.variables)
  // The first use of `fetch` creates the usual dispatcher. Wrapped, it is one whose behaviour nobody can know.
  await (await fetch('data:,')).text()
  const version = Number.parseInt(process.versions['undici']!, 10) >= 8 ? 2 : 1
  const key = Symbol.for(`undici.globalDispatcher.${version}`)
  const globals = globalThis as Record<symbol, object | undefined>
  const usual = globals[key]!
  let dispatched = 0
  globals[key] = new Proxy(usual, {
    get: (target, name) => {
      const value: unknown = Reflect.get(target, name)
      if (name === 'dispatch') dispatched++
      return typeof value === 'function' ? value.bind(target) : value
    }
  })
  t.teardown(() => {
    globals[key] = usual
    for (const name of Object.keys(bucket.variables)) if (!(name in before)) Reflect.deleteProperty(process.env, name)
    Object.assign(process.env, before)
  })
  const options = { id: 'n1', listen: '127.0.0.1:0', dataDir: t.testdir({}), ballast: '0', startTimeout: 0 }
  const store = await startStore({ ...options, thread: true, backupTo: 's3://bucket/shop' })
  t.teardown(() => store.stop())
  await until('a request to the bucket', () => bucket.requests.length > 0)
  t.ok(dispatched > 0)
})
