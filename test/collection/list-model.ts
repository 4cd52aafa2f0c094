// Random records and queries with every feature of a list, and their results by a scan.
import type { Random } from '../../lib/base/random.ts'
import { allOf, type Group, type IndexFilter, noneOf, oneOf, within } from '../../lib/collection/collection.ts'

export type Value = null | boolean | number | string
export type Post = Readonly<Record<string, unknown>>
export type Posts = ReadonlyMap<string, Post>

const long = 'L'.repeat(512)
const valuesOf = {
  author: [0, 1, 2, 3, 'x', null],
  // All of these are whole cents, so the model can add them exactly.
  amount: [-7.25, -0.1, 0, 0.1, 0.2, 0.2, 3, 2e11, '3', null],
  state: ['open', 'OPEN', 'done', '', 'd\0', long, true],
  tags: ['a', 'a', 'b', 'b', 'ab', 7, null],
  'items.sku': ['p', 'q', 'r'],
  'items.size': [1, 2],
  when: ['2030-01-07', '2030-01-07T01:00:00+01:00', '2030-01-06T23:30:00Z', null],
  likes: [0, 1, 2, '1', null]
} satisfies Record<string, readonly Value[]>
type Name = keyof typeof valuesOf

const optionsOf: Partial<Record<Name, object>> = {
  state: { ignoreCase: true, default: 'open' },
  when: { type: 'date' }
}
const pathOf = (name: Name): string => name.replace(/^(tags|items)/, '$1[]')
const isInArray = (name: Name): boolean => pathOf(name) !== name
const fieldsOf = {
  recent: ['when', 'amount'],
  author: ['author', 'amount'],
  tag: ['tags', 'state', 'amount'],
  state: ['state', 'tags', 'when'],
  item: ['items.sku', 'items.size', 'amount']
} as const satisfies Record<string, readonly Name[]>
const descending: readonly Name[] = ['when', 'amount', 'state']

export type IndexName = keyof typeof fieldsOf
export const indexes = Object.fromEntries(
  Object.entries(fieldsOf).map(([index, names]) => [
    index,
    names.map(name => ({ field: pathOf(name), descending: descending.includes(name), ...optionsOf[name] }))
  ])
)

export function pick<T>(random: Random, items: readonly T[]): T {
  return items[random.below(items.length)]!
}

export function several<T>(count: number, make: () => T): T[] {
  return Array.from({ length: count }, make)
}

export function drawPost(random: Random): Post {
  const draw = (name: Name): Value => pick<Value>(random, valuesOf[name])
  const fields = {
    ...Object.fromEntries((['author', 'amount', 'state', 'when', 'likes'] as const).map(name => [name, draw(name)])),
    tags: several(random.below(5), () => draw('tags')),
    items: several(random.below(4), () => ({ sku: draw('items.sku'), size: draw('items.size') }))
  }
  return Object.fromEntries(Object.entries(fields).filter(() => random.chance(0.9)))
}

/** Returns the value as an index compares it, and as a group shows it. */
function canonical(name: Name, value: unknown): Value {
  if (value === undefined) return name === 'state' ? 'open' : null
  if (typeof value !== 'string') return value as Value
  return name === 'when' ? new Date(value).toISOString() : name === 'state' ? value.toLowerCase() : value
}

/** Returns the values of these fields for each element of their array. */
function tuplesOf(post: Post, names: readonly Name[]): Value[][] {
  const array = names.find(isInArray)?.split('.')[0] ?? ''
  return ((post[array] ?? [undefined]) as readonly (Post | undefined)[]).map(element =>
    names.map(name => {
      const member = name.split('.')[1]
      return canonical(name, !isInArray(name) ? post[name] : member === undefined ? element : element?.[member])
    })
  )
}

function compare(a: Value, b: Value): number {
  const rankOf = (value: Value): number => ['object', 'boolean', 'number', 'string'].indexOf(typeof value)
  return a === b ? 0 : rankOf(a) - rankOf(b) || (a! < b! ? -1 : 1)
}

function compareTuples(names: readonly Name[], a: readonly Value[], b: readonly Value[]): number {
  return names.map((name, at) => (descending.includes(name) ? -1 : 1) * compare(a[at]!, b[at]!)).find(Boolean) ?? 0
}

/** What a query gives for a field. A record needs a value for each of the tests. */
interface Constraint<Given = unknown> {
  readonly given: Given
  readonly tests: readonly ((value: Value) => boolean)[]
  readonly isNegated?: boolean
}

function drawChoice(random: Random, name: Name, mayNeedAll: boolean, options: [] | [object]): Constraint {
  const values = several(pick(random, [0, 1, 1, 1, 1, 2, 2, 2, 3, 3, 5, 5]), () => pick<Value>(random, valuesOf[name]))
  const tests = values.map(wanted => (value: Value) => value === canonical(name, wanted))
  if (mayNeedAll && values.length > 0 && values.length < 4 && random.chance(0.5))
    return { given: allOf(values, ...options), tests }
  const isPlain = values.length === 1 && options.length === 0
  return { given: isPlain ? values[0] : oneOf(values, ...options), tests: [value => tests.some(test => test(value))] }
}

function drawExclusion(random: Random, name: Name, options: [] | [object]): Constraint {
  const values = several(random.below(4), () => pick<Value>(random, valuesOf[name]))
  const isListed = (value: Value): boolean => values.some(each => value === canonical(name, each))
  return { given: noneOf(values, ...options), tests: [isListed], isNegated: true }
}

