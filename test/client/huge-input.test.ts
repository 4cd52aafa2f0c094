// Input far above a limit is refused before work that grows with it, and no message repeats more than a little of it.
import { t } from 'tap'
import * as v from 'valibot'
import { SessionStore } from '../../lib/adapters/express-session.ts'
import { KeyvStore } from '../../lib/adapters/keyv/keyv.ts'
import { strettoDriver } from '../../lib/adapters/unstorage/unstorage.ts'
import { shortenQuotations } from '../../lib/base/errors/message-text.ts'
import { UsageError } from '../../lib/base/errors/usage-error.ts'
import { cmp, connect, connectMachine, jsonClient, type Op, op, tupleKey } from '../../lib/client/client.ts'
import { checkJsonSize } from '../../lib/client/values/json-size.ts'
import { createQueue } from '../../lib/queue/queue.ts'
import { startClients } from '../helpers/client/single-node-store.ts'

const db = (await startClients(t, 1))[0]!
const values = db.sub('json/', 'json')
const machine = connectMachine(['127.0.0.1:1'])
t.teardown(() => machine.close())

// None of these takes memory until something reads it. Encoding any of them exhausts the heap or takes minutes.
const text = 'x'.repeat(500_000_000)
const buffer = Buffer.alloc(1_000_000_000)
const sparse = Object.assign([], { length: 1_000_000_000 })
const doubled = Array.from({ length: 60 }).reduce<object>(inner => ({ a: inner, b: inner }), {})
const mebibyte = 'x'.repeat(1_000_000)
const repeated = <T>(count: number, item: T): T[] => Array.from({ length: count }, () => item)
const nested = (depth: number): Op<'txn', string> =>
  // oxlint-disable-next-line unicorn/no-thenable -- the first branch of a transaction
  op.txn<string>({ then: depth === 0 ? [] : repeated(1000, nested(depth - 1)) })

/** Only a check before the encoding says `at least`, because it does not know the exact size. */
const early = /at least|the keys take more/

const tooLarge: Readonly<Record<string, () => unknown>> = {
  'a key': () => db.get(text),
  'a key of bytes': () => db.get(buffer),
  'a prefix': () => db.range({ prefix: text }).toArray(),
  'a cursor': () => db.page({ limit: 1, cursor: text }),
  'a part of a key': () => tupleKey({ descending: text }),
  'many keys': () => db.getMany(repeated(1_000_000, 'k'.repeat(8000))),
  'many keys in transact': () => db.transact(tx => tx.getMany(repeated(1_000_000, 'k'.repeat(8000)))),
  'a string': () => db.put('k', text),
  bytes: () => db.sub('b/', 'bytes').put('k', buffer),
  'the bytes of a codec': () => db.sub('c/', { encode: () => buffer, decode: () => 1 }).put('k', 1),
  'a string in JSON': () => values.put('k', { text }),
  'a name in JSON': () => values.put('k', { [mebibyte.repeat(3)]: 1 }),
  'a Buffer in JSON': () => values.put('k', { buffer }),
  'a sparse array': () => values.put('k', sparse),
  'a shared object': () => values.put('k', doubled),
  'a value with a schema': () => db.sub('s/', v.any()).put('k', doubled),
  'a value in many operations': () =>
    db
      .txn()
      .then(...repeated(10_000, op.put('k', mebibyte)))
      .commit(),
  'a value in many comparisons': () =>
    db
      .txn()
      .if(...repeated(10_000, cmp('k').value.eq(mebibyte)))
      .commit(),
  'a shared transaction': () => db.txn().then(nested(5)).commit(),
  'writes of transact without end': () =>
    db.transact(tx => {
      for (let count = 0; ; count++) tx.put(`k${count}`, mebibyte)
    }),
  'jobs of transact without end': () =>
    db.transact(tx => {
      for (;;) tx.in(createQueue(db, 'jobs')).add(mebibyte)
    }),
  'the data of a job': () => createQueue(db, 'jobs').add({ buffer }),
  'a command': () => machine.propose(text),
  'a command in JSON': () => jsonClient<{ apply(command: unknown): void; query(): void }>(machine).propose(doubled),
  'a session': () => new Promise((_, reject) => new SessionStore(db).set('id', { buffer } as never, reject)),
  'a key of Keyv': () => new KeyvStore(db).get(text),
  'an item of unstorage': () => strettoDriver({ db }).setItem('k', text),
  'a list of unstorage': () => strettoDriver({ db }).setItemRaw('k', sparse)
}

