// The rule of the merge: each unknown field returns to the object that had it, or the write is refused.
import { isDeepStrictEqual } from 'node:util'
import fc from 'fast-check'
import t from 'tap'
import * as v from 'valibot'
import type { StandardSchema } from '../../../lib/client/client.ts'
import { codecFor } from '../../../lib/client/values/schema.ts'

type Json = Record<string, ReturnType<typeof JSON.parse>>

/** What a write stores, or the message of its refusal. */
function merged(schema: StandardSchema, stored: unknown, changed: unknown) {
  const codec = codecFor(schema)
  const bytes = codec.encode(changed)
  try {
    return JSON.parse(Buffer.from(codec.keepUnknownFields!(Buffer.from(JSON.stringify(stored)), bytes)).toString())
  } catch (error) {
    if ((error as { code?: string }).code !== 'BAD_REQUEST') throw error
    return (error as Error).message
  }
}

const text = v.optional(v.string())

/** An object that reads the field `from` as `to`, as the guide renames a field. */
function renaming(entries: v.ObjectEntries, from: string, to: string) {
  const either = v.optional(entries[to]!)
  return v.pipe(
    v.object({ ...entries, [from]: either, [to]: either }),
    v.transform(({ [from]: old, ...rest }: Json) => ({ ...rest, [to]: old ?? rest[to] }))
  )
}

/** The fields of an object. All names come from one small pool, so that they meet at different paths. */
interface Shape {
  readonly fields: readonly (readonly [name: string, type: 'text' | Shape])[]
  readonly unknown: readonly string[]
  /** The name under which stored values have the first field. */
  readonly formerName: string | null
  /** The value is one such object, or an array of them. */
  readonly list: 'none' | 'withIds' | 'withoutIds'
}

function shapes(depth: number): fc.Arbitrary<Shape> {
  const types = depth === 0 ? fc.constant('text' as const) : fc.oneof(fc.constant('text' as const), shapes(depth - 1))
  return fc
    .record({
      names: fc.shuffledSubarray('a b c d e f'.split(' '), { minLength: 6 }),
      types: fc.array(types, { minLength: 1, maxLength: 3 }),
      unknowns: fc.nat(2),
      isRenamed: fc.nat(3),
      list: fc.constantFrom('none', 'withIds', 'withoutIds')
    })
    .map(({ names, types, unknowns, isRenamed, list }) => ({
      fields: types.map((type, at) => [names[at]!, type] as const),
      unknown: names.slice(3, 3 + unknowns),
      formerName: isRenamed === 0 ? names[5]! : null,
      list
    }))
}

function schemaOf(shape: Shape, release: 'older' | 'newer'): v.GenericSchema {
  const entries = Object.fromEntries([
    ...shape.fields.map(([name, type]) => [name, type === 'text' ? v.string() : schemaOf(type, release)]),
    ...(release === 'newer' ? shape.unknown.map(name => [name, text]) : []),
    [shape.list === 'withIds' ? 'id' : 'serial', v.string()]
  ])
  const object =
    shape.formerName === null ? v.object(entries) : renaming(entries, shape.formerName, shape.fields[0]![0])
  return shape.list === 'none' ? object : v.array(object)
}

/** Creates and edits values whose strings are all different, so that it is known which object each field belongs to. */
class Editor {
  /** An edit has happened for which the rule allows a refusal. */
  mayBeRefused = false
  #count = 0
  readonly #random: (max: number) => number

  constructor(random: (max: number) => number) {
    this.#random = random
  }

