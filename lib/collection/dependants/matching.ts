// Describes the dependants of a record for `deleteWith`. Its values may come from the body of a request, so it refuses
// everything that could select the records of another parent.
import { checkFunction, rejectUnknownOptions } from '../../base/arguments.ts'
import { refuseInput } from '../../base/errors/errors.ts'
import type { Entry } from '../../client/results.ts'
import type { Transaction, TransactionParticipant } from '../../client/txn/optimistic-txn.ts'
import type { TransactionAttempt } from '../../client/txn/transaction-attempt.ts'
import type { FieldValue } from '../../protocol/kv/indexes/definition.ts'
import { describeIndex, parseWhere } from '../query/conditions.ts'
import type { UniqueValues } from '../query/filter-types.ts'
import { TransactionQueries } from '../query/index-transaction.ts'
import { mayMatch, requiredScalars } from '../query/pending-filter.ts'
import type { QueryTarget } from '../query/selection.ts'
import { hasFirstValues, parseRecord } from '../records/field-values.ts'

/** Options of `matching`. Like the function of a transaction, both can run several times for one record. */
export interface MatchingOptions<V = unknown> {
  /** Returns the dependants of a matching record, which are deleted before it. */
  readonly dependants?: ((record: Entry<V>) => readonly Matching[]) | undefined
  /**
   * Runs in the transaction that deletes the record, after that has found its records. Its writes are applied exactly
   * once. If it throws, the call rejects, and only earlier steps stay applied.
   */
  readonly onDelete?: ((tx: Pick<Transaction<never>, 'in'>, record: Entry<V>) => unknown) | undefined
}

/** Says how the records of one collection are deleted. */
export interface DeletionRule extends MatchingOptions {
  readonly collection: TransactionParticipant<Transaction<unknown>>
  readonly scope: QueryTarget['scope']
}

/** The result of `matching`: the records that have given values in an index. */
export class Matching {
  /** @internal */
  readonly rule: DeletionRule
  readonly #target: QueryTarget
  readonly #where: UniqueValues
  readonly #values: readonly FieldValue[]
  readonly #requiredScalars: readonly unknown[]

  /** @throws StrettoError BAD_REQUEST @internal */
  constructor(
    collection: DeletionRule['collection'],
    target: QueryTarget,
    where: UniqueValues,
    options: MatchingOptions
  ) {
    const { scope, index } = target
    rejectUnknownOptions(options, ['dependants', 'onDelete'])
    const { dependants, onDelete } = options
    if (dependants !== undefined) checkFunction(dependants, 'dependants')
    if (onDelete !== undefined) checkFunction(onDelete, 'onDelete')
    if (index.conditions.length > 0)
      refuseInput(`\`matching\` needs an index without \`only\`, because ${describeIndex(index)} would miss dependants`)
    // The value of an operator is null too. Null would select all records that have no parent.
    const { values } = parseWhere(index, where)
    if (values.length === 0 || values.includes(null)) {
      const text = `\`matching\` needs single values other than null for the first fields of ${describeIndex(index)}`
      refuseInput(text, { reason: 'bad-value' })
    }
    this.rule = { collection, scope, dependants, onDelete }
    this.#target = target
    this.#where = { ...where }
    this.#values = values
    this.#requiredScalars = requiredScalars(index, values)
  }

  /** Reads the first records, as the transaction sees them. @internal */
  async read(attempt: TransactionAttempt, limit: number): Promise<Entry<unknown>[]> {
    attempt.checkClient(this.#target.scope.session)
    return await new TransactionQueries(attempt, this.#target).range({ where: this.#where, limit })
  }

  /** Whether a record that it has found still matches with this new value. @internal */
  stillIncludes(value: Uint8Array): boolean {
    return hasFirstValues(parseRecord(value), this.#values, this.#target.index)
  }

  /** Returns false only if a record with this value certainly does not match. @internal */
  mayInclude(value: Uint8Array): boolean {
    return mayMatch(value, this.#requiredScalars)
  }
}

/** Returns a copy of the list. @throws StrettoError BAD_REQUEST */
export function parseDependants(given: unknown): Matching[] {
  const list: unknown[] | null = Array.isArray(given) ? Array.from(given) : null
  if (list?.every(each => each instanceof Matching)) return list
  refuseInput('the dependants must be an array of results of `matching`, as in [posts.by.author.matching({ author })]')
}
