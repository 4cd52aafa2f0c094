// Users and roles in the key-value machine: rights are checked when a command is applied, and survive flushes, restarts
// and snapshots.
import { join } from 'node:path'
import { t } from 'tap'
import { numberOfCode } from '../../../../lib/base/errors/errors.ts'
import { type AuthChange, type AuthQuery, access } from '../../../../lib/protocol/kv/auth.ts'
import type { Command } from '../../../../lib/protocol/kv/commands.ts'
import { packScan, type ReadRequest } from '../../../../lib/protocol/kv/queries.ts'
import { packWatch } from '../../../../lib/protocol/kv/watches.ts'
import { type MsgpackValue, pack, unpack } from '../../../../lib/protocol/msgpack.ts'
import type { Caller } from '../../../../lib/protocol/record.ts'
import { leaseIdAt } from '../../../../lib/state/kv/leases/staged-leases.ts'
import type { CommandBatch } from '../../../../lib/state/state-machine.ts'
import type { SnapshotSource } from '../../../../lib/storage/snapshot.ts'
import { packReadRequest } from '../../../helpers/machine/pack-read-request.ts'
import {
  bytes,
  Harness,
  increment,
  promised,
  put,
  type RecordOptions,
  Records,
  temporaryDirectory
} from '../harness.ts'

const denied = numberOfCode('PERMISSION_DENIED')
const unknown = numberOfCode('UNAUTHENTICATED')
const failed = numberOfCode('CONDITION_FAILED')
const auth = (change: AuthChange): Command => ({ op: 'auth', change })
const system: Caller = { user: 0, credential: 0 }
const tooLarge = numberOfCode('TOO_LARGE')
const hash = Uint8Array.from({ length: 32 }, (_, at) => at)
const hashOf = (number: number): Uint8Array => new Uint8Array(32).fill(number >>> 8, 1).fill(number, 0, 1)
const password = Uint8Array.from({ length: 52 }, (_, at) => [1, 14, 8, 1][at] ?? at)
const prefixA = { access: access.read | access.write, from: bytes('a/'), to: bytes('a0') }

class AuthHarness extends Harness {
  readonly records = new Records()

  async run(commands: readonly Command[], options: RecordOptions = {}): Promise<(readonly [number, MsgpackValue])[]> {
    const batch = this.records.commands(commands, options)
    const [outcomes] = await this.apply(batch)
    return commands.map((_, at) => {
      const outcome = outcomes!.each === null ? null : outcomes!.each[at]
      return [outcome?.status ?? 0, outcome?.answer ? unpack(outcome.answer) : null]
    })
  }

  /** The number that the next command, at this place of its record, gives out. */
  idAt(number: number): number {
    return leaseIdAt(this.records.last.index + 1, number)
  }

  /** Adds root, and eve with a role on a/. Returns both as callers. */
  async enable(): Promise<{ readonly root: Caller; readonly eve: Caller }> {
    const ids = [this.idAt(0), this.idAt(1)]
    const all = await this.run([
      auth({ verb: 'userAdd', name: 'root', password }),
      auth({ verb: 'userAdd', name: 'eve', password }),
      auth({ verb: 'roleAdd', name: 'own' }),
      auth({ verb: 'roleGrantPermission', name: 'own', permission: prefixA }),
      auth({ verb: 'userGrantRole', name: 'eve', role: 'own' }),
      auth({ verb: 'userGrantRole', name: 'root', role: 'root' }),
      auth({ verb: 'enable' })
    ])
    if (all.some(([status]) => status !== 0)) throw new Error(`not enabled: ${JSON.stringify(all)}`)
    return { root: { user: ids[0]!, credential: ids[0]! }, eve: { user: ids[1]!, credential: ids[1]! } }
  }

  /** The code with which a leader refuses to propose the command; null if it proposes it. */
  refusalOf(command: Command, caller: Caller | null, isCaughtUp = true): string | null {
    const { commands } = this.records.commands([command])
    return this.machine[isCaughtUp ? 'check' : 'checkWhileBehind'](commands, 1, caller, 1000)?.code ?? null
  }

  async read(caller: Caller | null, ...requests: readonly ReadRequest[]): Promise<readonly MsgpackValue[]> {
    const question = pack(requests.map(packReadRequest))
    const answer = await promised<Uint8Array>(done => this.machine.query(question, done, 1000, caller))
    return unpack(answer) as readonly MsgpackValue[]
  }
}

const directory = temporaryDirectory()
t.teardown(directory.remove)
let stateCount = 0
const newBed = (stateName = `state-${++stateCount}`): Promise<AuthHarness> =>
  new AuthHarness(join(directory.path, stateName)).open()

