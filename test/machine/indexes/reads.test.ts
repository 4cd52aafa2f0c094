// What functions can ask of indexes and pages, and which mistakes they refuse.
import { t } from 'tap'
import { defineMachine, type PageOfRows, type StateDeclaration, table } from '../../../lib/machine/machine.ts'
import { testMachine } from '../../../lib/machine/testing/test-machine.ts'

type Handle = Record<string, (...all: unknown[]) => unknown>
type Page = PageOfRows<unknown, unknown>

/** A machine with one table. `ask` calls a method of its index `one`, or of another, or with null of the table. */
function machineWith(options: object) {
  const rows = table().indexed(options) as unknown as StateDeclaration<'table', Handle & { by: Record<string, Handle> }>
  const { call } = testMachine(
    defineMachine({
      state: { rows },
      commands: {
        put({ state }, all: [unknown, unknown][]) {
          for (const [key, row] of all) {
            if (row === undefined) state.rows['delete']!(key)
            else state.rows['set']!(key, row)
          }
        },
        ask: ({ state }, [method, query, index]: [string, unknown, string | null]) =>
          (index === null ? state.rows : state.rows.by[index]!)[method]!(query)
      }
    })
  )
  const ask = (method: string, query?: unknown, index: string | null = 'one') => call.ask([method, query, index])
  const keys = async (query?: unknown, index?: string) => keysOf((await ask('list', query, index)) as Page['entries'])
  return { put: (...all: [unknown, unknown][]) => call.put(all), ask, keys }
}

const keysOf = (rows: Page['entries']): unknown[] => rows.map(({ key }) => key)
const numbered = (values: readonly unknown[]) => values.map((value, at): [number, unknown] => [at, value])

t.test('an index has inferred types, and serves the first call', async t => {
  const members = table<{ score: bigint; contact: { email?: string } }, [room: string, user: number]>().indexed({
    indexes: { user: ['@key.1', '-score'] },
    unique: { email: [{ field: 'contact.email', ignoreCase: true }] }
  })
  const { call, query } = testMachine(
    defineMachine({
      state: { members },
      commands: {
        join: ({ state }, [room, score, email]: [string, bigint, string]) =>
          state.members.set([room, 7], { score, contact: { email } })
      },
      queries: {
        rooms: ({ state }, user: number): string[] =>
          state.members.by.user
            .list({ where: { '@key.1': user }, bounds: { score: { gt: 1n } } })
            .map(({ key }) => key[0]),
        find: ({ state }, email: string) => state.members.by.email.get({ 'contact.email': email })?.key
      }
    })
  )
  t.strictSame(await query.rooms(7), [])
  for (const [at, room] of ['a', 'b', 'c'].entries()) await call.join([room, BigInt(at + 1), `${room}@X`])
  t.strictSame(await query.rooms(7), ['c', 'b'])
  t.strictSame([await query.find('B@x'), await query.find('d@x')], [['b', 7], undefined])
  const duplicate = { code: 'BAD_REQUEST', reason: 'not-unique', fate: 'not-applied', fields: ['contact.email'] }
  await t.rejects(call.join(['d', 0n, 'A@x']), duplicate)
})

t.test('every bound selects the values of its type, in both directions', async t => {
  const [huge, large] = [2n ** 16_000n, 2n ** 60n]
  const types: unknown[][] = [
    [false, true],
    [-Infinity, -huge - 1n, -huge, -(2n ** 1024n), -Number.MAX_VALUE, -large - 1n, -(2 ** 60), -large + 1n, -1.5, 0],
    [new Date(-5), new Date(255)],
    [
      '',
      '\0',
      '\0\0',
      'a',
      'a\0',
      'a\x01',
      'ab',
      'x'.repeat(512),
      'é',
      'é\ud800é\udc00',
      'é\ud800é\udc01',
      '\ud800',
      '\ufffd',
      '😀'
    ],
    [[], [0], [0, 255], [1], [255], [255, 255]].map(bytes => Uint8Array.from(bytes))
  ]
  types[1]!.push(7n, 7.5, 900, large - 2n, large - 1n, 2 ** 60, large + 1n, 2n ** 1024n, huge, huge + 1n, Infinity)
  const values = [null, ...types.flat()]
  const { put, keys } = machineWith({ unique: { one: ['@value'], down: [{ field: '@value', descending: true }] } })
  await put(...numbered(values))
  t.strictSame(await keys(), [...values.keys()])
  const [found, wanted]: [unknown[], unknown[]] = [[], []]
  for (const type of types) {
    const all = type.map(value => values.indexOf(value))
    for (const [at, value] of type.entries()) {
      const selected = { lt: all.slice(0, at), lte: all.slice(0, at + 1), gt: all.slice(at + 1), gte: all.slice(at) }
      for (const [operator, rows] of Object.entries(selected)) {
        const bounds = { '@value': { [operator]: value } }
        found.push(await keys({ bounds }), await keys({ bounds, reverse: true }, 'down'))
        wanted.push(rows, rows)
      }
    }
  }
  t.strictSame(found, wanted)
  const withA = ['ab', 'a\x01', 'a\0', 'a'].map(value => values.indexOf(value))
  t.strictSame(await keys({ bounds: { '@value': { startsWith: 'a' } } }, 'down'), withA)
  for (const equal of [7, 900n, -0, large, Uint8Array.of(1)])
    await t.rejects(put([-1, equal]), { code: 'BAD_REQUEST', reason: 'not-unique' })
})