for (const [what, call] of Object.entries(tooLarge)) {
  t.test(`${what} is refused before it is encoded`, t =>
    t.rejects(async () => await call(), { code: 'TOO_LARGE', message: early })
  )
}

t.test('toJSON cannot hide a size, and must not return a promise', async t => {
  await t.rejects(values.put('k', { model: { toJSON: () => ({ buffer }) } }), { code: 'TOO_LARGE', message: early })
  const late = { toJSON: () => Promise.reject(new Error('late')) }
  await t.rejects(values.put('k', [late]), { code: 'BAD_REQUEST', message: /promise/ })
})

t.test('the largest values still fit, and a cycle or a great depth is named', async t => {
  await values.put('k', 'x'.repeat(1_048_574))
  await values.put('k', { hidden: buffer, toJSON: () => 1 })
  await db.transact(tx => repeated(10, mebibyte).forEach(value => tx.put('same', value)))
  const cycle: Record<string, unknown> = { text: mebibyte }
  cycle['self'] = cycle
  await t.rejects(values.put('k', cycle), { code: 'BAD_REQUEST', message: /circular/ })
  const deep = Array.from({ length: 200_000 }).reduce<unknown[]>(inner => [inner], [])
  t.doesNotThrow(() => checkJsonSize('value', deep, 1000))
})

t.test('a transaction whose function catches TOO_LARGE writes nothing', async t => {
  const written = db.transact(tx => {
    try {
      for (const key of 'abcd') tx.put(key, mebibyte)
    } catch {
      // The commit must fail anyway.
    }
  })
  await t.rejects(written, { code: 'TOO_LARGE' })
})

const long = 'n'.repeat(7000)
const throwLong = (): never => {
  throw new Error(long)
}

const quoting: Readonly<Record<string, () => unknown>> = {
  'an option': () => db.get('k', { [long]: 1 }),
  'the name of a client': () => connect(['127.0.0.1:1'], { name: text }),
  'the id of a cluster': () => db.watch({ fromRevision: 1, clusterId: long }).next(),
  'an endpoint': () => connect([long]),
  'a key': () => db.put(long, '', { ifRevision: 1 }),
  'a lock': () => db.withLock(long, () => db.lock(long, { wait: 0 })),
  'a lost lock': async () => db.put('k', '', { fencing: await db.withLock(long, lock => lock) }),
  'a password': () => db.auth.addUser('ada', long),
  'the message of a schema': () => db.sub('s/', v.number()).put('k', long as never),
  'the path of a schema': () => db.sub('s/', v.record(v.string(), v.number())).put('k', { [long]: '' } as never),
  'a difference after JSON': () => db.sub('s/', v.any()).put('k', { [long]: new Set() }),
  'the error of a codec': () => db.sub('c/', { encode: throwLong, decode: throwLong }).put('k', undefined as never),
  'an argument of a command': () => Promise.reject(new UsageError(`'${long}' is not a size`))
}

for (const [what, call] of Object.entries(quoting)) {
  t.test(`a message quotes only the beginning of ${what}`, t =>
    t.rejects(async () => await call(), { name: /StrettoError|UsageError/, message: /^.{10,600}$/ })
  )
}

t.test('a shortened message keeps its other quotations and its remedy', async t => {
  t.equal(
    shortenQuotations(`the node's 'id' and '${long}': use 'n1'`),
    `the node's 'id' and '${long.slice(0, 79)}...': use 'n1'`
  )
  t.match(shortenQuotations(`cannot read ${long}: use another file`), /^cannot read .{1,600}: use another file$/)
})
