// An instance with an older schema reads, changes and writes the values of a newer one, and repairs older values.
import fc from 'fast-check'
import t from 'tap'
import * as v from 'valibot'
import { cmp, op, type StandardSchema, type Store } from '../../lib/client/client.ts'
import { codecFor } from '../../lib/client/schema.ts'
import { SimClients } from '../helpers/sim/sim-clients.ts'

const sim = await new SimClients(7).awaitBootstrap()
const { db } = sim.client()

const userSchema = () =>
  v.object({
    name: v.string(),
    nick: v.optional(v.string()),
    address: v.object({ city: v.string() }),
    items: v.array(v.object({ sku: v.string(), count: v.number() }))
  })
type User = v.InferOutput<ReturnType<typeof userSchema>>
type Rewrite = (users: Store<User>, change: (user: User) => User) => Promise<unknown>

const rewrites: Record<string, Rewrite> = {
  update: (users, change) => users.update('k', user => change(user!)),
  'tx.get': (users, change) => users.transact(async tx => tx.put('k', change((await tx.get('k'))!.value))),
  'tx.range': (users, change) =>
    db.transact(async tx => {
      for (const { key, value } of await tx.in(users).range({ prefix: 'k' })) tx.in(users).put(key, change(value))
    }),
  'two puts of a transaction': (users, change) =>
    users.transact(async tx => {
      tx.put('k', (await tx.get('k'))!.value)
      tx.put('k', change((await tx.get('k'))!.value))
    }),
  ifRevision: async (users, change) => {
    const { value, modRevision } = (await users.get('k'))!
    await users.put('k', change(value), { ifRevision: modRevision })
  },
  'cmp and a nested op.put': async (users, change) => {
    const [entry] = (await users.page({ limit: 1 })).entries
    // oxlint-disable-next-line unicorn/no-thenable -- the first branch of a transaction
    const put = op.txn({ then: [op.put('k', change(entry!.value))] })
    await users.txn().if(cmp('k').modRevision.eq(entry!.modRevision)).then(put).commit()
  }
}

const newer = {
  name: 'Ada',
  nick: 'A',
  email: 'ada@example.org',
  address: { city: 'London', zip: 'N1' },
  items: [
    { sku: 'a', count: 1, gift: true },
    { sku: 'b', count: 1, note: 'red' },
    { sku: 'c', count: 1, note: 'blue' }
  ]
}

for (const [name, rewrite] of Object.entries(rewrites)) {
  void t.test(`${name} keeps what the schema does not know`, async t => {
    const stored = db.sub(`${name}/`, 'json')
    const users = db.sub(`${name}/`, userSchema())
    await sim.end(stored.put('k', newer))
    await sim.end(
      rewrite(users, ({ items: [a, b] }) => ({
        name: 'Ada L.',
        address: { city: 'Paris' },
        items: [{ ...b!, count: 2 }, a!, b!]
      }))
    )
    const expected = {
      name: 'Ada L.',
      email: 'ada@example.org',
      address: { city: 'Paris', zip: 'N1' },
      items: [
        { sku: 'b', count: 2 },
        { sku: 'a', count: 1, gift: true },
        { sku: 'b', count: 1, note: 'red' }
      ]
    }
    t.strictSame((await sim.end(stored.get('k')))?.value, expected, 'and what the function has deleted is gone')
    const rename = (user: User): User => ({ ...user, items: user.items.map(item => ({ ...item, sku: 'z' })) })
    await t.rejects(sim.end(rewrite(users, rename)), { code: 'BAD_REQUEST', message: /element "a" has unknown/ })
    t.strictSame((await sim.end(stored.get('k')))?.value, expected, 'a write that would have to guess is refused')
  })
}