t.test('uniqueness holds at the end of a rule, ignores missing values, and tells long strings apart', async t => {
  const { put, keys } = machineWith({ unique: { one: ['größe', 'b'] } })
  const [first, second] = [1, 2].map(last => ({ größe: `${'x'.repeat(50_000)}${last}`, b: 1 }))
  await put(...numbered([first, second, { b: 1 }, { b: 1 }, { größe: Number.NaN, b: 1 }]))
  await put([0, second], [1, first])
  await put([9, first], [9, undefined])
  t.strictSame([await keys({ where: first }), await keys({ where: { größe: null } })], [[1], [2, 3, 4]])
  await t.rejects(put([9, first], [9, first]), { code: 'BAD_REQUEST', reason: 'not-unique' })
  for (const b of [[1], {}, new Set(), new Map()])
    await t.rejects(put([9, { b }]), /an array or an object in the field b/)
})

t.test('a path that leads into an array fails the rule, because its values would all count as null', async t => {
  const { put, keys } = machineWith({ unique: { one: ['lines.code'] } })
  for (const lines of [[{ code: 1 }], new Set([{ code: 1 }]), new Map([['code', 1]])])
    await t.rejects(put([9, { lines }]), /an array or an object in the field lines.code/)
  await put(...numbered([{}, { lines: {} }, { lines: new Date(0) }, { lines: { code: 1 } }]))
  t.strictSame(await keys({ where: { 'lines.code': null } }), [0, 1, 2])
})

t.test('count has no limit of its own, and list has that of tables', async t => {
  const { put, ask } = machineWith({ indexes: { one: ['@value'] } })
  await put(...numbered(Array.from({ length: 10_001 }, () => true)))
  t.strictSame([await ask('count'), await ask('count', { limit: 7 }), await ask('count', { limit: 0 })], [10_001, 7, 0])
  await t.rejects(ask('list'), /rows.by.one.list has found more than 10000 rows/)
})

t.test('a cursor survives JSON and the deletion of its row, and fits nothing else', async t => {
  for (const index of ['one', null]) {
    const { put, ask } = machineWith({ indexes: { one: ['@key.0'], two: ['-@key.0'] } })
    const all = ['a', 'b', 'b', 'b', 'b', 'c'].map((room, at) => [room, new Date(at)])
    await put(...all.map((key): [unknown, unknown] => [key, 1]))
    const page = (room: string, options: object) =>
      ask(
        'page',
        { ...(index === null ? { prefix: [room] } : { where: { '@key.0': room } }), limit: 2, ...options },
        index
      ) as Promise<Page>
    const first = await page('b', { cursor: '' })
    const cursor: string = JSON.parse(JSON.stringify(first.cursor))
    const last = await page('b', { reverse: true, cursor: null })
    t.strictSame(keysOf((await page('b', { reverse: true, cursor: last.cursor })).entries), [all[2], all[1]])
    await put([all[2], undefined])
    const second = await page('b', { cursor })
    t.strictSame([keysOf([...first.entries, ...second.entries]), second.cursor], [all.slice(1, 5), null])
    if (index === null)
      t.strictSame(keysOf((await page('c', { cursor })).entries), [all[5]], 'it stays within the selection')
    for (const bad of [cursor.slice(0, -2), `${cursor}!`, 'undefined', 0, {}])
      await t.rejects(page('b', { cursor: bad }), { code: 'BAD_REQUEST', reason: 'bad-cursor' })
    await t.rejects(ask('page', { limit: 1, cursor }, 'two'), { code: 'BAD_REQUEST', reason: 'bad-cursor' })
    await t.rejects(page('b', { limit: undefined }), /limit/)
  }
})

