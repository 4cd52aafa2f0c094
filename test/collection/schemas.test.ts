// The rule of collections: a query returns what the application would find by reading all records through its schema,
// or a warning says why not. A program that names a unique index never stores a duplicate.
import assert from 'node:assert/strict'
import fc from 'fast-check'
import t from 'tap'
import * as v from 'valibot'
import { indexCommand, listIndexes } from '../../lib/collection/admin/index-admin.ts'
import type { CollectionOptions, FieldOptions, PlainValue } from '../../lib/collection/collection.ts'
import { createCollection } from '../../lib/collection/collection.ts'
import { declaration, definitionOf } from '../helpers/machine/index-requests.ts'
import { collectionTest, errorOf, keysOf } from '../helpers/sim/sim-collections.ts'

const date = v.pipe(v.string(), v.toDate())
const plan = v.optional(v.string(), 'free')
const members = {
  plan,
  email: v.optional(v.pipe(v.string(), v.toLowerCase())),
  at: v.nullish(date),
  day: v.optional(
    v.pipe(
      date,
      v.transform(at => new Date(at.toISOString().slice(0, 10)))
    )
  ),
  size: v.optional(v.pipe(v.union([v.string(), v.number()]), v.transform(Number))),
  subscription: v.nullish(v.object({ plan })),
  items: v.optional(v.array(v.object({ plan })), [])
}
const Account = v.object(members)
/** Changes its input, as Ajv, TypeBox and many a preprocessor do. */
const InPlace = v.pipe(
  v.unknown(),
  v.transform(input => overwrite(input, v.parse(Account, input)))
)
/** Without their types, the compiler accepts the mistakes of which the client has to warn. */
const schemas: v.GenericSchema[] = [Account, v.looseObject(members), InPlace]
type Account = v.InferOutput<typeof Account>

function overwrite(target: unknown, source: unknown): unknown {
  if (typeof target !== 'object' || target === null || source instanceof Date) return source
  const fields = target as Record<string, unknown>
  for (const [name, value] of Object.entries(source as object)) fields[name] = overwrite(fields[name], value)
  return target
}

const times = ['2030-01-07T00:00:00.000Z', '2030-01-07', '2030-01-06T19:00:00-05:00', '2030-01-07 01:00:00.0001+00']
const planned = fc.record({ plan: fc.constantFrom('free', 'paid') }, { requiredKeys: [] })
const stored = fc.record(
  {
    plan: fc.constantFrom('free', 'paid'),
    email: fc.constantFrom('a', 'A', 'b', 'B', 'c'),
    at: fc.constantFrom(...times, null),
    day: fc.constantFrom(times[0], '2030-01-07T09:30:00.000Z'),
    size: fc.constantFrom(1, '1', 2),
    subscription: fc.option(planned),
    items: fc.array(planned, { maxLength: 2 })
  },
  { requiredKeys: [] }
)
const key = fc.constantFrom('1', '2', '3', '4', '5', '1/contacts/9')

interface Case {
  readonly field: FieldOptions & { readonly field: string }
  /** The values that the application reads. */
  readonly read: (account: Account) => (PlainValue | undefined)[]
  /** What the index needs in order to be right, apart from its definition. */
  readonly needs: 'nothing' | 'rewrite' | 'another definition'
}

const cases: readonly Case[] = [
  { field: { field: 'plan' }, read: each => [each.plan], needs: 'rewrite' },
  { field: { field: 'plan', default: 'free' }, read: each => [each.plan], needs: 'nothing' },
  { field: { field: 'plan', default: 'paid' }, read: each => [each.plan], needs: 'rewrite' },
  { field: { field: 'email' }, read: each => [each.email], needs: 'rewrite' },
  { field: { field: 'email', ignoreCase: true }, read: each => [each.email], needs: 'nothing' },
  { field: { field: 'at' }, read: each => [each.at], needs: 'rewrite' },
  { field: { field: 'at', type: 'date' }, read: each => [each.at], needs: 'nothing' },
  { field: { field: 'day', type: 'date' }, read: each => [each.day], needs: 'rewrite' },
  { field: { field: 'size' }, read: each => [each.size], needs: 'rewrite' },
  { field: { field: 'subscription.plan' }, read: each => [each.subscription?.plan], needs: 'rewrite' },
  {
    field: { field: 'subscription.plan', default: 'free' },
    read: each => [each.subscription?.plan],
    needs: 'another definition'
  },
  { field: { field: 'items[].plan' }, read: each => each.items.map(item => item.plan), needs: 'rewrite' },
  {
    field: { field: 'items[].plan', default: 'free' },
    read: each => each.items.map(item => item.plan),
    needs: 'rewrite'
  },
  { field: { field: 'items.0.plan' }, read: each => [each.items[0]?.plan], needs: 'another definition' }
]