t.test(
  'without users everything is allowed, and they can be enabled only with a user that has the role root',
  async t => {
    const harness = await newBed()
    t.same(await harness.run([put('b/x', '1')]), [[0, null]])
    const [[status, reason]] = (await harness.run([auth({ verb: 'enable' })])) as [readonly [number, MsgpackValue]]
    t.equal(status, failed)
    t.match(String(reason), /no user has the role 'root'/)
    t.equal(harness.machine.revision, 2, 'users do not change the revision of the store')
    await harness.close()
  }
)

t.test('while users are disabled, only the leader checks a command, and replicas apply every record', async t => {
  const harness = await newBed()
  const { root, eve } = await harness.enable()
  const [own, foreign, disable] = [put('a/x', '1'), put('b/x', '1'), auth({ verb: 'disable' })]
  t.equal(harness.refusalOf(foreign, eve), null, 'with users, the replicas check it')
  t.equal(harness.refusalOf(foreign, eve, false), 'UNAVAILABLE', 'the last leader may have disabled them')
  t.equal(harness.refusalOf(own, eve, false), null)
  t.equal(harness.refusalOf(disable, root), null)
  t.equal(harness.refusalOf(foreign, eve), 'PERMISSION_DENIED', 'it would follow the command that disables them')

  await harness.run([disable], { caller: root })
  t.strictSame(
    [eve, { ...eve, credential: 99 }, root, null].map(caller => harness.refusalOf(foreign, caller)),
    ['PERMISSION_DENIED', 'UNAUTHENTICATED', null, null]
  )
  t.equal(harness.refusalOf(own, eve), null)
  t.equal(harness.refusalOf(own, eve, false), 'UNAVAILABLE', 'the last leader may have revoked her role')
  t.same(await harness.run([foreign], { caller: eve }), [[0, null]], 'the log of an earlier release replays as it did')
  t.ok(harness.machine.mayReadAllAnswers(eve, 1000))
  await harness.close()
})

t.test('a command is checked with the rights at its position in the log', async t => {
  const harness = await newBed()
  t.ok(harness.machine.mayReadAllAnswers(null, 1000))
  const { root, eve } = await harness.enable()
  t.same(
    [null, eve, root].map(caller => harness.machine.mayReadAllAnswers(caller, 1000)),
    [false, false, true]
  )
  const statuses = async (caller: Caller | undefined, ...commands: Command[]): Promise<number[]> => {
    return (await harness.run(commands, caller === undefined ? {} : { caller })).map(([status]) => status)
  }
  t.same(await statuses(undefined, put('a/x', '1')), [unknown], 'no login')
  t.same(await statuses(eve, put('a/x', '1'), put('b/x', '1'), increment('a/n')), [0, denied, 0])
  t.same(await statuses(system, put('b/x', '1')), [0], 'the node itself')
  t.same(await statuses(root, put('b/x', '2')), [0])
  t.same(await statuses({ ...eve, credential: 7 }, put('a/x', '1')), [unknown], 'another credential')
  const revoke = auth({ verb: 'userRevokeRole', name: 'eve', role: 'own' })
  const records = [
    harness.records.commands([put('a/x', '3')], { caller: eve }),
    harness.records.commands([put('a/y', '3'), revoke, put('a/y', '4')], { caller: root }),
    harness.records.commands([put('a/x', '5')], { caller: eve })
  ] satisfies CommandBatch[]
  const outcomes = await harness.apply(...records)
  t.equal(outcomes[0]!.each, null, 'before the revocation')
  t.equal(outcomes[2]!.each![0]!.status, denied, 'after it, in the same call')
  const [, entry] = await harness.read(root, { op: 'get', key: bytes('a/x'), atRevision: 0 })
  t.same(Buffer.from((entry as Uint8Array[])[1]!).toString(), '3')
  await harness.close()
})