void t.test('a write without a read replaces the value, and input is still stripped', async t => {
  const stored = db.sub('replaced/', 'json')
  const users = db.sub('replaced/', v.object({ name: v.string() }))
  const input = { name: 'Bob', isAdmin: true }
  const after = async (write: () => Promise<unknown>): Promise<unknown> => {
    await sim.end(stored.put('k', { name: 'Ada', email: 'a' }))
    await sim.end(write())
    return (await sim.end(stored.get('k')))?.value
  }
  t.strictSame(await after(() => users.update('k', () => input)), { name: 'Bob', email: 'a' })
  t.strictSame((await sim.end(users.get('k')))?.value, { name: 'Bob' })
  t.strictSame(await after(() => users.put('k', input)), { name: 'Bob' })
  t.strictSame(await after(() => users.transact(tx => tx.put('k', input))), { name: 'Bob' })
  t.strictSame(await after(() => users.txn().then(op.put('k', input)).commit()), { name: 'Bob' })
  const replace = () =>
    users.transact(async tx => {
      await tx.get('k')
      tx.delete('k')
      tx.put('k', input)
    })
  t.strictSame(await after(replace), { name: 'Bob' })
  await t.rejects(sim.end(users.put('k', input, { ifRevision: 1 })), { code: 'CONDITION_FAILED' })
})

void t.test('conditional puts stay in call order while the schema knows all fields', async t => {
  const numbers = db.sub('ordered/', v.object({ n: v.number() }))
  const { revision } = await sim.end(numbers.put('k', { n: 0 }))
  await sim.end(numbers.get('k'))
  const writes = [numbers.put('k', { n: 1 }, { ifRevision: revision }), numbers.put('k', { n: 2 })]
  await sim.end(Promise.all(writes))
  t.match(await sim.end(numbers.get('k')), { value: { n: 2 }, version: 3 })
})

function merged(schema: StandardSchema, stored: string, changed: unknown): string {
  const codec = codecFor(schema)
  return Buffer.from(codec.keepUnknownFields!(Buffer.from(stored), codec.encode(changed))).toString()
}

void t.test('fields that the schema reads in another way are not unknown', async t => {
  const renamed = v.pipe(
    v.object({ name: v.optional(v.string()), fullName: v.optional(v.string()) }),
    v.transform(({ name, fullName }) => ({ fullName: name ?? fullName }))
  )
  t.equal(merged(renamed, '{"name":"A","x":1}', { fullName: 'B' }), '{"fullName":"B","x":1}')
  const shape = v.variant('kind', [
    v.object({ kind: v.literal('dot') }),
    v.object({ kind: v.literal('ring'), size: v.optional(v.number()) })
  ])
  t.equal(merged(shape, '{"kind":"dot","size":"big","x":1}', { kind: 'ring' }), '{"kind":"ring","x":1}')
  const byName = v.record(v.string(), v.object({ n: v.number() }))
  t.equal(merged(byName, '{"a":{"n":1,"x":1},"b":{"n":1,"x":2}}', { b: { n: 2 } }), '{"b":{"n":2,"x":2}}')
  const plain = v.object({ n: v.number() })
  t.equal(merged(plain, '{"n":1,"__proto__":1,"constructor":2}', { n: 2 }), '{"n":2,"__proto__":1,"constructor":2}')
  t.equal(merged(plain, 'no JSON', { n: 2 }), '{"n":2}')
})

void t.test('elements keep their own unknown fields when they are changed, moved and removed', async t => {
  const schema = v.array(v.object({ count: v.number(), id: v.nullish(v.number()) }))
  const plan = fc.uniqueArray(fc.record({ id: fc.nat(7), count: fc.nat(2) }), { selector: ({ id }) => id })
  fc.assert(
    fc.property(plan, plan, (before, after) => {
      const stored = JSON.stringify(before.map(each => ({ ...each, note: each.id })))
      const isOld = (id: number): boolean => before.some(each => each.id === id)
      const expected = after.map(({ count, id }) => ({ count, id, note: isOld(id) ? id : undefined }))
      return merged(schema, stored, after) === JSON.stringify(expected)
    })
  )
  t.pass('for all plans')
})