  /** The newer release stores values with unknown fields and former names, and the older one creates them without. */
  create(shape: Shape, isStored: boolean): Json {
    const object = (): Json => {
      const fields = shape.fields.map(([name, type], at) => {
        const isRenamed = isStored && at === 0 && shape.formerName !== null
        const value = type === 'text' ? this.#text() : this.create(type, isStored)
        if (isRenamed && JSON.stringify(value).includes('unknown')) this.mayBeRefused = true
        return [isRenamed ? shape.formerName : name, value]
      })
      const unknown = shape.unknown.filter(() => isStored && this.#random(3) > 0)
      return Object.fromEntries([
        ...fields,
        ...unknown.map(name => [name, `unknown ${this.#text()}`]),
        [shape.list === 'withIds' ? 'id' : 'serial', this.#text()]
      ])
    }
    return shape.list === 'none' ? object() : Array.from({ length: this.#random(3) }, object)
  }

  /** Edits only what the older release knows. The unknown fields stay in their objects, which is the right result. */
  edit(shape: Shape, value: Json): Json {
    const editObject = (object: Json): Json => {
      const fields = shape.fields.map(([name, type]) => {
        if (type !== 'text') return [name, this.edit(type, object[name])]
        return [name, this.#random(3) === 0 ? this.#text() : object[name]]
      })
      return { ...object, ...Object.fromEntries(fields) }
    }
    if (shape.list === 'none') return editObject(value)
    const list = (value as Json[])
      .filter(() => this.#random(3) > 0)
      .map(each => (this.#random(2) ? each : editObject(each)))
    if (this.#random(2) === 0) list.reverse()
    if (this.#random(3) === 0) list.splice(this.#random(list.length), 0, ...(this.create(shape, false) as Json[]))
    const isIn = (others: Json[]) => (each: Json) => others.some(other => isDeepStrictEqual(each, other))
    const hasLostUnknown = (value as Json[]).some(each => !isIn(list)(each) && JSON.stringify(each).includes('unknown'))
    if (shape.list === 'withoutIds' && hasLostUnknown && !list.every(isIn(value as Json[]))) this.mayBeRefused = true
    return list
  }

  #text(): string {
    return `text ${this.#count++}`
  }
}

void t.test(
  'with any schema and any edit, each object keeps its own unknown fields, or the write is refused',
  async t => {
    const outcomes = { kept: 0, refused: 0 }
    fc.assert(
      fc.property(shapes(2), fc.infiniteStream(fc.noBias(fc.nat())), (shape, numbers) => {
        const editor = new Editor(max => numbers.next().value % (max + 1))
        const [older, newer] = [schemaOf(shape, 'older'), schemaOf(shape, 'newer')]
        const stored = editor.create(shape, true)
        const expected = editor.edit(shape, v.parse(newer, stored) as Json)
        const result = merged(older, stored, expected)
        if (typeof result === 'string') outcomes.refused++
        else if (JSON.stringify(result).includes('unknown')) outcomes.kept++
        const isRight =
          typeof result === 'string' ? editor.mayBeRefused : isDeepStrictEqual(v.parse(newer, result), expected)
        if (!isRight) throw new Error(JSON.stringify({ stored, expected, result }))
      }),
      { numRuns: 2_000 }
    )
    t.ok(outcomes.kept > 400 && outcomes.refused > 100, 'both outcomes are common', outcomes)
  }
)

void t.test('an element without an id is the same only if it is equal', async t => {
  const schema = v.array(v.object({ a: v.unknown(), b: v.unknown() }))
  /** Each element is a string of its two fields, and its unknown field is its first index. */
  const notes = (before: string, after: string): string => {
    const elements = (list: string) => list.split(' ').map(([a, b]) => ({ a, b }))
    const stored = elements(before).map((each, note) => ({ ...each, note }))
    const result = merged(schema, stored, elements(after))
    return typeof result === 'string' ? 'refused' : result.map(({ note = '-' }) => note).join('')
  }
  const cases = [
    ['x1 y2 z3', 'z3 x1', '20', 'sorted and filtered'],
    ['x1 y2', 'z3 x1 y2', '-01', 'one inserted'],
    ['y1 x1 x1', 'x1 x1', '12', 'equal ones keep their order'],
    ['x1 y2', 'x2 y2', 'refused', 'changed in place, or replaced'],
    ['x1 y2', 'y2 x3', 'refused', 'one removed and one appended, or changed and moved'],
    ['xp yq', 'yp xq', 'refused', 'either field may have been swapped'],
    ['x1 x1', 'x1', 'refused', 'either of two equal ones may have been removed'],
    ['x1', 'x1 x1', 'refused', 'either of two equal ones may be the new one'],
    ['x1 x1 y1', 'y1 x1 x1', 'refused', 'equal ones may have been reversed']
  ] as const
  for (const [before, after, expected, what] of cases) t.equal(notes(before, after), expected, what)
  t.match(merged(schema, [{ a: 1, b: 1, note: 1 }], [{ a: 1, b: 2 }]), /field \[\]\.note .* an `id`.*z\.looseObject/)
})

void t.test('an id identifies an element only if no other changed element has it', async t => {
  const schema = v.array(v.object({ id: v.nullish(v.number()), n: v.number() }))
  const stored = [1, 2].map(n => ({ id: 7, n, note: n }))
  const withId = (...numbers: number[]) => numbers.map(n => ({ id: 7, n }))
  t.strictSame(merged(schema, stored, withId(3, 1)), [{ id: 7, n: 3, note: 2 }, stored[0]])
  t.match(merged(schema, stored, withId(3, 4)), /would have to guess/)
  t.match(merged(schema, [stored[0]], [{ n: 1 }]), /would have to guess/, 'the element may have lost its id')
  t.match(merged(schema, [{ n: 1, note: 1 }], withId(1)), /would have to guess/, 'or got one')
  t.match(merged(schema, [{ id: null, n: 1, note: 1 }], [{ id: null, n: 2 }]), /would have to guess/, 'null is no id')
})

void t.test('a write that moves an object, or puts another one in its field, is refused', async t => {
  const task = v.object({ id: v.number(), isDone: v.boolean() })
  const board = v.object({ open: v.optional(v.array(task)), done: v.array(task), current: v.optional(task) })
  const [one, two] = [1, 2].map(id => ({ id, isDone: false }))
  const stored = { open: [{ ...one, note: 'x' }], done: [] }
  t.match(merged(board, stored, { open: [], done: [{ id: 1, isDone: true }] }), /field open\[\]\.note .* moved/)
  t.match(merged(board, stored, { done: [one] }), /moved/, 'also out of an array that is removed')
  t.strictSame(merged(board, stored, { open: [], done: [two] }), { open: [], done: [two] })
  t.match(merged(board, { done: [], current: stored.open[0] }, { done: [], current: two }), /current\.note/)
  const boards = v.array(v.object({ id: v.string(), tasks: v.array(task) }))
  const both = [
    { id: 'a', tasks: stored.open },
    { id: 'b', tasks: [] }
  ]
  t.match(merged(boards, both, [{ id: 'b', tasks: [one] }]), /moved/, 'also out of an object that is removed')
  const byName = v.record(v.string(), v.object({ n: v.number() }))
  const entries = { a: { n: 1, x: 1 }, b: { n: 1, x: 2 } }
  t.strictSame(merged(byName, entries, { b: { n: 2 } }), { b: { n: 2, x: 2 } })
  t.strictSame(merged(byName, entries, { b: { n: 1 } }), { b: entries.b }, 'an equal object that stays is no move')
  t.match(merged(byName, entries, { b: { n: 1 }, c: { n: 1 } }), /field a\.x/)
})

void t.test('a field that the schema reads in another way is not unknown', async t => {
  const user = renaming({ fullName: v.string(), company: v.object({}) }, 'name', 'fullName')
  t.strictSame(merged(user, { name: 'A', company: { name: 'C' }, x: 1 }, { fullName: 'B', company: {} }), {
    fullName: 'B',
    company: { name: 'C' },
    x: 1
  })
  const shape = v.variant('kind', [
    v.object({ kind: v.literal('dot') }),
    v.object({ kind: v.literal('ring'), size: v.optional(v.number()) })
  ])
  t.strictSame(merged(shape, { kind: 'dot', size: 'big', x: 1 }, { kind: 'ring' }), { kind: 'ring', x: 1 })
  t.strictSame(merged(shape, { kind: 'dot', size: 1 }, { kind: 'ring', size: 2 }), { kind: 'ring', size: 2 })
  const tolerant = v.object({ list: v.fallback(v.array(v.object({ n: v.number() })), []) })
  t.strictSame(merged(tolerant, { list: [{ n: 'x' }], x: 1 }, { list: [] }), { list: [], x: 1 }, 'a fallback replaces')
})

void t.test('an unknown field in an object that the schema renames or converts is not lost', async t => {
  const user = renaming({ address: v.object({ city: v.string() }) }, 'addr', 'address')
  const moved = { address: { city: 'Paris' } }
  t.strictSame(merged(user, { addr: { city: 'Rome' }, x: { y: 1 } }, moved), { ...moved, x: { y: 1 } })
  t.match(merged(user, { addr: { city: 'Rome', zip: '1' } }, moved), /field addr\.zip would be lost/)
  const parts = v.pipe(
    v.object({ first: v.string(), last: v.string() }),
    v.transform(({ first, last }) => `${first} ${last}`)
  )
  const named = v.object({ name: v.union([v.string(), parts]) })
  t.strictSame(merged(named, { name: { first: 'A', last: 'L' } }, { name: 'B' }), { name: 'B' })
  t.match(merged(named, { name: { first: 'A', last: 'L', title: 'Dr' } }, { name: 'B' }), /field name\.title/)
})

void t.test('a default that differs for each read hides no unknown field', async t => {
  let count = 0
  const generated = v.optional(v.number(), () => ++count)
  const items = v.array(v.object({ id: generated, sku: v.string() }))
  t.match(merged(items, [{ sku: 'a', note: 1 }], [{ id: 0, sku: 'a' }]), /would have to guess/, 'it is no stored id')
  // Like the current time, this default is the same in some reads that follow each other.
  for (const period of [1, 2, 3, 4]) {
    count = 0
    const at = v.optional(v.number(), () => Math.floor(count++ / period))
    const order = v.object({ at, items: v.array(v.object({ sku: v.string() })) })
    const stored = { items: [{ sku: 'a', note: 1 }], extra: { x: 1 } }
    t.strictSame(merged(order, stored, { at: -1, items: [{ sku: 'a' }] }), { at: -1, ...stored })
    t.match(merged(order, stored, { at: -1, items: [{ sku: 'b' }] }), /would have to guess/)
  }
})

void t.test('an added element of a tuple, and a field that only another variant renames, are not lost', async t => {
  t.match(merged(v.tuple([v.number(), v.number()]), [1, 2, 3], [1, 2]), /would be lost/)
  const person = renaming({ title: v.string(), kind: v.literal('person') }, 'name', 'title')
  const list = v.array(v.union([person, v.object({ kind: v.literal('firm'), vat: v.string() })]))
  const stored = [
    { kind: 'person', name: 'A' },
    { kind: 'firm', vat: '1', name: 'F' }
  ]
  t.match(
    merged(list, stored, [
      { kind: 'person', title: 'B' },
      { kind: 'firm', vat: '2' }
    ]),
    /would have to guess/
  )
  t.strictSame(merged(list, [stored[0]], [{ kind: 'person', title: 'B' }]), [{ kind: 'person', title: 'B' }])
})

void t.test('a schema that sorts or filters an array does not mix its elements up', async t => {
  const sorted = v.pipe(
    v.array(v.object({ id: v.optional(v.number()), n: v.number() })),
    v.transform(list => list.filter(({ n }) => n > 0).toSorted((a, b) => a.n - b.n))
  )
  const withIds = [2, 1].map(n => ({ id: n, n, note: n }))
  t.strictSame(merged(sorted, [{ id: 0, n: 0 }, ...withIds], withIds), withIds.toReversed())
  t.match(merged(sorted, [{ id: 0, n: 0, note: 0 }, ...withIds], withIds), /would be lost/)
  const withoutIds = [2, 1].map(n => ({ n, note: n }))
  t.match(merged(sorted, withoutIds, withoutIds), /would be lost/)
})

void t.test('a write over a value that the schema rejects keeps what the new value does not have', async t => {
  const list = v.array(v.object({ n: v.number() }))
  t.strictSame(merged(list, [{ n: '1' }], [{ n: 1 }]), [{ n: 1 }])
  t.strictSame(merged(list, [{ note: 1 }], [{ n: 1 }]), [{ n: 1, note: 1 }])
  t.match(merged(list, [{ n: '1', note: 1 }], [{ n: 1 }]), /field \[\]\.note would be lost/)
  const codec = codecFor(v.object({ n: v.number() }))
  const over = (stored: string): string =>
    Buffer.from(codec.keepUnknownFields!(Buffer.from(stored), codec.encode({ n: 2 }))).toString()
  t.equal(over('no JSON'), '{"n":2}')
  t.equal(over('{"n":1,"__proto__":1,"constructor":2}'), '{"n":2,"__proto__":1,"constructor":2}')
})

void t.test('the number of validations does not grow with the number of elements', async t => {
  let validations = 0
  const counted = (schema: v.GenericSchema) =>
    v.pipe(
      v.custom(() => ++validations > 0),
      schema
    )
  const entries = (entry: (at: number) => Json) =>
    Object.fromEntries(Array.from({ length: 1_000 }, (_, at) => [`key ${at}`, entry(at)]))
  const schema = counted(v.record(v.string(), renaming({ count: v.number() }, 'qty', 'count')))
  const stored = entries(at => ({ qty: at, extra: { at } }))
  const result = merged(
    schema,
    stored,
    entries(at => ({ count: at + 1 }))
  )
  t.ok(
    isDeepStrictEqual(
      result,
      entries(at => ({ count: at + 1, extra: { at } }))
    )
  )
  t.ok(validations < 15, `${validations} validations`)
  const lowerCased = v.pipe(
    v.record(v.string(), v.number()),
    v.transform(numbers => Object.fromEntries(Object.entries(numbers).map(([key, n]) => [key.toLowerCase(), n])))
  )
  const keys = Array.from({ length: 400 }, (_, at) => [`KEY ${at}`, at])
  t.match(merged(lowerCased, Object.fromEntries(keys), {}), /converts too many fields/)
})