t.test('commands fail after the password changed, the user was deleted or the token revoked', async t => {
  const harness = await newBed()
  const { root, eve } = await harness.enable()
  const allowed = async (caller: Caller, time = 1000): Promise<boolean> => {
    const [[status]] = (await harness.run([put('a/x', '1')], { caller, time })) as [readonly [number, MsgpackValue]]
    t.ok(status === 0 || status === unknown)
    return status === 0
  }
  const token = { user: eve.user, credential: harness.idAt(0) }
  const create = auth({ verb: 'tokenCreate', name: 'ci', user: null, hash, ttlMs: 5000 })
  t.same(await harness.run([create], { caller: eve }), [[0, ['auth', 8]]])
  t.ok(await allowed(token))
  t.ok(await allowed(token, 6000))
  t.notOk(await allowed(token, 6001), 'after its ttl')
  const ofLogin = { user: eve.user, credential: harness.idAt(0) }
  const bound = { name: 'login', user: null, hash: hash.toReversed(), ttlMs: 5000, endsWithPassword: true } as const
  await harness.run([auth({ verb: 'tokenCreate', ...bound })], { caller: eve })
  t.ok(await allowed(ofLogin))
  const passwd = auth({ verb: 'userPasswd', name: 'eve', password })
  const renewed = { user: eve.user, credential: harness.idAt(0) }
  t.same(await harness.run([passwd], { caller: eve }), [[0, ['auth', 10]]], 'users may change their own password')
  t.notOk(await allowed(eve))
  t.ok(await allowed(renewed))
  t.ok(await allowed(token), 'tokens stay')
  t.notOk(await allowed(ofLogin), 'but for those that end with the password')
  await harness.run([auth({ verb: 'tokenRevoke', name: 'ci' })], { caller: root })
  t.notOk(await allowed(token))
  await harness.run([auth({ verb: 'userDelete', name: 'eve' }), auth({ verb: 'userAdd', name: 'eve', password })], {
    caller: root
  })
  t.notOk(await allowed(renewed), 'a later user of the same name is another one')
  const [[status, reason]] = (await harness.run([auth({ verb: 'userDelete', name: 'root' })], { caller: root })) as [
    readonly [number, MsgpackValue]
  ]
  t.equal(status, failed)
  t.match(String(reason), /last user/)
  await harness.close()
})

t.test('expired tokens take no space from new users', async t => {
  const harness = await newBed()
  const { root } = await harness.enable()
  const statusOf = async (change: AuthChange, time: number): Promise<number> => {
    const [[status]] = (await harness.run([auth(change)], { caller: root, time })) as [readonly [number, MsgpackValue]]
    return status
  }
  for (const at of [1, 2])
    t.equal(await statusOf({ verb: 'tokenCreate', name: `t${at}`, user: null, hash: hashOf(at), ttlMs: 5000 }, 1000), 0)
  for (const length of [4000, 400, 40, 4]) {
    let status = 0
    for (let at = 0; status === 0; at++) {
      const from = bytes(`${at}`.padStart(length, '0'))
      const permission = { access: access.read, from, to: new Uint8Array(length).fill(255) }
      status = await statusOf({ verb: 'roleGrantPermission', name: 'own', permission }, 1000)
    }
    t.equal(status, tooLarge)
  }
  let users = 0
  while ((await statusOf({ verb: 'userAdd', name: `u${users}`, password }, 1000)) === 0) users++
  t.ok(users < 3, 'the table is full')
  t.equal(await statusOf({ verb: 'userAdd', name: 'new', password }, 6001), 0, 'after the end of the tokens')
  await harness.close()
})

t.test('a user has at most 1,000 tokens: then its oldest login ends, or a new token is refused', async t => {
  const harness = await newBed()
  const { root, eve } = await harness.enable()
  let count = 0
  const create = (endsWithPassword = false): Command => {
    const name = `t${++count}`
    return auth({ verb: 'tokenCreate', name, user: null, hash: hashOf(count), ttlMs: 5000, endsWithPassword })
  }
  const logins = [harness.idAt(1), harness.idAt(2)].map(credential => ({ user: eve.user, credential }))
  const commands = [create(), create(true), create(true), ...Array.from({ length: 997 }, () => create())]
  t.ok((await harness.run(commands, { caller: eve })).every(([status]) => status === 0))
  const statuses = async (): Promise<number[]> => {
    const all = []
    for (const caller of logins) all.push((await harness.run([put('a/x', '1')], { caller }))[0]![0])
    return all
  }
  t.same(await statuses(), [0, 0])
  t.match(await harness.run([create()], { caller: eve }), [[0]])
  t.same(await statuses(), [unknown, 0], 'the oldest login has ended')
  const [, refused] = await harness.run([create(), create()], { caller: eve })
  t.match(refused, [tooLarge, [/^user 'eve' has 1000 tokens: revoke one/]])
  t.match(await harness.run([create()], { caller: root }), [[0]], 'a token of another user')
  await harness.run([auth({ verb: 'tokenRevoke', name: 't1' })], { caller: root })
  t.match(await harness.run([create()], { caller: eve }), [[0]], 'after one was revoked')
  await harness.close()
})

