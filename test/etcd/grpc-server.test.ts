// Both ports with calls of the test's own: errors, callers that leave, and connections that come too late.
import { once } from 'node:events'
import { createServer as createHttpServer, type RequestListener, request } from 'node:http'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { type Test, t } from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { RequestMemory } from '../../lib/base/request-memory.ts'
import { type CallContext, type EtcdMethod, type Router, streaming, unary } from '../../lib/etcd/endpoint.ts'
import { EtcdApi } from '../../lib/etcd/etcd-api.ts'
import { GrpcClient } from '../../lib/etcd/import/grpc-client.ts'
import { GrpcServer } from '../../lib/etcd/ports/grpc-server.ts'
import { serveJson } from '../../lib/etcd/ports/json-gateway.ts'
import { snapshotResponse } from '../../lib/etcd/wire/admin-messages.ts'
import { nothing } from '../../lib/etcd/wire/messages.ts'

async function listen(t: Pick<Test, 'teardown'>, accept: (socket: Socket) => void): Promise<number> {
  const server = createServer({ allowHalfOpen: true }, accept)
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => server.close())
  return (server.address() as AddressInfo).port
}

async function listenHttp(t: Pick<Test, 'teardown'>, answer: RequestListener): Promise<number> {
  const server = createHttpServer(answer)
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => server.close())
  return (server.address() as AddressInfo).port
}

async function serve(t: Pick<Test, 'teardown'>, find: Router['find'], unreadMsMax = 60_000): Promise<GrpcClient> {
  const server = new GrpcServer({ find }, () => true, unreadMsMax, new RequestMemory(realEnv()))
  const client = new GrpcClient(`http://127.0.0.1:${await listen(t, socket => server.accept(socket))}`)
  t.teardown(() => client.close())
  return client
}

t.test('an error whose text ends in half a character reaches the caller', async t => {
  const client = await serve(t, async () => {
    throw new StrettoError('BAD_REQUEST', 'wrong key é\ud83d')
  })
  await t.rejects(client.call('KV/Put', [nothing, nothing], {}), { code: 3, message: 'wrong key é\ufffd' })
})

t.test('a call is not served if its caller leaves while the login is verified', async t => {
  let served = 0
  let enter = (): void => {}
  const endpoint = unary(nothing, nothing, async () => {
    served++
    return {}
  })
  const client = await serve(t, async name => {
    if (name === 'KV/Put') await new Promise<void>(resolve => (enter = resolve))
    return endpoint
  })
  const call = client.stream('KV/Put', [nothing, nothing])
  call.send({})
  call.end()
  await client.call('KV/Range', [nothing, nothing], {})
  call.cancel()
  await client.call('KV/Range', [nothing, nothing], {})
  enter()
  await client.call('KV/Range', [nothing, nothing], {})
  t.equal(served, 3)
})

t.test(
  'a large message is received that has begun to arrive before the one before it was read',
  { timeout: 10_000 },
  async t => {
    const lengths: number[] = []
    const endpoint = streaming(snapshotResponse, nothing, async requests => {
      for await (const { blob } of requests) lengths.push(blob.length)
    })
    const client = await serve(t, async () => {
      // Longer than the client needs to fill the window of the stream.
      await new Promise(resolve => setTimeout(resolve, 100))
      return endpoint
    })
    const call = client.stream('Watch/Watch', [snapshotResponse, nothing])
    const sizes = [1, 200_000, 1, 70_000]
    for (const size of sizes) call.send({ blob: new Uint8Array(size) })
    call.end()
    await t.rejects(call.next(), { code: 0 })
    t.strictSame(lengths, sizes)
  }
)

t.test('a stream whose caller leaves during the login keeps no timer: it would keep the process running', async t => {
  const timers = (): number => process.getActiveResourcesInfo().filter(name => name === 'Timeout').length
  let enter = (): void => {}
  let served = 0
  const one = unary(nothing, nothing, async () => ({}))
  const many = streaming(nothing, nothing, async () => void served++)
  const client = await serve(t, async name => {
    if (name !== 'Watch/Watch') return one
    await new Promise<void>(resolve => (enter = resolve))
    return many
  })
  const call = client.stream('Watch/Watch', [nothing, nothing])
  await client.call('KV/Range', [nothing, nothing], {})
  call.cancel()
  await client.call('KV/Range', [nothing, nothing], {})
  const before = timers()
  enter()
  await client.call('KV/Range', [nothing, nothing], {})
  t.equal(served, 1)
  t.equal(timers(), before)
})

