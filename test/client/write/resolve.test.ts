// For every single write, 'not-applied' means no effect, and `applied` means that the call would have resolved.
import t from 'tap'
import type { StrettoError } from '../../../lib/base/errors/errors.ts'
import { meetsCondition } from '../../../lib/client/write/success-condition.ts'
import { createCollection } from '../../../lib/collection/collection.ts'
import { type Client, cmp, type Lock, op } from '../../../lib/index.ts'
import { clientFrameKind } from '../../../lib/protocol/client.ts'
import { txnStepsMax } from '../../../lib/protocol/kv/commands.ts'
import { createQueue } from '../../../lib/queue/queue.ts'
import { type SimClient, SimClients } from '../../helpers/sim/sim-clients.ts'
import { errorOf } from '../../helpers/sim/sim-collections.ts'
import { reportCases } from '../../tools/runner/property-cases.ts'

const anyNumber = {
  '~standard': { version: 1, vendor: 'test', validate: (value: unknown) => ({ value: Number(value) }) }
} as const

function viewsOf(client: Client, prefix: string) {
  const db = client.namespace(prefix)
  const indexes = { pattern: '*/users/', nested: false, unique: { name: ['name'] } } as const
  return { db, jobs: createQueue(db, 'jobs'), users: createCollection(client, `${prefix}users/`, 'json', indexes) }
}

type Scene = ReturnType<typeof viewsOf> & { readonly fencing: Lock; readonly revision: number; readonly lease: number }
type Write = (scene: Scene, options: { readonly signal: AbortSignal }) => Promise<unknown>

/** Unless it fails, each of these changes a key, whatever the rival has done. */
const writes: Record<string, Write> = {
  put: ({ db }, options) => db.put('n', '7', options),
  'conditional put': ({ db, revision }, options) => db.put('n', '7', { ...options, ifRevision: revision }),
  'fenced delete': ({ db, fencing }, options) => db.delete('n', { ...options, fencing }),
  append: ({ db }, options) => db.append('n', '7', options),
  'expiring increment': ({ db }, options) => db.increment('new', 1, { ...options, ttl: '1h' }),
  'validated increment': ({ db }, options) => db.sub('', anyNumber).increment('n', 1, options),
  'validated expiring increment': ({ db }, options) =>
    db.sub('', anyNumber).increment('new', 1, { ...options, ttl: '1h' }),
  'validated max': ({ db }, options) => db.sub('', anyNumber).max('n', 7, options),
  'touch with a first ttl': ({ db }, options) => db.touch('n', { ...options, ttl: '1h' }),
  update: ({ db, fencing }, options) => db.update('n', value => `${value}7`, { ...options, fencing }),
  txn: (scene, options) => eitherBranch(scene).commit(options),
  'fenced txn': (scene, options) => eitherBranch(scene).commit({ ...options, fencing: scene.fencing }),
  transact: ({ db }, options) => db.transact(async tx => tx.put('copy', (await tx.get('n'))!.value), options),
  'fenced transact': ({ db, fencing }, options) =>
    db.transact(async tx => tx.put('copy', (await tx.get('n'))!.value), { ...options, fencing }),
  'fenced transact without reads': ({ db, fencing }, options) =>
    db.transact(tx => tx.delete('n'), { ...options, fencing }),
  'transact with a query and a job': ({ db, users, jobs }, options) =>
    db.transact(async tx => tx.in(jobs).add(await tx.in(users.by.name).count({})), options),
  'put of a record': ({ users }, options) => users.put('c', { name: 'bob' }, options),
  'update of a record': ({ users }, options) => users.update('a', () => ({ name: 'bob' }), options),
  'deleteRange of records': ({ users }, options) => users.deleteRange({ from: 'a' }, options),
  add: ({ jobs }, options) => jobs.add(7, options),
  replace: ({ jobs }, options) => jobs.add(7, { ...options, id: 'job', replace: true }),
  remove: ({ jobs }, options) => jobs.remove('job', options),
  runNow: ({ jobs }, options) => jobs.runNow('job', options),
  schedule: ({ jobs }, options) => jobs.schedule('plan', 7, { ...options, every: '7h' }),
  unschedule: ({ jobs }, options) => jobs.unschedule('plan', options),
  setLimits: ({ jobs }, options) => jobs.group('g').setLimits({ concurrency: 7 }, options)
}

