// Groups the matches of a query by any fields of its index. The entries of such a group are not adjacent, so all groups
// stay in memory until the walk has ended.
import { refuseInput, StrettoError } from '../../../base/errors/errors.ts'
import { Heap } from '../../../base/structures/heap.ts'
import { ShardedMap } from '../../../base/structures/sharded-map.ts'
import type { QuerySummary } from '../../../protocol/kv/indexes/extension.ts'
import { answerRecordsMax } from '../../../protocol/kv/indexes/query.ts'
import { DecimalSum } from '../indexes/decimal-sum.ts'
import type { RuleField } from '../indexes/index-rule.ts'
import { endOfTerm } from '../indexes/term.ts'
import type { IndexSearch } from './index-search.ts'
import type { Matches } from './matches.ts'
import type { Steps } from './revision-reader.ts'

export const heldGroupsMax = 100_000
/** The limit for the values of the groups, together with one entry of each. */
export const heldGroupBytesMax = 16_777_216
/** Beyond this share of either limit, a query needs a permit for its memory. */
const shareWithoutPermit = 0.01
/** Adding a match to its group, or moving a group through the heap, counts as passing this many entries. */
const workPerGroup = 4

export interface FoundGroup {
  /** The sort key of its first entry. */
  readonly firstKey: string
  /** The encoded values of the grouped fields. */
  readonly term: string
  count: number
  /** Valid once the group is complete. */
  sum: number
}

/** Reads the summed field from the current match. It gives null for what is not a number, which adds nothing. */
export type AmountReader = (matches: Matches) => number | null

/** The groups of one query with `by`. */
export class HashAggregation {
  readonly fields: readonly RuleField[]
  readonly #search: IndexSearch
  /** For each grouped field, the fields that precede it in the index, and itself. */
  readonly #spans: readonly { readonly before: readonly RuleField[]; readonly own: readonly RuleField[] }[]
  readonly #amountOf: AmountReader | null
  readonly #groups = new ShardedMap<FoundGroup & { readonly total: DecimalSum }>()
  #count = 0
  #bytes = 0

  /** @throws StrettoError BAD_REQUEST */
  constructor(search: IndexSearch, by: readonly number[], amountOf: AmountReader | null) {
    const { fields } = search.index.rule
    this.fields = by.map(number => fields[number] ?? refuseInput('the query names more fields than its index has'))
    const inArray = this.fields.find(({ isInArray }) => isInArray)
    if (inArray !== undefined) refuseInput(`\`by\` cannot name '${inArray.name}', because that field is in an array`)
    this.#search = search
    this.#spans = by.map(number => ({ before: fields.slice(0, number), own: [fields[number]!] }))
    this.#amountOf = amountOf
  }

  /** Returns the first `limit` groups in this order. @throws StrettoError TOO_LARGE */
  *collect(matches: Matches, order: QuerySummary['order'], limit: number): Steps<FoundGroup[]> {
    yield* this.#addWithin(shareWithoutPermit, matches)
    if (matches.state !== 'ended') {
      yield* this.#search.reader.awaitMemoryPermit()
      yield* this.#addWithin(1, matches)
    }
    if (matches.state === 'ended') return yield* this.#selectFirst(order, limit)
    const text = `\`by\` would hold more than ${heldGroupsMax} groups or ${heldGroupBytesMax} bytes`
    throw new StrettoError('TOO_LARGE', `${text}: narrow the query, or name fewer fields`)
  }

  /** Adds matches until the groups exceed this share of a limit. */
  #addWithin(share: number, matches: Matches): Steps<number> {
    return matches.advance(Number.POSITIVE_INFINITY, () => {
      this.#add(matches)
      return this.#count <= share * heldGroupsMax && this.#bytes <= share * heldGroupBytesMax
    })
  }

  #add(matches: Matches): void {
    const position = matches.head + matches.sortKey
    let term = ''
    for (const { before, own } of this.#spans) {
      const start = endOfTerm(position, 0, before)
      term += position.slice(start, endOfTerm(position, start, own))
    }
    let group = this.#groups.get(term)
    if (group === undefined) {
      if (++this.#count > answerRecordsMax && this.#search.query.limit === 0)
        throw new StrettoError(
          'TOO_LARGE',
          `the query has more than ${answerRecordsMax} groups: narrow it, or give a \`limit\``
        )
      this.#bytes += term.length + position.length
      group = { firstKey: matches.sortKey, term, count: 0, sum: 0, total: new DecimalSum() }
      this.#groups.set(term, group)
    }
    group.count++
    group.total.add(this.#amountOf?.(matches) ?? 0)
    this.#search.reader.countWork(workPerGroup)
  }

  /** Unlike a sort, a heap can pause after each group. */
  *#selectFirst(order: QuerySummary['order'], limit: number): Steps<FoundGroup[]> {
    const { reader, query } = this.#search
    const compare = (a: FoundGroup, b: FoundGroup): number =>
      (order === 'value' ? 0 : b[order] - a[order]) || (a.term < b.term ? -1 : 1)
    const lastFirst = new Heap<FoundGroup>((a, b) => (query.reverse ? compare(b, a) : compare(a, b)) > 0)
    for (const group of this.#groups.values()) {
      group.sum = group.total.value
      lastFirst.push(group)
      if (lastFirst.size > limit) lastFirst.pop()
      if (reader.isPauseDue(workPerGroup)) yield
    }
    const selected: FoundGroup[] = []
    while (lastFirst.size > 0) {
      selected.push(lastFirst.pop()!)
      if (reader.isPauseDue(workPerGroup)) yield
    }
    return selected.toReversed()
  }
}
