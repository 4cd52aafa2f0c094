// gRPC's health checking protocol, for load balancers and clients. As in etcd, its only service is the whole server.
import { sleep } from '../../base/process/sleep.ts'
import { type EtcdMethods, streaming, unary } from '../endpoint.ts'
import { EtcdError } from '../errors.ts'
import type { NodeView } from '../node-view.ts'
import { choice, ProtobufMessage, text } from '../wire/protobuf.ts'

const statuses = ['UNKNOWN', 'SERVING', 'NOT_SERVING', 'SERVICE_UNKNOWN'] as const
export const healthRequest = new ProtobufMessage(() => ({ service: text(1) }))
export const healthResponse = new ProtobufMessage(() => ({ status: choice(1, statuses) }))
const wholeServer = ''
/** How often a watched status is compared with the last one. */
const lookEveryMs = 500

export function healthService(node: NodeView): EtcdMethods {
  const statusOf = (service: string): number => {
    if (service !== wholeServer) return statuses.indexOf('SERVICE_UNKNOWN')
    return statuses.indexOf(node.status().details.reasons.length === 0 ? 'SERVING' : 'NOT_SERVING')
  }
  return {
    'Health/Check': unary(healthRequest, healthResponse, async ({ service }) => {
      if (service !== wholeServer) throw new EtcdError('notFound', 'unknown service')
      return { status: statusOf(service) }
    }),
    'Health/Watch': streaming(healthRequest, healthResponse, async (requests, send, { signal }) => {
      for await (const { service } of requests) {
        for (let last = -1; !signal.aborted; ) {
          const status = statusOf(service)
          if (status !== last) await send({ status })
          last = status
          await sleep(node.env, lookEveryMs)
        }
      }
    })
  }
}