t.test('a cursor is refused with another `where`, and stays valid with other `bounds`', async t => {
  const { put, ask } = machineWith({ indexes: { one: [{ field: '-room', ignoreCase: true }, 'at'] } })
  await put(...numbered(['a', 'bb', 'bb', 'bb', 'c'].map((room, at) => ({ room, at }))))
  const where = { room: 'BB' }
  const { cursor } = (await ask('page', { where, limit: 1 })) as Page
  const next = async (query: object) => keysOf(((await ask('page', { ...query, cursor, limit: 9 })) as Page).entries)
  for (const room of ['a', 'b', 'bbb', 'c', null])
    for (const reverse of [false, true])
      await t.rejects(next({ where: { room }, reverse }), { code: 'BAD_REQUEST', reason: 'bad-cursor' })
  const valid = [
    { where: { room: 'bb' } },
    { where, bounds: { at: { gt: 2 } } },
    { where, bounds: { at: { lt: 1 } } },
    {}
  ]
  t.strictSame(await Promise.all(valid.map(next)), [[2, 3], [3], [], [2, 3, 0]])
})

t.test('a wrong value is invalid input, and a wrong field is a bug', async t => {
  const { ask } = machineWith({ unique: { one: ['a', 'b'] }, indexes: { plain: ['a'] } })
  for (const a of [
    { lt: undefined },
    { gt: null },
    { gt: 'é'.repeat(257) },
    { gt: new Uint8Array(513) },
    { startsWith: 1 },
    { gt: [] }
  ])
    await t.rejects(ask('list', { bounds: { a } }), { code: 'BAD_REQUEST', reason: 'invalid-input' })
  for (const a of [undefined, Number.NaN, {}])
    await t.rejects(ask('count', { where: { a } }), { code: 'BAD_REQUEST', reason: 'invalid-input' })
  for (const values of ['x', { a: 1 }, { a: 1, b: null }])
    await t.rejects(ask('get', values), { code: 'BAD_REQUEST', reason: 'invalid-input' })
  for (const where of [{ b: 1 }, { a: 1, b: 1, c: 1 }, null, 5])
    await t.rejects(ask('list', { where }), /takes the first fields/)
  for (const bounds of [{ b: { gt: 1 } }, 5]) await t.rejects(ask('list', { bounds }), /takes the first fields/)
  await t.rejects(ask('list', { bounds: { a: new Date() } }), /must be an object such as/)
  await t.rejects(ask('list', { bounds: { a: { above: 1 } } }), /above/)
  await t.rejects(ask('list', { a: 1 }), /unknown option/)
  await t.rejects(ask('get', { a: 1 }, 'plain'), /not unique: use `list`/)
})

t.test('an invalid declaration fails before the machine runs', async t => {
  const fields = [
    'a',
    [],
    ['a', '-a'],
    ['a b'],
    ['tags[]'],
    ['a~'],
    ['--a'],
    [() => 1],
    ['x'.repeat(201)],
    'abcdefghi'.split('')
  ]
  const invalid: object[] = [{ index: {} }, { unique: ['a'] }, { indexes: { one: ['a'] }, unique: { one: ['b'] } }]
  for (const one of [...fields, [{ field: 'a', ignoreCase: 1 }], [{ field: 'a', default: 1 }]])
    invalid.push({ indexes: { one } })
  for (const options of invalid) t.throws(() => table().indexed(options), { code: 'BAD_REQUEST' })
  const many = (length: number) => Object.fromEntries(Array.from({ length }, (_, at) => [`i${at}`, [`f${at}`]]))
  const { put, keys } = machineWith({ indexes: many(256) })
  await put(['row', {}])
  t.strictSame(await keys({}, 'i255'), ['row'])
  t.throws(() => machineWith({ indexes: many(257) }), /257 indexes; the limit is 256/)
})
