// A write whose fate is unknown is looked up before its caller is told that the time is over.
import { t } from 'tap'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { type Resolution, StrettoError } from '../../lib/client/client.ts'
import type { UnaryCall } from '../../lib/etcd/endpoint.ts'
import { toEtcdError } from '../../lib/etcd/errors.ts'
import { kvService } from '../../lib/etcd/services/kv-service.ts'
import { leaseService } from '../../lib/etcd/services/lease-service.ts'
import { settled } from '../../lib/etcd/store/settled.ts'

const env = realEnv()
const unknown = new StrettoError('TIMED_OUT', 'timed out', { fate: 'unknown', operationId: 'session-7' })

async function outcomeOf(resolution: Resolution<Uint8Array> | Error, error: Error = unknown) {
  const asked: string[] = []
  const db = {
    resolve: async (id: string) => {
      asked.push(id)
      if (resolution instanceof Error) throw resolution
      return resolution
    }
  }
  const result = await settled({ env, db: () => db as never }, 1_000, () => Promise.reject(error)).catch(
    (reason: unknown) => reason
  )
  return { asked, result }
}

t.test('an applied write answers with its result', async t => {
  const applied = { revision: 9, previous: null }
  t.strictSame(await outcomeOf({ applied }), { asked: ['session-7'], result: applied })
})

t.test('a refused write answers with its error', async t => {
  const lost = { applied: { revision: 9, resultGone: true } } as const
  for (const resolution of ['not-applied', 'expired', lost, new Error('no leader')] as const)
    t.equal((await outcomeOf(resolution)).result, unknown)
})

t.test('the outcome is requested only if it is unknown, and the write leaves time for that', async t => {
  const refused = new StrettoError('CONDITION_FAILED', 'not applied')
  t.strictSame(await outcomeOf('expired', refused), { asked: [], result: refused })
  const given: number[] = []
  for (const timeout of [1_000, 60_000]) {
    await settled({ env, db: () => ({}) as never }, timeout, async (_, limit) => given.push(limit))
  }
  t.strictSame(given, [800, 59_000])
})

t.test('the same holds for granting and revoking a lease', async t => {
  const lost = () => Promise.reject(unknown)
  const resolved: object[] = [
    { id: 77, ttl: 9_000 },
    { revision: 5, deleted: 1 }
  ]
  const db = {
    leases: { grantUnrenewed: lost, revoke: lost },
    resolve: async () => ({ applied: resolved.shift() })
  }
  const status = { clusterId: '', id: 'n1', term: 1, revision: 4, machineVersion: 3 }
  const service = leaseService({ env, db: () => db, status: () => status } as never)
  const answerTo = async (name: string, request: object): Promise<object> => {
    const context = { timeout: 1_000, signal: new AbortController().signal }
    const answer = service[`Lease/${name}`]!.json as UnaryCall
    return JSON.parse(Buffer.concat(await answer(Buffer.from(JSON.stringify(request)), context)).toString())
  }
  t.match(await answerTo('LeaseGrant', { TTL: 9 }), { ID: '77', TTL: '9' })
  t.match(await answerTo('LeaseRevoke', { ID: 77 }), { header: { revision: '5' } })
})

t.test('a put whose previous entry got lost does not say that there was none', async t => {
  const gone = { revision: 9, resultGone: true }
  const chain: object = new Proxy(
    {},
    { get: (_, name) => (name === 'commit' ? () => Promise.reject(unknown) : () => chain) }
  )
  const db = { txn: () => chain, resolve: async () => ({ applied: gone }) }
  const put = kvService({ env, db: () => db } as never)['KV/Put']!.json as UnaryCall
  const context = { timeout: 1_000, signal: new AbortController().signal }
  const request = Buffer.from(JSON.stringify({ key: 'YQ==', value: 'eA==', prev_kv: true }))
  const error = await (put(request, context) as Promise<unknown>).catch(toEtcdError)
  t.match(error, { code: 14, message: 'etcdserver: request timed out' })
})
