// The calls of an application that uses collections: queries, writes, and transactions with queries.
import type { Client } from '../../../lib/client/kv-client.ts'
import type { Transaction } from '../../../lib/client/txn/optimistic-txn.ts'
import type { IndexReadOptions, UniqueIndex } from '../../../lib/collection/collection.ts'
import type { SimulatedCaller } from '../../../lib/sim/workload/workload.ts'
import { type Answered, type AskedQuery, CallChecker, type Result } from './call-checker.ts'
import type { RunContext, User } from './context.ts'
import {
  drawKey,
  drawNamespace,
  drawQuery,
  drawRecord,
  groupOptionsOf,
  listOptionsOf,
  openRecords,
  pageOptionsOf,
  pick,
  type Query,
  selectionOf
} from './records.ts'

/** Each attempt of a transaction writes its number here, so that the model recognizes its commit. */
const attemptKey = 't/a/attempt'
const queryKinds = ['page', 'page', 'page', 'list', 'count', 'get', 'sum', 'groups'] as const

export interface Process {
  readonly caller: SimulatedCaller
  readonly db: Client
  readonly user: User
}

export class Application {
  readonly #context: RunContext
  /** What each attempt has read. */
  readonly #attempts: (readonly Answered[])[] = []

  constructor(context: RunContext) {
    this.#context = context
    context.store.onTransaction = ({ compares }, { succeeded }, revision) => {
      if (!compares.some(({ target }) => target === 'observation')) return
      const attempt = context.store.history.get(attemptKey)
      if (!succeeded) context.count('transaction conflicts')
      else if (attempt?.modRevision === revision) this.#checkCommit(Number(attempt.value), revision)
    }
  }

