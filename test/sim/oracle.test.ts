// The oracle of the store judges every outcome, and fails on what it does not model.
import { join } from 'node:path'
import { t } from 'tap'
import { codeOfNumber, type ErrorCode, numberOfCode } from '../../lib/base/errors/errors.ts'
import { Random } from '../../lib/base/random.ts'
import { type AuthChange, access } from '../../lib/protocol/kv/auth.ts'
import { type Command, kvVersionMax, type TxnOperation } from '../../lib/protocol/kv/commands.ts'
import { readDefinition } from '../../lib/protocol/kv/indexes/definition.ts'
import { type Caller, commandCountMax, nodeCaller } from '../../lib/protocol/record.ts'
import { IndexScan } from '../../lib/sim/oracle/indexes/scan.ts'
import { logIdKey } from '../../lib/sim/oracle/log.ts'
import { grants, permissionsFor } from '../../lib/sim/oracle/permissions.ts'
import { OracleStore } from '../../lib/sim/oracle/store.ts'
import { definitionOf } from '../helpers/machine/index-requests.ts'
import { freshSeeds } from '../helpers/seeds.ts'
import { bytes, Harness, put, Records, temporaryDirectory } from '../state/kv/harness.ts'

const password = Uint8Array.from({ length: 52 }, (_, at) => [1, 14, 8, 1][at] ?? at)
const auth = (change: AuthChange): Command => ({ op: 'auth', change })
const pick = <T>(random: Random, items: readonly T[]): T => items[random.below(items.length)]!
const drawKey = (random: Random): Uint8Array => bytes(pick(random, ['a', 'b']))
const drawRange = (random: Random) => ({ from: drawKey(random), to: pick(random, [bytes('b'), bytes('c'), null]) })

/** Changes that add are more frequent than those that remove, so that most users have some permissions. */
function drawChange(random: Random): AuthChange {
  const name = pick(random, ['ada', 'bob', 'eve'])
  const role = name === 'ada' ? 'root' : pick(random, ['one', 'two'])
  const kind = pick(random, [access.read, access.write, access.read | access.write, access.index])
  const keys = random.chance(0.3) ? { from: drawKey(random), to: undefined } : drawRange(random)
  const permission = { access: random.chance(0.05) ? access.admin : kind, ...keys }
  const token = { name: `t${random.below(4)}`, hash: new Uint8Array(32).fill(random.below(6)), ttlMs: 2_000 }
  const adding: AuthChange[] = [
    { verb: 'userAdd', name, password },
    { verb: 'userGrantRole', name, role },
    { verb: 'roleAdd', name: role },
    { verb: 'roleGrantPermission', name: role, permission },
    { verb: 'roleRevokePermission', name: role, permission },
    { verb: 'tokenCreate', ...token, user: pick(random, [name, null]), endsWithPassword: random.chance(0.5) },
    { verb: 'enable' }
  ]
  const removing: AuthChange[] = [
    { verb: 'userDelete', name },
    { verb: 'userPasswd', name, password: pick(random, [password, null]) },
    { verb: 'userRevokeRole', name, role },
    { verb: 'roleDelete', name: role },
    { verb: 'tokenRevoke', name: token.name },
    { verb: 'disable' }
  ]
  return pick(random, random.chance(0.85) ? adding : removing)
}

function drawCommand(random: Random): Command {
  const [key, leaseId] = [drawKey(random), 1 + random.below(2)]
  const fencing = random.chance(0.2) ? { key: drawKey(random), token: 1 } : null
  const terms = { key, fencing, previous: random.chance(0.2), ifRevision: random.chance(0.2) ? 0 : null }
  const operation = pick<TxnOperation>(random, [
    { op: 'get', key },
    { op: 'range', ...drawRange(random), limit: 0, reverse: false, keysOnly: false, countOnly: false },
    { op: 'deleteRange', ...drawRange(random) }
  ])
  const compare = { target: 'version', relation: 'gt', operand: 1, ...drawRange(random) } as const
  return pick<Command>(random, [
    { op: 'put', ...terms, value: bytes('1'), leaseId: random.below(3) },
    { op: 'delete', ...terms },
    { op: pick(random, ['increment', 'min', 'max'] as const), key, by: 1 },
    { op: 'append', key, value: bytes('1') },
    { op: 'txn', compares: [], onTrue: [operation], onFalse: [] },
    { op: 'txn', compares: [compare], onTrue: [], onFalse: [operation] },
    { op: 'grant', leaseId, ttlMs: 3_600_000 },
    { op: 'renew', leaseIds: [leaseId] },
    { op: 'revoke', leaseId },
    { op: 'quota', prefix: key, bytesMax: null, keysMax: null }
  ])
}