function drawBounds(random: Random, name: Name): Constraint<object> {
  const limit = pick<Value>(
    random,
    valuesOf[name].filter(value => value !== null && value !== long)
  )
  const [relation, signs] = pick(random, Object.entries({ gt: [1], gte: [0, 1], lt: [-1], lte: [-1, 0] }))
  const test = (value: Value): boolean =>
    typeof value === typeof limit && signs.includes(Math.sign(compare(value, canonical(name, limit))))
  return { given: { [relation]: limit }, tests: [test] }
}

export interface Match {
  readonly key: string
  readonly post: Post
  /** The values of the fields after those of `where`. */
  readonly rest: readonly Value[]
}

/** A random selection of one index. */
export class ModelQuery {
  readonly index: IndexName
  readonly selection: IndexFilter
  readonly reverse: boolean
  readonly hasAmount: boolean
  readonly #names: readonly Name[]
  readonly #where: Constraint[] = []
  readonly #bounds: Constraint | null
  readonly #filter = new Map<Name, Constraint>()

  constructor(random: Random, isGrouped: boolean) {
    this.index = pick(random, Object.keys(fieldsOf) as IndexName[])
    this.reverse = random.chance(0.4)
    const names: readonly Name[] = (this.#names = fieldsOf[this.index])
    this.hasAmount = names.includes('amount')
    const least = names.findLastIndex(isInArray) + (isGrouped ? 0 : 1)
    const count = Math.min(Math.max(0, least) + pick(random, [0, 0, 0, 1, 1, 2]), names.length - Number(isGrouped))
    const needsAll = names.slice(0, count).find(name => isInArray(name) && random.chance(0.7))
    for (const name of names.slice(0, count)) this.#where.push(drawChoice(random, name, name === needsAll, []))
    const next = names[count]
    this.#bounds = next !== undefined && random.chance(0.2) ? drawBounds(random, next) : null
    while (random.chance(0.4)) {
      const name = pick(random, ['likes', 'likes', 'likes', ...names, ...names, ...Object.keys(valuesOf)] as Name[])
      const options: [] | [object] = optionsOf[name] ? [optionsOf[name]] : []
      const { given, tests } = drawBounds(random, name)
      const bounded = { given: within(given, ...options), tests }
      const chosen = drawChoice(random, name, isInArray(name), options)
      this.#filter.set(name, pick(random, [bounded, chosen, drawExclusion(random, name, options)]))
    }
    this.selection = {
      where: Object.fromEntries(this.#where.map(({ given }, at) => [names[at], given])),
      bounds: this.#bounds ? { [next!]: this.#bounds.given } : {},
      filter: Object.fromEntries([...this.#filter].map(([name, { given }]) => [pathOf(name), given]))
    } as IndexFilter
  }

  /** Returns the matches in the order of the query. In groups of an array, a record can match several times. */
  scan(posts: Posts): Match[] {
    return [...posts].flatMap(([key, post]) => this.#matchesOf(key, post)).sort((a, b) => this.compare(a, b))
  }

  compare(a: Match, b: Match): number {
    const order = compareTuples(this.#names.slice(this.#where.length), a.rest, b.rest)
    return (this.reverse ? -1 : 1) * (order || compare(a.key, b.key))
  }

  /** Returns fields for `by`, in any order. */
  drawFields(random: Random): Name[] {
    const names = this.#names.filter(name => !isInArray(name))
    return [...new Set(several(1 + random.below(3), () => pick(random, names)))]
  }

  groups(posts: Posts, orderBy: 'count' | 'sum' | undefined, by?: readonly Name[]): Group<unknown>[] {
    const matches = this.scan(posts)
    const valuesIn = ({ post, rest }: Match): Value[] => (by ? tuplesOf(post, by)[0]! : [rest[0]!])
    if (by) matches.sort((a, b) => (this.reverse ? -1 : 1) * compareTuples(by, valuesIn(a), valuesIn(b)))
    const texts = matches.map(match => JSON.stringify(valuesIn(match)))
    const groups = [...new Set(texts)].map(text => {
      const members = matches.filter((_, at) => texts[at] === text)
      const values = valuesIn(members[0]!)
      return { value: by ? values : values[0], count: members.length, sum: this.hasAmount ? sumOf(members) : 0 }
    })
    return orderBy ? groups.sort((a, b) => (this.reverse ? 1 : -1) * (a[orderBy] - b[orderBy])) : groups
  }

  #matchesOf(key: string, post: Post): Match[] {
    for (const [name, { tests, isNegated = false }] of this.#filter)
      if (tests.every(test => tuplesOf(post, [name]).some(([value]) => test(value!))) === isNegated) return []
    const where = this.#where
    const tuples = tuplesOf(post, this.#names).filter(
      tuple =>
        where.every(({ tests }, at) => tests.some(test => test(tuple[at]!))) &&
        (this.#bounds?.tests[0]!(tuple[where.length]!) ?? true)
    )
    const restOf = (tuple: readonly Value[]): string => JSON.stringify(tuple.slice(where.length))
    return [...new Set(tuples.map(restOf))]
      .filter(rest =>
        where.every(({ tests }, at) =>
          tests.every(test => tuples.some(each => restOf(each) === rest && test(each[at]!)))
        )
      )
      .map(rest => ({ key, post, rest: JSON.parse(rest) as Value[] }))
  }
}

export function sumOf(matches: readonly Match[]): number {
  const amounts = matches.map(({ post }) => post['amount']).filter(amount => typeof amount === 'number')
  return amounts.reduce((cents, amount) => cents + Math.round(100 * amount), 0) / 100
}
