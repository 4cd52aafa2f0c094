// Renewals of leases on one stream, with a store whose answers the test gives.
import { t } from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import type { NodeView } from '../../lib/etcd/node-view.ts'
import { leaseService } from '../../lib/etcd/services/lease-service.ts'
import { FrameReader } from '../../lib/etcd/wire/grpc-frames.ts'
import { keepAliveResponse, leaseRequest } from '../../lib/etcd/wire/messages.ts'

interface Renewal {
  readonly id: number
  readonly resolve: (ttl: number) => void
  readonly reject: (error: Error) => void
}

function keepAlive(ids: readonly bigint[]) {
  const renewals: Renewal[] = []
  const renew = (id: number) => new Promise<number>((resolve, reject) => renewals.push({ id, resolve, reject }))
  const status = () => ({ clusterId: '', id: 'n1', term: 1, revision: 1, machineVersion: 3 })
  const node = { db: () => ({ leases: { renew } }), status } as unknown as NodeView
  const endpoint = leaseService(node)['Lease/LeaseKeepAlive']!
  if (!endpoint.isStream) throw new Error('the call has one response')
  const frames = new FrameReader()
  const requests = async function* () {
    for (const id of ids) yield leaseRequest.encode({ id })
    // The client leaves the stream open.
    await new Promise(() => {})
  }
  const send = async (bytes: Uint8Array): Promise<void> => frames.add(Buffer.from(bytes))
  const call = endpoint.protobuf(requests(), send, { timeout: 1_000, signal: new AbortController().signal })
  const responses = () => {
    const found: (readonly [bigint, number])[] = []
    for (let next = frames.next(); next !== null; next = frames.next()) {
      const { id, ttl } = keepAliveResponse.decode(next)
      found.push([id, ttl])
    }
    return found
  }
  return { call, renewals, responses }
}

const turn = (): Promise<void> => new Promise(resolve => setImmediate(resolve))

t.test('leases are renewed at the same time, and answered in order', async t => {
  const { renewals, responses } = keepAlive([1n, 2n, 3n])
  await turn()
  t.strictSame(
    renewals.map(({ id }) => id),
    [1, 2, 3]
  )
  renewals[2]!.resolve(3_000)
  renewals[1]!.reject(new StrettoError('LEASE_NOT_FOUND', 'it has ended'))
  await turn()
  t.strictSame(responses(), [])
  renewals[0]!.resolve(1_000)
  await turn()
  t.strictSame(responses(), [
    [1n, 1],
    [2n, 0],
    [3n, 3]
  ])
})

t.test('a renewal that fails ends the call, though the client sends nothing more', async t => {
  const { call, renewals } = keepAlive([1n, 2n])
  await turn()
  renewals[1]!.reject(new StrettoError('TIMED_OUT', 'no leader'))
  await t.rejects(call, { code: 'TIMED_OUT' })
})
