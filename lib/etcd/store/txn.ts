// Transactions of etcd's API, as transactions of the store.
import { StrettoError } from '../../base/errors/errors.ts'
import type { Entry } from '../../client/results.ts'
import type { Comparison } from '../../client/txn/comparisons.ts'
import { type Op, type OpKind, op, type Responses } from '../../client/txn/operations.ts'
import { toBinaryString } from '../../client/values/encoding.ts'
import { EtcdError, knownError } from '../errors.ts'
import { headerOf, keyValueOf, type NodeView } from '../node-view.ts'
import {
  type DeleteRequest,
  deleteRequest,
  type Header,
  type KeyValue,
  type PutRequest,
  putRequest,
  type RangeRequest,
  type RequestOp,
  type ResponseOp,
  rangeRequest,
  type TxnRequest,
  type TxnResponse
} from '../wire/messages.ts'
import { arrange, arrangementOf, keyRangeOf } from './key-range.ts'
import { awaitNewForms } from './machine-version.ts'
import { isOfPast, PastRanges } from './past-ranges.ts'
import { settled } from './settled.ts'
import { comparisonFrom, complete, nested, putOf, repeatable } from './store-operations.ts'

/** The maximum nesting depth, including the outermost transaction. */
const levelsMax = 8

type StoreOp = Op<OpKind, Uint8Array>
type StoreResponses = Responses<Uint8Array>

/** An operation: what the store executes for it, and how its responses read in etcd's terms. */
interface Step {
  readonly ops: readonly StoreOp[]
  readonly read: (answers: readonly unknown[], headers: StepHeaders) => Partial<ResponseOp>
}

interface TxnContext {
  readonly node: NodeView
  /** The ranges of the transaction that name a revision. */
  readonly past: PastRanges
  /** Which branch of each transaction is executed, if that is known already. */
  readonly branches?: ChosenBranches
}

const stepsMax = 128
/** The limit for a transaction together with all that are nested in it, as in the store. */
const totalStepsMax = 10_000
/** The enum value of etcd's protocol for a range that is sorted by value. */
const valueTarget = 4

/** @throws EtcdError, StrettoError */
export function runTxn(node: NodeView, txn: Partial<TxnRequest>, timeout: number): Promise<TxnResponse> {
  return awaitNewForms(node, () => execute(node, txn, timeout))
}

async function execute(node: NodeView, txn: Partial<TxnRequest>, timeout: number): Promise<TxnResponse> {
  const { compare = [], success = [], failure = [] } = txn
  if (checkSize(txn, stepsMax) > totalStepsMax) throw tooManySteps()
  const until = node.env.now() + timeout
  const past = new PastRanges()
  const context = { node, past }
  if (isDeep(txn)) {
    checkKeys(success)
    checkKeys(failure)
    return executeDeep(context, txn, until)
  }
  const compares = compare.map(each => comparisonFrom(node, each))
  const onTrue = success.map(each => stepOf(context, each))
  const onFalse = failure.map(each => stepOf(context, each))
  checkKeys(success)
  checkKeys(failure)
  await past.read(node, txn, timeout)
  const { succeeded, responses, revision } = await settled(node, until - node.env.now(), (db, limit) =>
    db
      .txn()
      .if(...compares)
      .then(...onTrue.flatMap(({ ops }) => ops), ...past.refusals(node, success))
      .else(...onFalse.flatMap(({ ops }) => ops), ...past.refusals(node, failure))
      .commit({ timeout: limit })
  ).catch((error: unknown) => explain(error, past))
  const headers = new StepHeaders(revision)
  const steps = succeeded ? onTrue : onFalse
  return { header: headerOf(node, revision), succeeded, responses: readSteps(steps, responses, headers) }
}