t.test('reads, historical reads, scans and watches need the same rights', async t => {
  const harness = await newBed()
  const { root, eve } = await harness.enable()
  await harness.run([put('a/x', '1'), put('b/x', '1')], { caller: root })
  const get = (key: string, atRevision = 0): ReadRequest => ({ op: 'get', key: bytes(key), atRevision })
  await t.rejects(harness.read(null, get('a/x')), { code: 'UNAUTHENTICATED' })
  await t.rejects(harness.read(eve, get('a/x'), get('b/x')), { code: 'PERMISSION_DENIED', fate: 'not-applied' })
  await t.rejects(harness.read(eve, get('b/x', 3)), { code: 'PERMISSION_DENIED' })
  t.equal((await harness.read(eve, get('a/x'), get('a/x', 2))).length, 3)

  const bounds = { limit: 0, reverse: false, keysOnly: false, atRevision: 0 }
  const scan = (from: string, to: string | null) => {
    return harness.machine.scan(packScan({ from: bytes(from), to: to === null ? null : bytes(to), ...bounds }), eve)
  }
  const page = (source: ReturnType<typeof scan>) => promised(done => source.page(1000, done))
  await t.rejects(page(scan('a/', null)), { code: 'PERMISSION_DENIED' })
  const open = scan('a/', 'a0')

  const ended: { readonly number: number; readonly code: string }[] = []
  const events: number[] = []
  const feed = harness.machine.feed(
    {
      open: true,
      events: revision => events.push(revision),
      entries: () => {},
      progress: () => {},
      ended: (number, error) => ended.push({ number, code: error.code })
    },
    eve
  )
  const watch = (from: string, to: string) => {
    const rest = { initial: false, previous: false, puts: true, deletes: true, failIfCompacted: false, scan: null }
    return packWatch({ from: bytes(from), to: bytes(to), after: null, progressMs: 0, ...rest })
  }
  t.throws(() => feed.begin(1, watch('a/', 'b1'), 1000), { code: 'PERMISSION_DENIED' })
  feed.begin(2, watch('a/', 'a0'), 1000)
  await harness.run([put('a/x', '2')], { caller: root })
  while (events.length === 0) await new Promise(resolve => setImmediate(resolve))
  const revoked = harness.run([auth({ verb: 'roleDelete', name: 'own' }), put('a/x', '3')], { caller: root })
  const late = t.rejects(page(open), { code: 'PERMISSION_DENIED' }, 'a page that is requested before and read after it')
  await Promise.all([revoked, late])
  t.same(ended, [{ number: 2, code: 'PERMISSION_DENIED' }])
  await new Promise(resolve => setTimeout(resolve, 10))
  t.equal(events.length, 1, 'no change from the revocation on')
  await t.rejects(page(open), { code: 'PERMISSION_DENIED' }, 'a scan that is open')
  feed.close()
  await harness.close()
})

t.test('users survive a flush, a restart and a snapshot', async t => {
  const harness = await newBed('kept')
  const { root, eve } = await harness.enable()
  await harness.run([auth({ verb: 'tokenCreate', name: 'ci', user: 'eve', hash, ttlMs: 5000 })], { caller: root })
  const questions: AuthQuery[] = [
    { op: 'authStatus' },
    { op: 'authUsers', name: null },
    { op: 'authRoles', name: 'own' },
    { op: 'authTokens' }
  ]
  const before = await harness.read(root, ...questions)
  t.match(before[1], [true, 8, 2, 2, 1, 'root'])
  await harness.flush(harness.records.last)
  const source = (await promised<SnapshotSource | null>(done => harness.machine.snapshot(done)))!
  const copy = new Harness(join(directory.path, 'copy'))
  const sink = copy.machine.restore()
  for (let offset = 0; offset < source.size; offset += 1000) {
    const part = await promised<Uint8Array>(done => source.read(offset, 1000, done))
    await promised<void>(done => sink.write(part, done))
  }
  await promised(done => sink.end(done))
  source.close()
  await copy.close()
  await harness.close()
  for (const stateName of ['kept', 'copy']) {
    const again = await newBed(stateName)
    t.same(await again.read(root, ...questions), before, stateName)
    t.same((await again.read(eve, { op: 'authRoles', name: 'own' }))[1], before[3], 'a user may read its own role')
    await t.rejects(again.read(eve, { op: 'authRoles', name: 'root' }), { code: 'PERMISSION_DENIED' })
    await again.close()
  }
})

t.test(
  'a command that needs a higher machine version names its user, and whether that user may execute it',
  async t => {
    const harness = await newBed()
    const { eve } = await harness.enable()
    harness.machine.version(1)
    const check = (key: string) => {
      const { commands } = harness.records.commands([{ op: 'append', key: bytes(key), value: bytes('x') }])
      return harness.machine.check(commands, 1, eve)
    }
    t.match(check('a/1'), { version: 2, call: "append of user 'eve'", denial: null })
    t.match(check('b/1'), { denial: { code: 'PERMISSION_DENIED' } })
    await harness.close()
  }
)