collectionTest(t, 'a query equals a scan through the schema, or a warning names the field', async (t, world) => {
  const { db, other, warnings } = world
  let runs = 0
  for (const { field, read, needs } of cases) {
    const name = field.field.replace('[]', '')
    const inputs = [
      fc.nat(schemas.length - 1),
      fc.boolean(),
      fc.array(fc.tuple(key, stored), { minLength: 1, maxLength: 6 })
    ] as const
    const property = fc.asyncProperty(...inputs, async (schema, nested, records) => {
      const prefix = `${runs++}/`
      const options: CollectionOptions = { nested, indexes: { x: [field] } }
      const accounts = createCollection(db, prefix, schemas[schema]!, options)
      const equalsScan = async (): Promise<boolean> => {
        const all = await accounts.range().toArray()
        const probes = ['at', 'day'].includes(name)
          ? times.map(time => new Date(time))
          : ['free', 'paid', 'a', 'b', 'c', 1, 2]
        const agrees = async (probe: NonNullable<PlainValue>): Promise<boolean> => {
          const scanned = all.filter(({ value }) =>
            read(value as Account).some(each => each?.valueOf() === probe.valueOf())
          )
          return keysOf(await accounts.by['x']!.range({ where: { [name]: probe } }).toArray()) === keysOf(scanned)
        }
        return !(await Promise.all(probes.map(agrees))).includes(false)
      }
      warnings.length = 0
      await Promise.all(records.map(([key, record]) => other.put(prefix + key, JSON.stringify(record))))
      const isEqual = await equalsScan()
      if (needs === 'nothing') assert(isEqual)
      if (!isEqual) assert(warnings.length === 1 && warnings[0]!.includes(`'${name}' of '${prefix}`), warnings.join())
      // Another element may hide the difference, and a position is a mistake even in an empty array.
      else if (!name.startsWith('items')) assert.deepEqual(warnings, [])
      if (needs === 'rewrite') assert(await accounts.rewrite().then(equalsScan))
    })
    await t.resolves(fc.assert(property, { numRuns: 8, endOnFailure: true }), JSON.stringify(field))
  }
})

collectionTest(t, 'programs store no duplicate while their unique indexes are built and rebuilt', async (t, world) => {
  const { db, other } = world
  const write = fc.record({ key: fc.nat(7).map(String), record: stored, call: fc.nat(3), pauseMs: fc.nat(150) })
  const unique = { email: [{ field: 'email', ignoreCase: true }], at: [{ field: 'at', type: 'date' }] } as const
  const reasons = new Set<string | undefined>()
  let runs = 0
  const property = fc.asyncProperty(fc.array(write, { minLength: 20, maxLength: 20 }), async writes => {
    const prefix = `${runs++}/`
    const plain = other.sub(prefix, 'json')
    await Promise.all([
      plain.put('0', { email: 'A', at: times[2] }),
      ...Array.from({ length: 20 }, (_, n) => plain.put(`x${n}`, {}))
    ])
    for (const field of ['~email', '@at'])
      await other.internals.session.sendWrite(
        indexCommand(declaration(definitionOf(prefix, [field], { unique: true }), prefix, 1))
      )
    const programs = [db, other].map(each => createCollection(each, prefix, schemas[1]!, { unique }))
    const run = async ({ key, record, call, pauseMs }: (typeof writes)[number], at: number): Promise<void> => {
      const accounts = programs[at % 2]!
      await world.sleep(pauseMs * (at % 5))
      if (call === 3) await errorOf(world.rebuild((await listIndexes(db.sub('', 'bytes'))).at(-1)!.id, true))
      reasons.add((await errorOf(call === 0 ? accounts.update(key, () => record) : accounts.put(key, record)))?.reason)
      const all = (await accounts.range({ to: 'x' }).toArray()).map(({ value }) => value as Account)
      const values = all.flatMap(({ email, at }) => [email, at?.getTime()]).filter(value => value !== undefined)
      assert.deepEqual(values, [...new Set(values)])
    }
    await Promise.all(writes.map(run))
    await programs[0]!.ready()
  })
  await fc.assert(property, { numRuns: 5, endOnFailure: true })
  t.ok(reasons.has('not-unique') && reasons.has(undefined), 'writes are both refused and stored')
})