/** Reads which branches would run, then executes only those, provided that no comparison has changed meanwhile. */
async function executeDeep(context: TxnContext, txn: Partial<TxnRequest>, until: number): Promise<TxnResponse> {
  const { node, past } = context
  await past.read(node, txn, until - node.env.now())
  if (past.error !== undefined) throw past.error
  for (;;) {
    const { branches, guards } = await branchesOf(node, txn, until - node.env.now())
    const { ops, read } = txnStep({ ...context, branches }, txn)
    const { succeeded, responses, revision } = await settled(node, until - node.env.now(), (db, limit) =>
      db
        .txn()
        .if(...guards)
        .then(...ops)
        .commit({ timeout: limit })
    ).catch((error: unknown) => explain(error, past))
    if (!succeeded) continue
    const answer = read(responses, new StepHeaders(revision)).txn!
    return { header: headerOf(node, revision), succeeded: answer.succeeded!, responses: answer.responses! }
  }
}

function explain(error: unknown, past: PastRanges): never {
  const code = error instanceof StrettoError ? error.code : null
  // The only conditions of operations are those of puts that keep the value or lease.
  if (code === 'CONDITION_FAILED') throw knownError('invalidArgument', 'key not found', code)
  throw (code === 'BAD_REQUEST' ? past.error : undefined) ?? error
}

function readSteps(steps: readonly Step[], answers: readonly unknown[], headers: StepHeaders): Partial<ResponseOp>[] {
  let at = 0
  return steps.map(({ ops, read }) => {
    at += ops.length
    return read(answers.slice(at - ops.length, at), headers)
  })
}

/** The response headers of operations. Reads before the first write report the revision before the transaction. */
class StepHeaders {
  readonly #revision: number
  #reads: { revision: number }[] | null = []

  constructor(revision: number) {
    this.#revision = revision
  }

