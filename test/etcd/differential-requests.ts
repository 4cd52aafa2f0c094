// Random requests of etcd's KV and Lease services, for two servers whose revisions and lease ids differ.
import fc from 'fast-check'
import type {
  DeleteRequest,
  EtcdCompare,
  PutRequest,
  RangeRequest,
  RequestOp,
  TxnRequest
} from '../../lib/etcd/wire/messages.ts'

/**
 * The field `lease` of requests holds the number of one of these leases, `revision` counts from the begin of the run.
 */
export const leases: readonly (bigint | null)[] = [0n, 7n, 2n ** 62n + 5n, -3n, 2n ** 53n + 1n, null, null]
/** Leases whose order to all others is the same on every server: the others get their ids from the server. */
const orderedLeases = [0n, 1n, 3n]

export type Request =
  | { readonly call: 'range'; readonly value: Partial<RangeRequest> }
  | { readonly call: 'put'; readonly value: Partial<PutRequest> }
  | { readonly call: 'deleteRange'; readonly value: Partial<DeleteRequest> }
  | { readonly call: 'txn'; readonly value: Partial<TxnRequest> }
  | { readonly call: 'compact'; readonly value: { readonly revision: number } }
  | { readonly call: 'grant'; readonly value: { readonly ttl: number; readonly id: bigint } }
  | { readonly call: 'revoke' | 'keepAlive'; readonly value: { readonly id: bigint } }
  | { readonly call: 'timeToLive'; readonly value: { readonly id: bigint; readonly keys: boolean } }
  | { readonly call: 'leases'; readonly value: object }

const texts = (...each: readonly string[]): fc.Arbitrary<Uint8Array> => {
  return fc.constantFrom(...each).map(text => Buffer.from(text, 'latin1'))
}
const key = fc.oneof(
  { weight: 40, arbitrary: texts('a', 'a\0', 'ab', 'b', 'c', 'd', '\xff') },
  { weight: 1, arbitrary: texts('') }
)
const rangeEnd = fc.oneof(
  { weight: 5, arbitrary: texts('') },
  { weight: 4, arbitrary: texts('ab', 'b', 'c', 'd', 'e', '\xff\xff') },
  { weight: 1, arbitrary: texts('\0', 'a') }
)
const value = texts('', '1', '2', 'x', 'xy')
const lease = fc.integer({ min: 0, max: leases.length - 1 }).map(BigInt)
const rarely = fc.integer({ min: 0, max: 6 }).map(number => number === 0)
const often = fc.boolean()
/** Mostly the default. */
const seldom = <T>(arbitrary: fc.Arbitrary<T>, usual: T): fc.Arbitrary<T> => {
  return fc.oneof({ weight: 5, arbitrary: fc.constant(usual) }, { weight: 1, arbitrary })
}
const revision = fc.integer({ min: -1, max: 40 })
/** etcd accepts 0 as long as nothing has been compacted. */
const compactable = revision.filter(each => each !== 0)

/** With a limit and a sort target, but no order, etcd sorts only the first keys of the range. */
const isSortedWhole = ({ limit = 0, sortOrder = 0, sortTarget = 0 }: Partial<RangeRequest>): boolean =>
  limit <= 0 || sortOrder !== 0 || sortTarget === 0

const range: fc.Arbitrary<Partial<RangeRequest>> = fc
  .record({
    key,
    rangeEnd,
    limit: seldom(fc.integer({ min: -1, max: 4 }), 0),
    revision: seldom(revision, 0),
    sortOrder: seldom(fc.integer({ min: 0, max: 2 }), 0),
    sortTarget: seldom(fc.integer({ min: 0, max: 4 }), 0),
    serializable: rarely,
    keysOnly: rarely,
    countOnly: rarely,
    minModRevision: seldom(revision, 0),
    maxModRevision: seldom(revision, 0),
    minCreateRevision: seldom(revision, 0),
    maxCreateRevision: seldom(revision, 0)
  })
  .filter(isSortedWhole)

const put: fc.Arbitrary<Partial<PutRequest>> = fc
  .record({ key, value, lease: seldom(lease, 0n), prevKv: often, ignoreValue: rarely, ignoreLease: rarely })
  .chain(request => {
    // Mostly without what contradicts the flags.
    const plain = {
      ...request,
      ...(request.ignoreValue && { value: Buffer.alloc(0) }),
      ...(request.ignoreLease && { lease: 0n })
    }
    return seldom(fc.constant(request), plain)
  })