void t.test('elements without an id keep their own unknown fields, or the write is refused', async t => {
  const schema = v.array(v.object({ a: v.unknown(), b: v.unknown() }))
  /** Each element is a string of its two fields, and its unknown field is its first index. */
  const notes = (before: string, after: string): string => {
    const elements = (text: string) => text.split(' ').map(([a, b]) => ({ a: Number(a) || a, b }))
    const stored = JSON.stringify(elements(before).map((each, note) => ({ ...each, note })))
    try {
      return JSON.parse(merged(schema, stored, elements(after)))
        .map(({ note = '-' }) => note)
        .join('')
    } catch (error) {
      return (error as { code: string }).code
    }
  }
  const cases = [
    ['x1 y2', 'x2 y3', '01', 'changed in place'],
    ['x1 y2 z3', 'z4 y5', '21', 'changed, sorted and filtered'],
    ['x1 y2', 'y2 z3', '1-', 'the first removed, and one appended'],
    ['x1 x2', 'x1 x3', '01', 'one of two with the same first field changed'],
    ['x1 x1', 'x1 x1 y1', '01-', 'equal ones kept'],
    ['1p 2q', '1r 2s', '01', 'numbered ones changed in place'],
    ['x1 x2', 'x3', 'BAD_REQUEST', 'either may have been removed'],
    ['x1 x2', 'x3 x4', 'BAD_REQUEST', 'they may have been swapped'],
    ['x1', 'x2 x3', 'BAD_REQUEST', 'either may be the new one'],
    ['x1 x1', 'x1', 'BAD_REQUEST', 'one of two equal ones removed'],
    ['1p 2q', '2r 3s', 'BAD_REQUEST', 'the first field is a count'],
    ['xp yq', 'yp xq', 'BAD_REQUEST', 'the first fields may have been swapped'],
    ['1p 2q', '1q', 'BAD_REQUEST', 'the first field is a position'],
    ['5p 5q', '6q 5p', 'BAD_REQUEST', 'counted and sorted'],
    ['x1', 'y1', 'BAD_REQUEST', 'renamed or replaced']
  ] as const
  for (const [before, after, expected, what] of cases) t.equal(notes(before, after), expected, what)
})

void t.test('values that the schema rejects can be skipped and repaired', async t => {
  const stored = db.sub('old/', 'json')
  const users = db.sub('old/', v.object({ name: v.string(), plan: v.string() }))
  for (const key of 'abcdef') {
    await sim.end(stored.put(key, 'bcf'.includes(key) ? { name: key, email: 'x' } : { name: key, plan: 'paid' }))
  }
  await t.rejects(sim.end(users.page({ limit: 2 })), { code: 'BAD_REQUEST', message: /'b' cannot be decoded.*plan/ })
  t.match(await sim.end(users.page({ limit: 1 })), { entries: [{ key: 'a' }] }, 'the next page fails no other one')
  const pages: string[] = []
  let cursor: string | null = null
  do {
    const page: Awaited<ReturnType<typeof users.page<false>>> = await sim.end(
      users.page({ from: 'b', limit: 2, cursor, undecodable: 'skip' })
    )
    pages.push(`${page.entries.map(({ key }) => key).join('')}-${page.undecodable!.join('')}`)
    cursor = page.cursor
  } while (cursor !== null)
  t.same(pages, ['-bc', 'de-', '-f'])
  const range = users.range({ undecodable: 'skip' })
  t.same(
    (await sim.end(range.toArray())).map(({ key }) => key),
    ['a', 'd', 'e']
  )
  t.same(range.undecodable, ['b', 'c', 'f'])
  await t.rejects(sim.end(users.update('b', user => user!)), { code: 'BAD_REQUEST' })
  await t.rejects(sim.end(users.update('b', user => user!, { repair: old => old })), { message: /plan/ })
  for (const key of 'abcf')
    await sim.end(users.update(key, user => user!, { repair: old => ({ ...old, plan: 'free' }) }))
  t.same((await sim.end(users.range().toArray())).map(({ value }) => value.plan[0]).join(''), 'pffppf')
  t.strictSame((await sim.end(stored.get('b')))?.value, { name: 'b', plan: 'free', email: 'x' })
})

void t.test('a range continues after more skipped values than a node sends ahead', async t => {
  await sim.end(Promise.all('abcdef'.split('').map(key => db.put(`large/${key}`, 'x'.repeat(500_000)))))
  await sim.end(db.put('large/z', '1'))
  t.match(await sim.end(db.sub('large/', 'json').range({ undecodable: 'skip' }).toArray()), [{ key: 'z' }])
})