  ofRead(): Partial<Header> {
    const header = { revision: this.#revision }
    this.#reads?.push(header)
    return header
  }

  ofWrite(hasChanged: boolean): Partial<Header> {
    if (!hasChanged) return this.ofRead()
    for (const header of this.#reads ?? []) header.revision--
    this.#reads = null
    return { revision: this.#revision }
  }
}

function stepOf(context: TxnContext, { range, put, deleteRange, txn }: Partial<RequestOp>): Step {
  const { node, past } = context
  if (range) {
    // Also validates the request.
    const step = rangeStep(complete(rangeRequest, range))
    if (!isOfPast(node, range)) return step
    return { ops: [], read: (_, headers) => ({ range: { ...past.responseTo(range), header: headers.ofRead() } }) }
  }
  if (put) return putStep(node, complete(putRequest, put))
  if (deleteRange) return deleteStep(node, complete(deleteRequest, deleteRange))
  if (txn) return txnStep(context, txn)
  throw new EtcdError('invalidArgument', 'an operation of the transaction is empty')
}

function rangeStep(request: RangeRequest): Step {
  const keys = keyRangeOf(request.key, request.rangeEnd)
  const { reverse, needsAll } = arrangementOf(request)
  const answer = (all: readonly KeyValue[], headers: StepHeaders, count = all.length): Partial<ResponseOp> => {
    const { kvs, more } = arrange(all, request)
    const isCut = more || (!needsAll && count > all.length)
    const header = headers.ofRead()
    return { range: request.countOnly ? { header, count } : { header, kvs, more: isCut, count } }
  }
  if ('isEmpty' in keys) return { ops: [], read: (_, headers) => answer([], headers) }
  if ('key' in keys) {
    return {
      ops: [op.get(keys.key)],
      read: ([entry], headers) => answer(entry === null ? [] : [keyValueOf(entry as never)], headers)
    }
  }
  if (request.countOnly)
    return { ops: [op.count(keys)], read: ([count], headers) => answer([], headers, count as number) }
  const limit = request.limit > 0 && !needsAll ? { limit: request.limit } : {}
  const keysOnly = request.keysOnly && request.sortTarget !== valueTarget
  return {
    ops: [op.getRange({ ...keys, ...limit, reverse, keysOnly }), ...('limit' in limit ? [op.count(keys)] : [])],
    read: ([found, count], headers) => {
      const { entries } = found as StoreResponses['getRange' | 'getKeys']
      return answer(entries.map(keyValueOf), headers, count as number | undefined)
    }
  }
}

/** @throws EtcdError */
export function checkPut({ key, value, lease, ignoreLease, ignoreValue }: PutRequest): void {
  if (key.length === 0) throw knownError('invalidArgument', 'key is not provided')
  if (ignoreValue && value.length > 0) throw knownError('invalidArgument', 'value is provided')
  if (ignoreLease && lease !== 0n) throw knownError('invalidArgument', 'lease is provided')
}

function putStep(node: NodeView, request: PutRequest): Step {
  checkPut(request)
  return {
    ops: [putOf(node, request)],
    read: ([answer], headers) => {
      const { previous } = answer as StoreResponses['put']
      return {
        put: { header: headers.ofWrite(true), prevKv: request.prevKv && previous ? keyValueOf(previous) : null }
      }
    }
  }
}

function deleteStep(node: NodeView, { key, rangeEnd, prevKv }: DeleteRequest): Step {
  const keys = keyRangeOf(key, rangeEnd)
  const answer = (headers: StepHeaders, deleted: number, prevKvs: readonly KeyValue[]): Partial<ResponseOp> => {
    return { deleteRange: { header: headers.ofWrite(deleted > 0), deleted, prevKvs } }
  }
  if ('isEmpty' in keys) return { ops: [], read: (_, headers) => answer(headers, 0, []) }
  if ('key' in keys) {
    return {
      ops: [repeatable(node, op.delete(keys.key, { previous: prevKv }))],
      read: ([found], headers) => {
        const { deleted, previous } = found as StoreResponses['delete']
        return answer(headers, deleted, previous ? [keyValueOf(previous)] : [])
      }
    }
  }
  return {
    ops: [...(prevKv ? [op.getRange(keys)] : []), repeatable(node, op.deleteRange(keys))],
    read: (found, headers) => {
      const { deleted } = found.at(-1) as StoreResponses['deleteRange']
      return answer(headers, deleted, prevKv ? (found[0] as StoreResponses['getRange']).entries.map(keyValueOf) : [])
    }
  }
}

function txnStep(context: TxnContext, txn: Partial<TxnRequest>): Step {
  const { compare = [], success = [], failure = [] } = txn
  const branch = context.branches?.get(txn)
  if (branch !== undefined) {
    const steps = (branch ? success : failure).map(each => stepOf(context, each))
    return {
      ops: steps.flatMap(({ ops }) => ops),
      read: (answers, headers) => {
        return { txn: { header: {}, succeeded: branch, responses: readSteps(steps, answers, headers) } }
      }
    }
  }
  const compares = compare.map(each => comparisonFrom(context.node, each))
  const onTrue = success.map(each => stepOf(context, each))
  const onFalse = failure.map(each => stepOf(context, each))
  const [then, otherwise] = [onTrue, onFalse].map(steps => steps.flatMap(({ ops }) => ops))
  return {
    ops: [nested(compares, then!, otherwise!)],
    read: ([answer], headers) => {
      const { succeeded, responses } = answer as StoreResponses['txn']
      return { txn: { header: {}, succeeded, responses: readSteps(succeeded ? onTrue : onFalse, responses, headers) } }
    }
  }
}

/**
 * The longest list counts; nested transactions get what it leaves. Returns the number of all steps. @throws EtcdError
 */
function checkSize({ compare = [], success = [], failure = [] }: Partial<TxnRequest>, max: number): number {
  const longest = Math.max(compare.length, success.length, failure.length)
  if (longest > max) throw tooManySteps()
  let total = compare.length + success.length + failure.length
  for (const { txn } of [...success, ...failure]) if (txn) total += checkSize(txn, max - longest)
  return total
}

function tooManySteps(): EtcdError {
  return knownError('invalidArgument', 'too many operations in txn request')
}

/** Keys as binary strings, which sort like their bytes. */
interface WrittenKeys {
  readonly puts: ReadonlySet<string>
  readonly deletes: readonly ((key: string) => boolean)[]
}

/** No key may be written twice, also in the branch that is not taken. @throws EtcdError */
function checkKeys(steps: readonly Partial<RequestOp>[]): WrittenKeys {
  const puts = new Set<string>()
  const deletes: ((key: string) => boolean)[] = []
  for (const { put, deleteRange, txn } of steps) {
    const written: WrittenKeys[] = []
    if (put?.key) written.push({ puts: new Set([toBinaryString(put.key)]), deletes: [] })
    if (deleteRange) written.push({ puts: new Set(), deletes: [matcherOf(deleteRange)] })
    // Only one of the branches is executed: they may write the same keys.
    if (txn) written.push(checkKeys(txn.success ?? []), checkKeys(txn.failure ?? []))
    const own = written.flatMap(each => [...each.puts])
    const gone = written.flatMap(each => each.deletes)
    const isPutTwice = own.some(key => puts.has(key) || deletes.some(covers => covers(key)))
    if (isPutTwice || gone.some(covers => [...puts].some(covers)))
      throw knownError('invalidArgument', 'duplicate key given in txn request')
    for (const key of own) puts.add(key)
    deletes.push(...gone)
  }
  return { puts, deletes }
}

function matcherOf({ key = new Uint8Array(0), rangeEnd = new Uint8Array(0) }: Partial<DeleteRequest>) {
  const keys = keyRangeOf(key, rangeEnd)
  if ('isEmpty' in keys) return () => false
  const from = toBinaryString(key)
  if ('key' in keys) return (written: string) => written === from
  const to = keys.to === undefined ? null : toBinaryString(keys.to)
  return (written: string) => written >= from && (to === null || written < to)
}

/** A comparison for an equal mod revision, in the enum values of etcd's protocol. */
const isEqual = { result: 0, target: 2 } as const

/** For each nested transaction, whether its comparisons hold. */
type ChosenBranches = ReadonlyMap<Partial<TxnRequest>, boolean>

/** True if the transaction is nested deeper than the store executes. Its branches are then chosen beforehand. */
function isDeep({ success = [], failure = [] }: Partial<TxnRequest>, left = levelsMax): boolean {
  return left === 0 || [...success, ...failure].some(({ txn }) => txn && isDeep(txn, left - 1))
}

/** `guards` hold as long as the branches stay the same. */
async function branchesOf(
  node: NodeView,
  txn: Partial<TxnRequest>,
  timeout: number
): Promise<{ readonly branches: ChosenBranches; readonly guards: readonly Comparison<Uint8Array>[] }> {
  const all = withNested(txn)
  const compared = all.flatMap(({ compare = [] }) => compare)
  const keys = compared.filter(({ rangeEnd = [] }) => rangeEnd.length === 0).map(({ key }) => key!)
  const tests = all.map(({ compare = [] }) =>
    nested(
      compare.map(each => comparisonFrom(node, each)),
      [],
      []
    )
  )
  const { responses } = await node
    .db()
    .txn()
    .then(...tests, ...keys.map(key => op.get(key)))
    .commit({ timeout })
  const outcomes = responses.slice(0, all.length) as readonly { readonly succeeded: boolean }[]
  const entries = responses.slice(all.length) as readonly (Entry<Uint8Array> | null)[]
  const revisions = new Map(keys.map((key, at) => [key, entries[at]?.modRevision ?? 0]))
  const branches = new Map(all.map((each, at) => [each, outcomes[at]!.succeeded]))
  const guards = all.flatMap(each => {
    const { compare = [] } = each
    if (branches.get(each) === true) return compare
    // No comparison says that others do not hold. They still do not while their keys stay the same.
    return compare.map(({ key, rangeEnd = [] }) => {
      if (rangeEnd.length > 0) throw tooDeep
      return { ...isEqual, key: key!, modRevision: revisions.get(key!)! }
    })
  })
  return { branches, guards: guards.map(each => comparisonFrom(node, each)) }
}

const tooDeep = new EtcdError(
  'invalidArgument',
  `transactions with comparisons of ranges can be nested ${levelsMax} levels deep`
)

function withNested(txn: Partial<TxnRequest>): Partial<TxnRequest>[] {
  const { success = [], failure = [] } = txn
  return [txn, ...[...success, ...failure].flatMap(({ txn: inner }) => (inner ? withNested(inner) : []))]
}