/** etcd looks for the lease before the key, but the other way round in transactions. */
const singlePut = put.filter(({ ignoreValue, lease }) => ignoreValue !== true || lease === 0n)

const deleteRange: fc.Arbitrary<Partial<DeleteRequest>> = fc.record({ key, rangeEnd, prevKv: often })
/** In a transaction etcd does not notice that a deletion without an end covers a key that is also written. */
const boundedDelete = deleteRange.filter(request => !(request.rangeEnd!.length === 1 && request.rangeEnd![0] === 0))

const compare: fc.Arbitrary<Partial<EtcdCompare>> = fc
  .record({ result: fc.integer({ min: 0, max: 3 }), target: fc.integer({ min: 0, max: 4 }), key, rangeEnd })
  .chain(base => {
    const number = fc.integer({ min: -1, max: 8 })
    const isOrder = base.result === 1 || base.result === 2
    const operands: readonly fc.Arbitrary<Partial<EtcdCompare>>[] = [
      number.map(version => ({ version })),
      revision.map(createRevision => ({ createRevision })),
      revision.map(modRevision => ({ modRevision })),
      value.map(each => ({ value: each })),
      (isOrder ? fc.constantFrom(...orderedLeases) : lease).map(each => ({ lease: each }))
    ]
    return operands[base.target]!.map(operand => ({ ...base, ...operand }))
  })

function txn(depth: number): fc.Arbitrary<Partial<TxnRequest>> {
  const empty = { range: null, put: null, deleteRange: null, txn: null }
  const operation: fc.Arbitrary<RequestOp> = fc.oneof(
    { weight: 3, arbitrary: range.map(each => ({ ...empty, range: each })) },
    { weight: 4, arbitrary: put.map(each => ({ ...empty, put: each })) },
    { weight: 3, arbitrary: boundedDelete.map(each => ({ ...empty, deleteRange: each })) },
    ...(depth > 0 ? [{ weight: 2, arbitrary: txn(depth - 1).map(each => ({ ...empty, txn: each })) }] : [])
  )
  // Nor does it notice a key that one nested transaction puts and a later one deletes.
  const branch = fc
    .array(operation, { maxLength: 3 })
    .filter(operations => operations.filter(each => each.txn !== null).length < 2)
  return fc.record({ compare: fc.array(compare, { maxLength: 2 }), success: branch, failure: branch })
}

/** Of two revisions that cannot be read for different reasons, each server names another one. */
function pastRanges({ success = [], failure = [] }: Partial<TxnRequest>): number {
  const counts = [...success, ...failure].map(each =>
    each.txn ? pastRanges(each.txn) : Number(!!each.range?.revision)
  )
  return counts.reduce((sum, count) => sum + count, 0)
}

const call = <Call extends Request['call'], Value>(
  name: Call,
  arbitrary: fc.Arbitrary<Value>
): fc.Arbitrary<{ readonly call: Call; readonly value: Value }> => {
  return arbitrary.map(each => ({ call: name, value: each }))
}
const id = lease.map(number => ({ id: number }))

export const anyRequest: fc.Arbitrary<Request> = fc.oneof(
  { weight: 30, arbitrary: call('range', range) },
  { weight: 25, arbitrary: call('put', singlePut) },
  { weight: 10, arbitrary: call('deleteRange', deleteRange) },
  {
    weight: 25,
    arbitrary: call(
      'txn',
      txn(2).filter(each => pastRanges(each) < 2)
    )
  },
  { weight: 1, arbitrary: call('compact', fc.record({ revision: compactable })) },
  { weight: 8, arbitrary: call('grant', fc.record({ ttl: fc.integer({ min: 600, max: 9_000 }), id: lease })) },
  { weight: 3, arbitrary: call('revoke', id) },
  { weight: 2, arbitrary: call('keepAlive', id) },
  { weight: 3, arbitrary: call('timeToLive', fc.record({ id: lease, keys: often })) },
  { weight: 1, arbitrary: call('leases', fc.constant({})) }
)
