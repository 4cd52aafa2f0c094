// Arguments and options of a wrong type, as in untyped programs: they are refused with the reason, and nothing is sent.
import { t } from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { Client, cmp, op } from '../../lib/client/client.ts'
import { ClientHarness } from '../helpers/client/client-harness.ts'

/** For an argument that no type allows. */
const odd = (value: unknown): never => value as never

type Call = (db: Client) => unknown

const calls: Readonly<Record<string, Call>> = {
  'a condition that is no flag': db => db.put('k', 'v', { ifAbsent: odd('yes') }),
  'a condition that is null': db => db.put('k', 'v', { ifAbsent: odd(null) }),
  previous: db => db.put('k', 'v', { previous: odd(1) }),
  'no options': db => db.put('k', 'v', odd(null)),
  'a number as options': db => db.put('k', 'v', odd(5)),
  'a list as options': db => db.put('k', 'v', odd([])),
  'a lease': db => db.put('k', 'v', { lease: odd(null) }),
  'a lock': db => db.put('k', 'v', { fencing: odd(null) }),
  'a signal': db => db.put('k', 'v', { signal: odd({}) }),
  'a signal that is null': db => db.get('k', { signal: odd(null) }),
  delete: db => db.delete('k', odd(null)),
  atomic: db => db.deleteRange({ prefix: 'k' }, { atomic: odd('no') }),
  increment: db => db.increment('k', 1, odd(null)),
  update: db => db.update('k', odd(undefined)),
  get: db => db.get('k', odd(null)),
  'keys that are a text': db => db.getMany(odd('abc')),
  'no keys': db => db.getMany(odd(undefined)),
  'an unknown option, of no keys': db => db.getMany([], odd({ limit: 1 })),
  count: db => db.count(odd(null)),
  range: db => db.range(odd(null)).next(),
  reverse: db => db.range({ reverse: odd('no') }).next(),
  watch: db => db.watch(odd(null)).next(),
  filter: db => db.watch({ filter: odd('put') }).next(),
  initial: db => db.watch({ initial: odd('no') }).next(),
  'a lease without a ttl': db => db.lease(odd(undefined)),
  'which lease': db => db.leases.ttl(odd(undefined)),
  leases: db => db.leases.list(odd(null)).next(),
  'lock options': db => db.lock('k', odd(null)),
  transact: db => db.transact(odd(undefined)),
  'transact options': db => db.transact(() => {}, odd(null)),
  'reads that are a text': db => db.transact(() => {}, { reads: odd('k') }),
  'reads that are null': db => db.transact(() => {}, { reads: odd(null) }),
  'a number in reads': db => db.transact(() => {}, { reads: odd(['k', 1]) }),
  'an empty key in reads': db => db.transact(() => {}, { reads: [''] }),
  'reads of an update': db => db.update('k', () => 'v', odd({ reads: ['k'] })),
  'many of a transaction': db => db.transact(async tx => void (await tx.getMany(odd('abc')))),
  commit: db => db.txn().commit(odd(null)),
  'a step': db =>
    db
      .txn()
      .then(op.put('k', 'v', odd(null)))
      .commit(),
  'a range as a step': db =>
    db
      .txn()
      .then(op.getRange(odd(null)))
      .commit(),
  'an inner transaction': db =>
    db
      .txn()
      .then(op.txn<string>(odd(null)))
      .commit(),
  'inner steps': db =>
    db
      .txn()
      .then(op.txn<string>({ else: odd('put') }))
      .commit(),
  'an inner step': db =>
    db
      .txn()
      .then(op.txn<string>({ else: [odd({})] }))
      .commit(),
  'an inner comparison': db =>
    db
      .txn()
      .then(op.txn<string>({ if: [odd(cmp('k'))] }))
      .commit()
}

void t.test('arguments of a wrong type are rejected with BAD_REQUEST, and nothing is applied', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  const { revision } = await rig.settled(db.put('k', 'v'))
  for (const [name, call] of Object.entries(calls)) {
    const error = await rig.rejection((async () => await call(db))())
    t.ok(error instanceof StrettoError, `${name}: ${String(error)}`)
    t.match(error, { code: 'BAD_REQUEST', fate: 'not-applied' }, name)
  }
  t.equal((await rig.settled(db.put('k', 'v'))).revision, revision + 1)
})

void t.test('the error names what to write instead', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient({ valueEncoding: 'json' })
  const cyclic: Record<string, unknown> = {}
  cyclic['self'] = cyclic
  const prefix = /^options must be an object, such as \{ prefix: 'config\/' \}/
  const errors: readonly [call: () => unknown, message: RegExp][] = [
    [() => db.range(odd('jobs/')).next(), prefix],
    [() => db.watch(odd('jobs/')).next(), prefix],
    [() => db.mirror(odd('jobs/')), prefix],
    [() => db.count(odd('jobs/')), prefix],
    [() => db.get(odd({ prefix: 'jobs/' })), /for a prefix, use range or deleteRange$/],
    [() => db.put('k', odd(undefined)), /^the value is undefined, which JSON cannot represent$/],
    [() => db.update('k', () => odd(undefined)), /^the value is undefined/],
    [() => db.put('k', odd(1n)), /^the value cannot be encoded: TypeError: .*BigInt/],
    [() => db.put('k', odd(cyclic)), /^the value cannot be encoded: TypeError: .*circular[^\n]*$/],
    [
      () => db.sub('k/', odd(undefined)).put('a', odd({})),
      /set the option valueEncoding: 'json' or 'bytes', or use sub\(prefix, 'json'\)$/
    ]
  ]
  for (const [call, message] of errors)
    t.match(await rig.rejection((async () => await call())()), { code: 'BAD_REQUEST', message }, String(call))
})

void t.test('invalid arguments of `connect`', async t => {
  const { parts, endpoints } = new ClientHarness()
  const wrong = [
    () => new Client(parts, odd(undefined)),
    () => new Client(parts, odd('127.0.0.1:7001')),
    () => new Client(parts, endpoints, odd(null)),
    () => new Client(parts, endpoints, { name: odd(5) })
  ]
  for (const make of wrong) t.throws(make, { code: 'BAD_REQUEST' })
})