t.test('a response that its caller does not read ends, and with it what it holds', { timeout: 10_000 }, async t => {
  let ended = (): void => {}
  const released = () => new Promise<void>(resolve => (ended = resolve))
  const answer = async (_request: Uint8Array, { signal }: CallContext): Promise<readonly Uint8Array[]> => {
    signal.addEventListener('abort', () => ended())
    // Begins with the prefix of a message of 16 MiB.
    return Array.from({ length: 32 }, () => Buffer.alloc(1_048_576, '\0\x01'))
  }
  const route = async (): Promise<EtcdMethod> => ({ isStream: false, protobuf: answer, json: answer })
  await t.test('gRPC', async t => {
    const client = await serve(t, route, 50)
    const release = released()
    const call = client.stream('KV/Range', [nothing, nothing])
    call.send({})
    call.end()
    await release
    await t.rejects(call.next(), { code: 14, message: /has not read/ })
  })
  await t.test('JSON', async t => {
    const port = await listenHttp(
      t,
      (asked, response) =>
        void serveJson({ find: route }, {} as never, asked, async () => Buffer.from('{}'), response, 50)
    )
    const release = released()
    const call = request({ port, host: '127.0.0.1', path: '/v3/kv/range', method: 'POST' }).end('{}')
    call.on('error', () => {})
    await once(call, 'response')
    await release
    call.destroy()
  })
})

t.test('a connection that speaks HTTP/2 only after the end of the node is closed', async t => {
  const api = new EtcdApi(
    { node: {} as never, enter: () => null, logIn: async () => null },
    new RequestMemory(realEnv())
  )
  const port = await listen(t, socket => {
    api.close()
    api.accept(socket)
  })
  const socket = connect(port, '127.0.0.1').resume()
  await once(socket, 'close')
  t.ok(socket.destroyed)
})

/** An API whose node has one backup. Its second piece is read after `leave`. */
function backupApi() {
  let leave = (): void => {}
  let close = (): void => {}
  const left = new Promise<void>(resolve => (leave = resolve))
  const closed = new Promise<void>(resolve => (close = resolve))
  const outcome = { isComplete: false }
  const pieces = async function* () {
    yield new Uint8Array(512)
    await left
    yield new Uint8Array(512)
    outcome.isComplete = true
  }
  const status = () => ({ clusterId: '', id: 'n1', term: 1 })
  const node = { status, backup: async () => ({ size: 1_024, pieces, close }) }
  const api = new EtcdApi(
    { node: node as never, enter: () => null, logIn: async () => null },
    new RequestMemory(realEnv())
  )
  return { api, leave, closed, outcome }
}

t.test('a snapshot is released when its caller leaves, and is not complete', { timeout: 10_000 }, async t => {
  await t.test('gRPC', async t => {
    const { api, leave, closed, outcome } = backupApi()
    const client = new GrpcClient(`http://127.0.0.1:${await listen(t, socket => api.accept(socket))}`)
    t.teardown(() => client.close())
    const call = client.stream('Maintenance/Snapshot', [nothing, snapshotResponse])
    call.send({})
    t.equal((await call.next()).blob.length, 512)
    call.cancel()
    await client.call('Maintenance/Defragment', [nothing, nothing], {})
    leave()
    await closed
    t.notOk(outcome.isComplete)
  })
  await t.test('JSON', async t => {
    const { api, leave, closed, outcome } = backupApi()
    const port = await listenHttp(t, (asked, response) => {
      response.on('close', leave)
      void api.answer(asked, response)
    })
    const call = request({ port, host: '127.0.0.1', path: '/v3/maintenance/snapshot', method: 'POST' }).end('{}')
    const [response] = await once(call, 'response')
    await once(response, 'data')
    response.on('error', () => {})
    call.destroy()
    await closed
    t.notOk(outcome.isComplete)
  })
})

t.test('a stream may be idle, but ends when its client accepts nothing of it', { timeout: 10_000 }, async t => {
  const piece = new Uint8Array(1_048_576)
  let send = (): void => {}
  let abort = (): void => {}
  const aborted = new Promise<void>(resolve => (abort = resolve))
  const endpoint = streaming(nothing, snapshotResponse, async (_requests, respond, { signal }) => {
    send = () => void respond({ blob: piece }).catch(() => {})
    await once(signal, 'abort')
    abort()
  })
  const client = await serve(t, async () => endpoint, 100)
  const stream = client.stream('Watch/Watch', [nothing, snapshotResponse])
  stream.send({})
  let ended = false
  const first = stream.next().finally(() => (ended = true))
  await new Promise(resolve => setTimeout(resolve, 350))
  t.notOk(ended, 'idle')
  for (let count = 0; count < 20; count++) send()
  await first
  await aborted
  await t.rejects(async () => {
    for (;;) await stream.next()
  })
})

t.test('clients with a stream for each watch still get their other calls served', async t => {
  const one = unary(nothing, nothing, async () => ({}))
  const many = streaming(nothing, nothing, async (_requests, send, { signal }) => {
    await send({})
    await once(signal, 'abort')
  })
  const waiting = unary(nothing, nothing, async (_request, { signal }) => {
    await once(signal, 'abort')
    return {}
  })
  const endpoints: Readonly<Record<string, EtcdMethod>> = { 'Watch/Watch': many, 'Lock/Lock': waiting }
  const client = await serve(t, async name => endpoints[name] ?? one)
  const open = (name: string) => {
    const call = client.stream(name, [nothing, nothing])
    call.send({})
    return call
  }
  const watches = Array.from({ length: 2_000 }, () => open('Watch/Watch'))
  const locks = Array.from({ length: 1_100 }, () => open('Lock/Lock'))
  for (const watch of watches) await watch.next()
  await client.call('KV/Put', [nothing, nothing], {})
  for (const call of [...watches, ...locks]) call.cancel()
})