collectionTest(t, 'a warning names the remedy, once for all customers', async (t, { db, warnings }) => {
  let number = 0
  const warningFor = async (index: object, record: object, schema: v.GenericSchema | 'json' = schemas[0]!) => {
    const pattern = `${number++}/*/`
    for (const prefix of ['a', 'b'].map(customer => pattern.replace('*', customer))) {
      await db.put(`${prefix}1`, JSON.stringify(record))
      await createCollection(db, prefix, schema, { pattern, indexes: { x: index as [] } }).get('1')
    }
    t.ok(warnings.length <= 1)
    return warnings.pop()
  }
  t.match(await warningFor(['plan'], {}), /index 'x'.*'plan' of '0.a.1'.*rewrite.*the same `default`/)
  t.match(await warningFor({ fields: ['email'], only: { plan: 'free' } }, {}), /'plan' of/)
  t.match(await warningFor([{ field: 'subscription.plan', default: 'free' }], {}), /remove `default`/)
  t.match(await warningFor(['at'], { at: times[2] }), /type: 'date'/)
  t.match(await warningFor(['at'], { at: '2030-01-07 09:30:00' }), /reads it: call `rewrite/, 'it has no zone')
  t.match(await warningFor(['day'], { day: '2030-01-07T09:30:00.000Z' }), /reads it: call `rewrite/)
  t.match(await warningFor([{ field: 'plan', default: 'paid' }], {}), /differs.*generates.*`default: null`/)
  t.match(await warningFor(['subscription.plan'], { subscription: {} }, InPlace), /rewrite/)
  t.match(await warningFor(['size', 'items[].plan'], { items: [{}] }, InPlace), /rewrite/)
  const Repaired = v.fallback(v.strictObject({ plan: v.string() }), { plan: 'free' })
  t.match(
    await warningFor([{ field: 'plan', default: 'free' }], [], Repaired),
    /rewrite/,
    'only an object has defaults'
  )
  t.match(await warningFor(['unknown'], { unknown: 1 }), /add the field to the schema/)
  t.match(await warningFor(['point.0'], { point: [1] }, 'json'), /cannot name a position/)
  t.match(await warningFor(['name.length'], { name: 'a' }, 'json'), /or a length/)
  t.match(await warningFor(['tags'], { tags: ['a'] }, 'json'), /counts as null/)
  t.equal(await warningFor([{ field: 'a.b', default: 1 }, 'name.first', 'toString'], { name: 'a' }, 'json'), undefined)
  t.equal(await warningFor({ fields: ['plan'], only: { size: 1 } }, {}), undefined)
  await db.put('older/1', '{"at":"soon"}')
  await createCollection(db, 'older/', 'json', { indexes: { at: [{ field: 'at', type: 'date' }] } }).get('1')
  t.match(warnings.pop(), /store a time with its zone/)
  await createCollection(db, '0/a/', schemas[0]!, { indexes: { x: ['plan'] } }).rewrite()
  t.strictSame(warnings, [], 'the remedy itself gives no warning')
})

collectionTest(t, 'a namespace inside a collection warns of its records, and of no other key', async (t, world) => {
  const { db, warnings } = world
  await Promise.all(['t/a/users/1', 't/a/notes/1'].map(key => db.put(key, '{}')))
  const users = createCollection(db, 't/', schemas[0]!, { pattern: 't/*/users/', indexes: { plan: ['plan'] } })
  await users.namespace('a/').get('notes/1')
  t.equal((await users.sub('a/', 'utf8').get('users/1'))?.value, '{}')
  await createCollection(users, 'a/users/', schemas[0]!).get('1')
  t.strictSame(warnings, [])
  await users.namespace('a/').get('users/1')
  t.match(warnings, [/'plan' of 't.a.users.1'/])
})
