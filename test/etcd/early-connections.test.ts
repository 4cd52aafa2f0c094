// Clients of gRPC that connect while the node starts.
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { type Test, t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { RequestMemory } from '../../lib/base/request-memory.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { EtcdApi } from '../../lib/etcd/etcd-api.ts'
import { GrpcClient } from '../../lib/etcd/import/grpc-client.ts'
import { nothing } from '../../lib/etcd/wire/messages.ts'

const preface = Buffer.concat([
  Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'),
  Buffer.from('000000040000000000', 'hex')
])

/** The API of a node that has not started. `accepted` has its connections. */
async function startingNode(t: Pick<Test, 'teardown'>) {
  const facts = { isStarting: true, clusterId: '', id: 'n1', term: 1 }
  const api = new EtcdApi(
    { node: { status: () => facts } as never, enter: () => null, logIn: async () => null },
    new RequestMemory(realEnv())
  )
  const accepted: Socket[] = []
  const server = createServer({ allowHalfOpen: true }, socket => {
    accepted.push(socket)
    api.accept(socket)
  })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => {
    api.close()
    server.close()
  })
  return { api, facts, accepted, port: (server.address() as AddressInfo).port }
}

t.test('clients get the first byte, and the answers to their calls, when the node has started', async t => {
  const { facts, port } = await startingNode(t)
  const socket = connect(port, '127.0.0.1')
  const client = new GrpcClient(`http://127.0.0.1:${port}`)
  t.teardown(() => {
    socket.destroy()
    client.close()
  })
  socket.write(preface)
  const call = client.call('Maintenance/Defragment', [nothing, nothing], {})
  await new Promise(resolve => setTimeout(resolve, 200))
  t.equal(socket.bytesRead, 0)
  facts.isStarting = false
  await Promise.all([call, once(socket, 'data')])
})

t.test('clients that leave, that send much, or that outlast the node are disconnected', async t => {
  const { api, accepted, port } = await startingNode(t)
  const client = async (): Promise<[Socket, Socket]> => {
    const socket = connect(port, '127.0.0.1').on('error', () => {})
    socket.write(preface)
    while (accepted.length === 0) await new Promise(resolve => setImmediate(resolve))
    return [socket, accepted.pop()!]
  }
  const [leaving, left] = await client()
  leaving.end()
  await once(left, 'close')
  const [sending, refused] = await client()
  sending.write(Buffer.alloc(10_000))
  await once(refused, 'close')
  const [, last] = await client()
  api.close()
  await once(last, 'close')
  t.ok([left, refused, last].every(({ destroyed }) => destroyed))
})

t.test('a node that waits for its admission sends nothing', async t => {
  const [absent] = await freePorts(1)
  const dataDir = t.testdir()
  const joining = { id: 'n2', listen: '127.0.0.1:0', join: [`127.0.0.1:${absent}`], ballast: '0', dataDir } as const
  const store = await startStore({ ...joining, etcdApi: true })
  const socket = connect(Number(store.address.split(':')[1]), '127.0.0.1')
  t.teardown(() => socket.destroy())
  socket.write(preface)
  const health = await fetch(`http://${store.address}/health`)
  t.match([health.status, await health.json()], [503, { health: 'false' }])
  await new Promise(resolve => setTimeout(resolve, 200))
  t.equal(socket.bytesRead, 0)
  await store.stop()
})