function eitherBranch({ db }: Scene) {
  return db.txn().if(cmp('n').value.eq('1')).then(op.put('then', '')).else(op.put('else', ''))
}

/** What another client does while the write travels. */
const rivals = {
  nothing: async () => {},
  conflict: ({ db, users, jobs }: Scene) =>
    Promise.all([
      db.put('n', '2'),
      db.put('new', '2'),
      users.put('b', { name: 'bob' }),
      jobs.add(2, { id: 'job', delay: '2h', replace: true }),
      jobs.schedule('plan', 2, { every: '2h' }),
      jobs.group('g').pause()
    ]),
  expiry: ({ db, fencing, lease }: Scene) => Promise.all([fencing.release(), db.leases.revoke(lease)])
}

const sim = await new SimClients(1, 1).awaitBootstrap()
const [writer, colleague, stranger] = await sim.end(logIn())
let trials = 0

/** Returns two clients of one user, and one of a user who may not read their answers. */
async function logIn(): Promise<[SimClient, SimClient, SimClient]> {
  const { auth } = sim.client().db
  const tokens: Record<string, string> = {}
  for (const user of ['root', 'guest']) {
    await auth.addUser(user, null)
    tokens[user] = await auth.createToken(user, { user })
  }
  await auth.grantRole('root', 'root')
  await auth.enable()
  const clientOf = (user: string): SimClient => sim.client(undefined, tokens[user])
  return [clientOf('root'), clientOf('root'), clientOf('guest')]
}

/**
 * The caller gives up while its write travels. Returns what all three clients resolve, and whether a key changed.
 * @param passed - How many earlier writes of the call arrive undisturbed.
 */
async function interrupt(write: Write, rival: (scene: Scene) => Promise<unknown>, passed = 0) {
  const prefix = `${++trials}/`
  const [own, other] = [viewsOf(writer.db, prefix), viewsOf(colleague.db, prefix)]
  const [fencing, { revision }, { leaseId }] = await Promise.all([
    other.db.lock('lock', { ttl: '1h' }),
    own.db.put('n', '1'),
    own.db.put('expiring', '', { ttl: '1h' }),
    own.users.put('a', { name: 'ada' }),
    own.jobs.add(1, { id: 'job', delay: '1h' }),
    own.jobs.schedule('plan', 1, { every: '1h' })
  ])
  const shared = { fencing, revision, lease: leaseId! }
  const network = sim.cluster.memoryNetwork
  let sent = 0
  const caught = new Promise<() => void>(resolve => {
    network.carry = (bytes, end) => {
      if (end.remote !== writer.name || bytes[4] !== clientFrameKind.command || ++sent <= passed) return false
      network.carry = null
      resolve(() => end.arrive(bytes))
      return true
    }
  })
  const giveUp = new AbortController()
  const failed = errorOf(write({ ...own, ...shared }, { signal: giveUp.signal }))
  const deliver = await Promise.race([
    caught,
    failed.then(cause => Promise.reject(new Error('nothing was sent', { cause })))
  ])
  await rival({ ...other, ...shared })
  const before = await other.db.read('n')
  deliver()
  giveUp.abort(new Error('given up'))
  const { operationId } = (await failed) as StrettoError
  const outcomes = []
  for (const { db } of [writer, colleague, stranger]) outcomes.push(await db.resolve(operationId!))
  const verdicts = outcomes.map(outcome => (typeof outcome === 'string' ? outcome : 'applied'))
  return { outcomes, verdicts, hasEffect: (await other.db.read('n')).revision > before.revision }
}

const byAll = (verdict: string): string[] => [verdict, verdict, verdict]

t.test('every process calls a write applied exactly if it has had its effect', async t => {
  const neverLost = new Set(Object.keys(writes))
  for (const [name, write] of Object.entries(writes)) {
    for (const [event, rival] of Object.entries(rivals)) {
      const { verdicts, hasEffect } = await sim.end(interrupt(write, rival))
      t.strictSame(verdicts, byAll(hasEffect || event === 'nothing' ? 'applied' : 'not-applied'), `${name}, ${event}`)
      if (!hasEffect) neverLost.delete(name)
    }
  }
  t.strictSame([...neverLost], ['put', 'append', 'expiring increment', 'txn', 'add'])
  reportCases(t, trials)
})