  async round(process: Process): Promise<void> {
    const { random } = process.caller
    const dice = random.below(10)
    const namespace = drawNamespace(random, process.user)
    if (dice === 0) await openRecords(process.db, namespace).put(drawKey(random), drawRecord(random))
    else if (dice < 4) await process.db.transact(tx => this.#attempt(process, tx, namespace))
    else {
      const query = drawQuery(random, pick(random, queryKinds), namespace)
      // A stream has no total.
      await this.#query(process, query.kind === 'list' ? { ...query, totalUpTo: 0 } : query)
    }
  }

  /** Follows the cursors of a page to the end, or turns back and follows them to the beginning. */
  async #query(process: Process, query: AskedQuery, cursor?: string): Promise<void> {
    const { caller, db, user } = process
    const context = this.#context
    const { random } = caller
    const atRevision = random.chance(0.3) ? Math.max(1, context.store.revision - random.below(60)) : undefined
    const { locallyReadRevision } = db.internals.session
    const isLocal = atRevision !== undefined && atRevision <= locallyReadRevision
    const checker = new CallChecker(context, user, isLocal ? locallyReadRevision : undefined)
    const index = openRecords(db, query.namespace).by[query.index]
    const options = { atRevision, ...(cursor !== undefined && { [query.upTo ? 'before' : 'cursor']: cursor }) }
    if (context.store.indexes.unfinished(false) !== undefined) context.count('query during a build or drop')
    const answer = query.kind === 'list' ? list(index, query, options) : ask(index, query, options)
    const result = await this.#settle(caller, answer).catch((error: unknown) =>
      checker.resultOfError(query, error, atRevision ?? Number.POSITIVE_INFINITY)
    )
    checker.checkResults([[query, result]], atRevision ?? checker.firstRevision, atRevision ?? context.store.revision)
    if (typeof result === 'string') return context.count(`query meets ${result}`)
    if ((typeof result === 'number' ? result : (result.sum ?? (result.groups ?? result.entries).length)) !== 0) {
      context.count(cursor === undefined ? query.kind : `page ${query.upTo ? 'before' : 'after'} a cursor`)
      for (const feature of featuresOf(query)) context.count(feature)
      if (atRevision !== undefined) context.count('query of the past')
    }
    if (typeof result === 'number' || query.kind !== 'page') return
    const { limit, offset, upTo } = query
    const { matches, cut } = checker.reached(query, result.revision!)
    if (cut !== undefined) context.count('page ends early')
    const following = { ...query, offset: 0, after: undefined, upTo: undefined }
    if (upTo !== undefined) {
      const last = cut ?? matches.at(-limit - 1)
      if (result.previous) await this.#query(process, { ...following, upTo: last }, result.previous)
    } else if (typeof result.cursor === 'string') {
      const last = cut ?? matches[offset + limit - 1]
      await this.#query(process, { ...following, [random.chance(0.3) ? 'upTo' : 'after']: last }, result.cursor)
    }
  }

  async #attempt({ caller, db, user }: Process, tx: Transaction<string>, namespace: string): Promise<void> {
    const { random } = caller
    const checker = new CallChecker(this.#context, user)
    const records = openRecords(db, namespace)
    const pending = new Map<string, object | null>()
    const answers: Answered[] = []
    do {
      while (random.chance(0.4)) {
        // Whether an oversized write fails a query that it cannot match is not specified, so there is only one tag.
        const [key, record] = [drawKey(random), random.chance(0.3) ? null : { ...drawRecord(random), tags: ['red'] }]
        if (record === null) tx.in(records).delete(key)
        else tx.in(records).put(key, record, { lease: 0 })
        pending.set(namespace + key, record)
      }
      const query = drawQuery(
        random,
        pick(random, ['page', 'page', 'count', 'count', 'get', 'sum', 'groups'] as const),
        namespace
      )
      const result = await this.#settle(caller, ask(tx.in(records.by[query.index]), query, {})).catch(
        (error: unknown) => checker.resultOfError(query, error, checker.firstRevision)
      )
      answers.push([{ ...query, pending: new Map(pending) }, result])
      checker.checkResults(answers, checker.firstRevision, this.#context.store.revision)
    } while (typeof answers.at(-1)![1] !== 'string' && random.chance(0.4))
    await caller.sleep(random.below(40))
    tx.put(attemptKey, String(this.#attempts.push(answers) - 1))
  }

  /** Settles like the answer, once the model has reached its revision. */
  async #settle(caller: SimulatedCaller, answer: Promise<Result>): Promise<Result> {
    try {
      return await answer
    } finally {
      await this.#context.catchUp(caller)
    }
  }

  /** A transaction is serializable if its queries would have had the same results just before its commit. */
  #checkCommit(attempt: number, revision: number): void {
    const checker = new CallChecker(this.#context, 'root')
    // A commit does not compare failed queries.
    const answers = this.#attempts[attempt]!.filter(([, result]) => typeof result !== 'string')
    if (answers.every(answer => checker.isExact(answer, revision - 1))) this.#context.count('transaction commits')
    else this.#context.cluster.fail(checker.violation(answers, revision - 1, 'a committed transaction'))
  }
}

function featuresOf({ kind, where, filter, offset, totalUpTo, afterGroup }: Query): string[] {
  const operators = Object.values(where).flatMap(each =>
    typeof each === 'object' && each ? (each.needsAll ? 'allOf' : 'oneOf') : []
  )
  const options = {
    filter: filter.length > 0,
    offset: offset > 0,
    total: kind === 'page' && totalUpTo > 0,
    after: afterGroup !== undefined
  }
  return [...operators, ...Object.entries(options).flatMap(([name, isUsed]) => (isUsed ? name : []))]
}

async function ask(
  index: Pick<UniqueIndex<unknown>, 'page' | 'count' | 'get' | 'sum' | 'groups'>,
  query: Query,
  options: IndexReadOptions
): Promise<Result> {
  const { kind, where } = query
  if (kind === 'page') return await index.page({ ...pageOptionsOf(query), ...options })
  if (kind === 'count') return await index.count({ ...selectionOf(query), ...options })
  if (kind === 'sum') return { entries: [], sum: await index.sum('rank', { ...selectionOf(query), ...options }) }
  if (kind === 'groups') return { entries: [], groups: await index.groups({ ...groupOptionsOf(query), ...options }) }
  const entry = await index.get(where as Record<string, string | number>, options)
  return { entries: entry === null ? [] : [entry] }
}

async function list(index: UniqueIndex<unknown>, query: Query, options: IndexReadOptions): Promise<Result> {
  const range = index.range({ ...listOptionsOf(query), ...options })
  const entries = await range.toArray()
  return { entries, undecodable: range.undecodable, revision: range.revision! }
}
