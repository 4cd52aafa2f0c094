// The bytes of any read, as clients of every release send them.

import { packAuthQuery } from '../../../lib/protocol/kv/auth.ts'
import { packIndexInspection } from '../../../lib/protocol/kv/indexes/inspection.ts'
import { packIndexQuery } from '../../../lib/protocol/kv/indexes/query.ts'
import { packLeaseQuery } from '../../../lib/protocol/kv/lease-queries.ts'
import { packCount, packGet, queryOp, type ReadRequest } from '../../../lib/protocol/kv/queries.ts'
import type { MsgpackValue } from '../../../lib/protocol/msgpack.ts'

export function packReadRequest(request: ReadRequest): MsgpackValue {
  if (request.op === 'lease' || request.op === 'leases') return packLeaseQuery(request)
  if (request.op === 'quotas') return [queryOp.quotas]
  if (request.op === 'index') return packIndexQuery(request)
  if (request.op === 'indexes' || request.op === 'indexCheck') return packIndexInspection(request)
  if (request.op !== 'get' && request.op !== 'count') return packAuthQuery(request)
  return request.op === 'get' ? packGet(request.key, request.atRevision) : packCount(request, request.atRevision)
}