t.test('a txn keeps its `succeeded`, and another user gets only the revision', async t => {
  for (const isFenced of [false, true]) {
    const write: Write = ({ db, fencing }, options) =>
      db
        .txn()
        .if(cmp('n').value.eq('1'))
        .then(op.delete('n'))
        .commit({ ...options, ...(isFenced && { fencing }) })
    const { outcomes } = await sim.end(interrupt(write, rivals.conflict))
    const { revision } = await sim.end(colleague.db.read('n'))
    t.strictSame(outcomes, [
      { applied: { revision, succeeded: false, responses: [] } },
      { applied: { revision, succeeded: false } },
      { applied: { revision } }
    ])
  }
})

t.test('a transact with the most steps fits, and is resolved', async t => {
  const write: Write = ({ db }, options) =>
    db.transact(async tx => {
      await tx.get('n')
      for (let step = 1; step < txnStepsMax; step++) tx.delete(`${step}`)
    }, options)
  t.strictSame((await sim.end(interrupt(write, rivals.nothing))).verdicts, byAll('applied'))
  t.strictSame((await sim.end(interrupt(write, rivals.conflict))).verdicts, byAll('not-applied'))
})

t.test('a renewal is applied only if it completes its call', async t => {
  const renew: Write = ({ db, lease }, options) => db.leases.renew(lease, options)
  const touch =
    (ttl?: '1h' | '2h'): Write =>
    ({ db }, options) =>
      db.touch('expiring', { ...options, ttl })
  for (const [write, rival, verdict] of [
    [renew, rivals.nothing, 'applied'],
    [renew, rivals.expiry, 'not-applied'],
    [touch(), rivals.nothing, 'applied'],
    [touch(), rivals.expiry, 'not-applied'],
    [touch('1h'), rivals.nothing, 'applied'],
    [touch('2h'), rivals.nothing, 'not-applied']
  ] as const)
    t.strictSame((await sim.end(interrupt(write, rival))).verdicts, [verdict, verdict, 'expired'])
})

t.test('an interrupted acquisition is not applied, because its caller holds nothing', async t => {
  const permit: Write = ({ db }, options) => db.semaphore('free', 1).acquire(options)
  const acquisitions: Record<string, [write: Write, passed: number]> = {
    'a held lock without a wait': [({ db }, options) => db.lock('lock', { ...options, wait: 0 }), 0],
    'a held lock': [({ db }, options) => db.lock('lock', options), 0],
    'a free lock': [({ db }, options) => db.lock('free', options), 0],
    'a leadership': [({ db }, options) => db.election('free').campaign('me', options), 0],
    'the request for a permit': [permit, 0],
    'the taking of a permit': [permit, 1]
  }
  for (const [name, [write, passed]] of Object.entries(acquisitions)) {
    t.strictSame((await sim.end(interrupt(write, rivals.nothing, passed))).verdicts, byAll('not-applied'), name)
    const keys = await sim.end(colleague.db.range({ prefix: `${trials}/`, keysOnly: true }).toArray())
    const contenders = keys.filter(({ key, leaseId }) => leaseId !== 0 && !key.endsWith('/expiring'))
    t.equal(contenders.length, 1, 'only the key of the earlier holder remains')
  }
})

t.test('if a node sends neither answer nor summary, only the writer knows the outcome', async t => {
  const result = { status: 0, revision: 7, answer: null, answerTooLarge: true } as const
  t.equal(meetsCondition(result, 'comparisons', true), true)
  t.equal(meetsCondition(result, 'comparisons', false), null)
})

t.test('an id with an unknown condition is refused', async t => {
  for (const condition of ['', 'compar', 'ttl', 'guards7', 'release'])
    await t.rejects(writer.db.resolve(`${'0'.repeat(36)}-${condition}-1`), { code: 'BAD_REQUEST' })
})
