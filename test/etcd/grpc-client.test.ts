// The gRPC client against servers that accept a connection and then fall silent.
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { type Test, t } from 'tap'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { RequestMemory } from '../../lib/base/request-memory.ts'
import { GrpcClient } from '../../lib/etcd/import/grpc-client.ts'
import { GrpcServer } from '../../lib/etcd/ports/grpc-server.ts'
import { nothing } from '../../lib/etcd/wire/messages.ts'

async function connectTo(t: Pick<Test, 'teardown'>, accept: (socket: Socket) => void): Promise<GrpcClient> {
  const sockets: Socket[] = []
  const server = createServer({ allowHalfOpen: true }, socket => {
    sockets.push(socket)
    accept(socket)
  })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const client = new GrpcClient(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, {}, 100)
  t.teardown(() => {
    client.close()
    for (const socket of sockets) socket.destroy()
    server.close()
  })
  return client
}

const failure = { code: 14, message: 'no answer for 0.1 s' }

t.test('a call fails when it gets no response', { timeout: 10_000 }, async t => {
  const server = new GrpcServer({ find: () => new Promise(() => {}) }, () => true, 60_000, new RequestMemory(realEnv()))
  const client = await connectTo(t, socket => server.accept(socket))
  await t.rejects(client.call('Maintenance/Status', [nothing, nothing], {}), failure)
})

t.test('a watch fails when its connection does not answer a ping', { timeout: 10_000 }, async t => {
  const client = await connectTo(t, socket => void socket.resume().on('error', () => {}))
  const watch = client.stream('Watch/Watch', [nothing, nothing])
  watch.send({})
  await t.rejects(watch.next(), failure)
})
