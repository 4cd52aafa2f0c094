// etcd's Lease service.
import { StrettoError } from '../../base/errors/errors.ts'
import { type EtcdMethods, streaming, unary } from '../endpoint.ts'
import { knownError } from '../errors.ts'
import { etcdLeaseId, headerOf, type NodeView, presentHeaderOf, storeLeaseId } from '../node-view.ts'
import { awaitNewForms, hasNewForms, requireNewForms } from '../store/machine-version.ts'
import { settled } from '../store/settled.ts'
import {
  grantRequest,
  grantResponse,
  headerOnly,
  keepAliveResponse,
  leaseRequest,
  leasesResponse,
  nothing,
  timeToLiveRequest,
  timeToLiveResponse
} from '../wire/messages.ts'

/** The minimum ttl in seconds. As in etcd, a shorter one is raised, and the response has the effective value. */
const ttlMin = 2
const ttlMax = 9_000_000_000
/** The maximum number of concurrent renewals on one stream. */
const renewalsMax = 256

export function leaseService(node: NodeView): EtcdMethods {
  const header = () => presentHeaderOf(node)
  return {
    'Lease/LeaseGrant': unary(grantRequest, grantResponse, async ({ id, ttl: wanted }, { timeout }) => {
      if (wanted > ttlMax) throw knownError('outOfRange', 'too large lease TTL')
      const ttl = Math.max(wanted, ttlMin)
      if (id !== 0n) {
        await awaitNewForms(node, () => grantAs(node, id, ttl, timeout))
        return { header: header(), id, ttl }
      }
      const granted = await settled(node, timeout, ({ leases }, limit) => {
        return leases.grantUnrenewed({ ttl: ttl * 1_000, timeout: limit })
      })
      return { header: header(), id: etcdLeaseId(granted.id), ttl }
    }),
    'Lease/LeaseRevoke': unary(leaseRequest, headerOnly, async ({ id }, { timeout }) => {
      if (!mayExist(node, id)) throw knownError('notFound', 'requested lease not found')
      const { revision } = await settled(node, timeout, ({ leases }, limit) => {
        return leases.revoke(storeLeaseId(id), { timeout: limit })
      })
      return { header: headerOf(node, revision) }
    }),
    'Lease/LeaseKeepAlive': streaming(leaseRequest, keepAliveResponse, (requests, send) =>
      answerInOrder(requests, send, async ({ id }) => {
        // From before the renewal: the lease was alive at this revision.
        const before = header()
        return { header: before, id, ttl: mayExist(node, id) ? await renew(node, id) : 0 }
      })
    ),
    'Lease/LeaseTimeToLive': unary(timeToLiveRequest, timeToLiveResponse, async ({ id, keys }, { timeout }) => {
      const lease = mayExist(node, id) ? await node.db().leases.ttl(storeLeaseId(id), { keys, timeout }) : null
      if (lease === null) return { header: header(), id, ttl: -1 }
      return {
        header: header(),
        id,
        ttl: Math.floor(lease.remaining / 1_000),
        grantedTtl: Math.floor(lease.ttl / 1_000),
        keys: (lease.keys ?? []).map(key => (typeof key === 'string' ? Buffer.from(key) : key))
      }
    }),
    'Lease/LeaseLeases': unary(nothing, leasesResponse, async (_, { timeout }) => {
      const leases: { id: bigint }[] = []
      for await (const { id, idText } of node.db().leases.list({ timeout }))
        leases.push({ id: etcdLeaseId(idText ?? id) })
      return { header: header(), leases }
    })
  }
}

/**
 * Handles requests concurrently and answers them in order. A client sends the renewals of all its leases together, so
 * the last ones could be too late if they were handled one by one. Rejects with the first error.
 */
async function answerInOrder<Request, Response>(
  requests: AsyncIterable<Request>,
  send: (response: Response) => Promise<void>,
  answer: (request: Request) => Promise<Response>
): Promise<void> {
  let fail: (error: unknown) => void = () => {}
  const failed = new Promise<never>((_, reject) => {
    fail = reject
  })
  const answerAll = async (): Promise<void> => {
    const sent: Promise<void>[] = []
    for await (const request of requests) {
      const before = sent.at(-1)
      const sending = Promise.all([answer(request), before]).then(([response]) => send(response))
      sending.catch(fail)
      sent.push(sending)
      if (sent.length >= renewalsMax) await sent.shift()
    }
    await sent.at(-1)
  }
  await Promise.race([answerAll(), failed])
}

/** Machines below version 3 have no ids above 2^53, and refuse requests that name one. */
function mayExist(node: NodeView, id: bigint): boolean {
  return id !== 0n && (typeof storeLeaseId(id) === 'number' || hasNewForms(node))
}

async function grantAs(node: NodeView, id: bigint, ttl: number, timeout: number): Promise<void> {
  requireNewForms(node)
  try {
    await settled(node, timeout, ({ leases }, limit) => {
      return leases.grantAs(storeLeaseId(id), { ttl: ttl * 1_000, timeout: limit })
    })
  } catch (error) {
    const isTaken = error instanceof StrettoError && error.code === 'CONDITION_FAILED'
    throw isTaken ? knownError('failedPrecondition', 'lease already exists') : error
  }
}

/**
 * Renews a lease and returns its ttl in seconds; 0 if it has ended. A renewal of unknown fate can simply be retried.
 */
async function renew(node: NodeView, id: bigint): Promise<number> {
  try {
    return Math.floor((await node.db().leases.renew(storeLeaseId(id))) / 1_000)
  } catch (error) {
    if (error instanceof StrettoError && error.code === 'LEASE_NOT_FOUND') return 0
    throw error
  }
}
