// Large requests wait for memory before they are read, and none is refused.
import { once } from 'node:events'
import { connect } from 'node:http2'
import { type AddressInfo, createServer } from 'node:net'
import { setTimeout } from 'node:timers/promises'
import { t } from 'tap'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { RequestMemory } from '../../lib/base/request-memory.ts'
import { unary } from '../../lib/etcd/endpoint.ts'
import { GrpcServer } from '../../lib/etcd/ports/grpc-server.ts'
import { frameOf } from '../../lib/etcd/wire/grpc-frames.ts'
import { nothing, putRequest } from '../../lib/etcd/wire/messages.ts'
import { isAllFree } from '../helpers/node/free-memory.ts'
import { until } from '../helpers/time/awaited.ts'

t.test('many large requests at the same time on one connection are all answered, few of them at a time', async t => {
  let serving = 0
  let most = 0
  const endpoint = unary(putRequest, nothing, async ({ value }) => {
    serving++
    most = Math.max(most, serving)
    await until('five requests at a time', () => most > 4)
    await setTimeout(5)
    serving--
    if (!value.every(byte => byte === 7)) throw new Error('another value has arrived')
    return {}
  })
  const memory = new RequestMemory(realEnv())
  const grpc = new GrpcServer({ find: async () => endpoint }, () => true, 60_000, memory)
  const server = createServer({ allowHalfOpen: true }, socket => grpc.accept(socket))
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  // It resets streams whose answers arrive while more than 10 MB wait to be sent.
  const session = connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
  t.teardown(() => {
    session.destroy()
    server.close()
  })
  const value = new Uint8Array(1_000_000).fill(7)
  const put = async (bytes: number): Promise<unknown> => {
    const headers = { ':method': 'POST', ':path': '/etcdserverpb.KV/Put', 'content-type': 'application/grpc' }
    const stream = session.request(headers)
    let status: unknown
    stream.on('trailers', trailers => (status = trailers['grpc-status']))
    stream.end(frameOf(putRequest, { key: value.subarray(0, 1), value: value.subarray(0, bytes) }))
    stream.resume()
    await once(stream, 'close')
    return status
  }
  // Sizes around the window of a stream, and the largest ones.
  const sizes = [65_500, 65_535, 65_600, 131_000, ...Array.from({ length: 150 }, () => 1_000_000)]
  t.same(new Set(await Promise.all(sizes.map(put))), new Set(['0']))
  t.ok(most > 4 && most <= 4 + 17, `${most} at a time`)
  t.ok(isAllFree(memory))
  value.fill(0)
  t.not(await put(100_000), '0')
  t.ok(isAllFree(memory), 'a request that has failed holds no memory either')
})

t.test('a request that never arrives does not keep others from being read', async t => {
  const memory = new RequestMemory(realEnv())
  const begun: string[] = []
  memory.reserve(65_000_000, () => begun.push('silent'))
  const end = memory.reserve(5_000_000, () => begun.push('next'))
  const cancel = memory.reserve(5_000_000, () => begun.push('cancelled'))
  memory.reserve(5_000_000, () => begun.push('last'))
  t.same(begun, ['silent'])
  cancel()
  while (begun.length < 2) await setTimeout(50)
  t.same(begun, ['silent', 'next'])
  end()
  end()
  while (begun.length < 3) await setTimeout(50)
  t.same(begun, ['silent', 'next', 'last'])
})

t.test('a request that ends while it waits frees nothing of what others hold', async t => {
  const memory = new RequestMemory(realEnv(), 1_000_000)
  const end = memory.reserve(1_000_000, () => {})
  const cancel = memory.reserve(1_000_000, () => t.fail('it is read although the memory is full'))
  cancel()
  t.notOk(isAllFree(memory))
  end()
  t.ok(isAllFree(memory))
})

t.test('a node that may take little memory reads fewer large requests at a time', t => {
  const memory = new RequestMemory(realEnv(), 4_000_000)
  let begun = 0
  const ends = Array.from({ length: 8 }, () => memory.reserve(1_000_000, () => begun++))
  t.equal(begun, 4)
  ends[0]!()
  t.equal(begun, 5)
  for (const end of ends) end()
  t.equal(begun, 8)
  t.end()
})
