// `/queues`: the job queues of all namespaces with their counts, for the command line and the console.
import type { IncomingMessage, ServerResponse } from 'node:http'
import { jsonOfBytes } from '../../../node/json-entry.ts'
import { keyBytes } from '../../../protocol/kv/key-text.ts'
import { splitQueueKey } from '../../../queue/format/queue-keys.ts'
import { queryOf } from '../data-request.ts'
import { sendJson } from '../reply.ts'
import type { QueueSummary } from './queue-census.ts'
import type { NamespaceRow, QueueRow } from './queue-row.ts'

export interface Census {
  readonly queues: readonly QueueSummary[]
  readonly lockNamespaces: readonly string[]
}

/** Resolves with null if the node has not reached the revision, or not counted its queues, in a short time. */
export type ReadQueues = (minRevision: number) => Promise<Census | null>

export async function serveQueues(read: ReadQueues, request: IncomingMessage, response: ServerResponse) {
  const minRevision = Number(queryOf(request).get('min-revision') ?? 0)
  if (!(minRevision >= 0)) return sendJson(response, 400, { error: 'invalid min-revision: use a whole number' })
  const census = await read(minRevision)
  if (census === null)
    return sendJson(response, 503, { error: 'this node has not counted its queues yet', counting: true })
  const sorted = census.queues.toSorted((a, b) => (a.prefix < b.prefix ? -1 : 1))
  const queues = sorted.map(({ prefix, ...stats }): QueueRow => {
    const { namespace, name } = splitQueueKey(prefix)!
    return { queue: keyBytes(name).toString(), ...namespaceRow(namespace), ...stats }
  })
  sendJson(response, 200, { queues, lockNamespaces: census.lockNamespaces.toSorted().map(namespaceRow) })
}

function namespaceRow(namespace: string): NamespaceRow {
  return namespace === '' ? {} : jsonOfBytes('namespace', keyBytes(namespace))
}
