// The expected answer to a query of an index, found by looking at every record of the reference model.
import type { IndexBound } from '../../../lib/protocol/kv/indexes/bounds.ts'
import type { FieldValue, IndexField } from '../../../lib/protocol/kv/indexes/definition.ts'
import type { FieldChoice, RecordCondition } from '../../../lib/protocol/kv/indexes/extension.ts'
import type { IndexQuery } from '../../../lib/protocol/kv/indexes/query.ts'
import {
  IndexScan,
  type Scalar,
  type ScannedRecord,
  type Tuple,
  tupleScalarOf
} from '../../../lib/sim/oracle/indexes/scan.ts'

export interface ScanMatch<R extends ScannedRecord = ScannedRecord> {
  readonly record: R
  readonly tuple: Tuple
}

export interface ScanQuery extends Pick<IndexQuery, 'values' | 'bounds' | 'reverse'> {
  readonly namespace: string
  /** The last match of the previous page. */
  readonly after?: ScanMatch | undefined
  /** The last match that the result may have. */
  readonly upTo?: ScanMatch | undefined
  readonly choices?: readonly FieldChoice[]
  readonly conditions?: readonly RecordCondition[]
}

/** The results of `typeof` in the order of an index. Null is the only object. */
const typeOrder = ['object', 'boolean', 'number', 'string']

/** Returns all matches in the order of the query. A record has one for each distinct rest of its fitting tuples. */
export function findMatches<R extends ScannedRecord>(
  scan: IndexScan,
  records: readonly R[],
  query: ScanQuery
): ScanMatch<R>[] {
  const { namespace, values, bounds, reverse, after, upTo, choices = [], conditions = [] } = query
  const { fields } = scan.definition
  const wanted = values.map((value, at) => {
    const { values: given = [value], needsAll = false } = choices.find(each => each.fieldNumber === at) ?? {}
    return { scalars: given.map(each => tupleScalarOf(each, fields[at]!)), needsAll }
  })
  const fits = (tuple: Tuple): boolean =>
    wanted.every(({ scalars }, at) => scalars.includes(tuple[at]!)) &&
    bounds.every(bound => isWithin(tuple[values.length]!, bound, fields[values.length]!))
  const hasAll = (same: readonly ScanMatch[]): boolean =>
    wanted.every(
      ({ scalars, needsAll }, at) => !needsAll || scalars.every(each => same.some(({ tuple }) => tuple[at] === each))
    )
  const compare = (a: ScanMatch, b: ScanMatch): number => (reverse ? -1 : 1) * compareMatches(scan, a, b, values.length)
  return records
    .filter(
      ({ key, value }) =>
        scan.namespaceOf(key) === namespace && conditions.every(each => holds(scan, each, value) === !each.isNegated)
    )
    .flatMap(record => {
      const fitting = scan
        .tuplesOf(record.value)
        .filter(fits)
        .map(tuple => ({ record, tuple }))
      return fitting.filter(match => {
        const same = fitting.filter(other => compare(match, other) === 0)
        return same[0] === match && hasAll(same)
      })
    })
    .filter(
      match => (after === undefined || compare(after, match) < 0) && (upTo === undefined || compare(match, upTo) <= 0)
    )
    .sort(compare)
}

/** A condition holds if an index of its field alone would find the record. */
function holds(scan: IndexScan, { field, needsAll, values, bounds }: RecordCondition, value: string): boolean {
  const found = new IndexScan({ ...scan.definition, fields: [field], conditions: [] }).tuplesOf(value).flat()
  if (values === null) return found.some(each => bounds.every(bound => isWithin(each, bound, field)))
  const isFound = (each: FieldValue): boolean => found.includes(tupleScalarOf(each, field))
  return needsAll ? values.every(isFound) : values.some(isFound)
}

/** Compares the fields from the number `first` on, and then the keys. */
function compareMatches(scan: IndexScan, a: ScanMatch, b: ScanMatch, first: number): number {
  for (const [at, { isDescending }] of scan.definition.fields.entries()) {
    const order = at < first ? 0 : compareScalars(a.tuple[at]!, b.tuple[at]!)
    if (order !== 0) return isDescending ? -order : order
  }
  return compareScalars(a.record.key, b.record.key)
}

export function compareScalars(a: Scalar, b: Scalar): number {
  if (a === b) return 0
  return typeOrder.indexOf(typeof a) - typeOrder.indexOf(typeof b) || (a! < b! ? -1 : 1)
}

function isWithin(value: Scalar, bound: IndexBound, field: IndexField): boolean {
  const limit = tupleScalarOf(bound.value, field)
  if (typeof value !== typeof limit) return false
  if (bound.relation === 'startsWith') return String(value).startsWith(String(limit))
  const order = compareScalars(value, limit)
  return { gt: order > 0, gte: order >= 0, lt: order < 0, lte: order <= 0 }[bound.relation]
}