/** Executes random commands of random callers in a machine and in the oracle. Returns the outcomes that occurred. */
async function compareWithMachine(harness: Harness, random: Random): Promise<Set<string>> {
  const [store, records, outcomes] = [new OracleStore(), new Records(), new Set<string>()]
  const userIds = new Map<string, number>()
  const logins: (Caller | null)[] = [null]
  for (let time = 1_000; time < 41_000; time += 10) {
    const change = random.chance(0.5) ? drawChange(random) : null
    const caller = change !== null && random.chance(0.7) ? nodeCaller : pick(random, logins.slice(-8))
    const batch = records.commands([change === null ? drawCommand(random) : auth(change)], {
      time,
      ...(caller && { caller })
    })
    const [found] = await harness.apply(batch)
    store.execute(batch, found!, kvVersionMax)
    const status = found!.each?.[0]?.status ?? 0
    outcomes.add(status === 0 ? (change?.verb ?? 'applied') : codeOfNumber(status))
    if (status !== 0 || change === null) continue
    const credential = batch.index * commandCountMax
    if (change.verb === 'userAdd') userIds.set(change.name, credential)
    if ('password' in change) logins.push({ user: userIds.get(change.name)!, credential })
    if (change.verb === 'tokenCreate')
      logins.push({ user: change.user === null ? caller!.user : userIds.get(change.user)!, credential })
  }
  return outcomes
}

t.test('the oracle and the machine agree on all changes of users, and on who may execute a command', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  const outcomes: string[] = []
  for (const [at, seed] of [1, ...freshSeeds(1)].entries()) {
    const harness = await new Harness(join(directory.path, `state-${at}`)).open()
    const compared = compareWithMachine(harness, new Random(seed, 'users')).then(found => outcomes.push(...found))
    await t.resolves(compared, `seed ${seed}`)
    await harness.close()
  }
  for (const rare of ['roleRevokePermission', 'roleDelete', 'tokenRevoke', 'UNAUTHENTICATED', 'PERMISSION_DENIED'])
    t.ok(outcomes.includes(rare), rare)
})

t.test('the oracle and the machine choose the same leases for several ttls, also beside a chosen id', async t => {
  const harness = await new Harness(join(t.testdir({}), 'state')).open()
  const [store, records] = [new OracleStore(), new Records()]
  const expiring = (...keys: string[]): Command => {
    const onTrue = keys.map((key, at) => ({ ...put(key, ''), ttlMs: 1_000 + at }))
    return { op: 'txn', compares: [], onTrue, onFalse: [] }
  }
  const chosen: Command = { op: 'grant', leaseId: 2 * commandCountMax, ttlMs: 9_000 }
  for (const commands of [[chosen], [expiring('a', 'b'), expiring('c', 'd', 'e')]]) {
    const batch = records.commands(commands)
    store.execute(batch, (await harness.apply(batch))[0]!, kvVersionMax)
  }
  for (const key of 'abcde') {
    const [, entry] = (await harness.ask({ op: 'get', key: bytes(key), atRevision: 0 })) as [number, unknown[]]
    t.equal(store.leases.leaseOf(key), entry[5], key)
  }
  await harness.close()
})

t.test('a refusal needs a reason that the oracle knows', async t => {
  const refuse = (command: Command, code: ErrorCode, hasFaultyDisk = false): void => {
    const each = [{ status: numberOfCode(code), revision: 1, answer: null }]
    new OracleStore().execute(new Records().commands([command]), { revision: 1, each }, kvVersionMax, hasFaultyDisk)
  }
  for (const command of [put('key', 'value'), auth({ verb: 'roleAdd', name: 'one' })]) {
    for (const code of ['TOO_LARGE', 'UNAUTHENTICATED', 'PERMISSION_DENIED', 'CORRUPT', 'CONDITION_FAILED'] as const)
      t.throws(() => refuse(command, code), new RegExp(`is refused with ${code}, and must be executed`))
  }
  t.doesNotThrow(() => refuse(put('key', 'value'), 'CORRUPT', true))
})

t.test('the oracle fails on what it does not model', async t => {
  const store = new OracleStore()
  const definition = readDefinition(definitionOf('a/', ['name']))
  const field = { ...definition.fields[0]!, isDate: true }
  const unknown = { op: 'multiply', key: bytes('key'), by: 2 } as never
  for (const attempt of [
    () => store.run(unknown),
    () => store.run(auth({ verb: 'userRename' } as never)),
    () => permissionsFor(unknown, 'ada', store.leases),
    () => grants([], { access: access.write, from: '\0lock\0name\0holder', to: undefined }),
    () => new IndexScan({ ...definition, excludesNested: true }),
    () => new IndexScan({ ...definition, fields: [field] }),
    () => new IndexScan({ ...definition, conditions: [{ field, values: [] }] }),
    () => new IndexScan(definition).tuplesOf('{"name":"\\ud800"}'),
    () => logIdKey(2 ** 26, 1)
  ])
    t.throws(attempt, /IX1: the oracle does not model /)
  const malformed = { ...new Records().commands([put('key', 'value')]), count: 2 }
  t.throws(() => store.execute(malformed, { revision: 1, each: null }, kvVersionMax), { code: 'BAD_REQUEST' })
})
