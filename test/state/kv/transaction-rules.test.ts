// Options of operations and comparisons that follow the rules of etcd.
import { t } from 'tap'
import { numberOfCode } from '../../../lib/base/errors/errors.ts'
import {
  type Command,
  type DeleteCommand,
  largeValueBytesMax,
  type PackedComparison,
  type PutCommand,
  packCommand,
  type TxnCommand,
  type TxnOperation
} from '../../../lib/protocol/kv/commands.ts'
import { readEntry } from '../../../lib/protocol/kv/queries.ts'
import { pack } from '../../../lib/protocol/msgpack.ts'
import { type Block, lastIndexOf } from '../../../lib/raft/types.ts'
import { bytes, Harness, Records, temporaryDirectory } from './harness.ts'
import { type Said, said } from './model.ts'

const largeId = '18446744073709551613'

function put(key: string, value: string): PutCommand {
  return { op: 'put', key: bytes(key), value: bytes(value), ifRevision: null, previous: false }
}

function del(key: string): DeleteCommand {
  return { op: 'delete', key: bytes(key), ifRevision: null, previous: false }
}

function txn(onTrue: readonly TxnOperation[], compares: readonly PackedComparison[] = []): TxnCommand {
  return { op: 'txn', compares, onTrue, onFalse: [] }
}

/** A machine that is closed and opened over its directory. */
class Machine {
  readonly #directory = temporaryDirectory()
  readonly #log = new Records()
  readonly #blocks: Block[] = []
  harness = new Harness(this.#directory.path)

  static async open(t: { teardown: (end: () => unknown) => void }): Promise<Machine> {
    const machine = new Machine()
    await machine.harness.open()
    t.teardown(async () => {
      await machine.harness.close()
      machine.#directory.remove()
    })
    return machine
  }

  async run(command: Command): Promise<Said | null> {
    const batch = this.#log.commands([command])
    this.#blocks.push(batch.block)
    const [outcomes] = await this.harness.apply(batch)
    return said(batch, outcomes!)[0]!
  }

  async restart(): Promise<void> {
    await this.harness.flush(this.#log.last)
    await this.harness.close()
    this.harness = await new Harness(this.#directory.path).open()
    this.harness.machine.attachLog({
      base: 0,
      endBefore: () => 0,
      read: (from, _bytesMax, done) => {
        setImmediate(() => done(null, this.#blocks.slice(this.#blocks.findIndex(block => lastIndexOf(block) >= from))))
      }
    })
  }

  async leaseOf(key: string, atRevision = 0): Promise<number | string> {
    const [, entry] = await this.harness.ask({ op: 'get', key: bytes(key), atRevision })
    return readEntry(entry).leaseId
  }
}

t.test('only deletions with `mayRepeat` may name a key twice', async t => {
  const machine = await Machine.open(t)
  const remove = (key: string): TxnOperation => ({ ...del(key), mayRepeat: true })
  const clear: TxnOperation = { op: 'deleteRange', from: bytes('a'), to: bytes('c'), mayRepeat: true }
  for (const where of ['in memory', 'on disk']) {
    await machine.run(txn([put('a', '1'), put('b', '2')]))
    if (where === 'on disk') await machine.restart()
    const { revision } = machine.harness.machine
    const refused = [numberOfCode('BAD_REQUEST'), revision, null]
    t.same(await machine.run(txn([remove('a'), put('a', '2')])), refused)
    t.same(await machine.run(txn([put('a', '2'), clear])), refused)
    t.same(await machine.run(txn([remove('a'), del('a')])), refused, 'both need the option')
    const twice = txn([remove('a'), remove('a'), clear, remove('b'), clear, remove('x')])
    t.same(await machine.run(twice), [0, revision + 1, [1, [[1, null], [0, null], 1, [0, null], 0, [0, null]]]], where)
  }
})

t.test('with `absentAsZero` an absent key compares as an entry of zeros without a value', async t => {
  const machine = await Machine.open(t)
  await machine.run({ op: 'grant', ttlMs: 60_000, leaseId: largeId })
  await machine.run({ ...put('a', '1'), leaseId: largeId })
  const compare = (
    target: PackedComparison['target'],
    relation: PackedComparison['relation'],
    operand: PackedComparison['operand'],
    key = 'x'
  ) => {
    return { target, relation, operand, from: bytes(key), absentAsZero: true }
  }
  const table: [Omit<PackedComparison, 'to'>, boolean][] = [
    [compare('version', 'eq', 0), true],
    [compare('version', 'eq', 7), false],
    [compare('modRevision', 'gt', -1), true],
    [compare('value', 'ne', bytes('1')), false],
    [compare('value', 'eq', bytes('')), false],
    [compare('leaseId', 'ne', 0), false],
    [compare('leaseId', 'eq', largeId, 'a'), true],
    [compare('leaseId', 'lt', 0, 'a'), true]
  ]
  for (const [each, holds] of table) {
    for (const to of [undefined, bytes('z')]) {
      const [, , answer] = (await machine.run(txn([], [{ ...each, to }])))!
      t.same(answer, [holds ? 1 : 0, []], JSON.stringify({ ...each, to }))
    }
  }
})

t.test('a put with `keepsValue` or `keepsLease` keeps them, and fails if the key is absent', async t => {
  const machine = await Machine.open(t)
  await machine.run({ op: 'grant', ttlMs: 60_000, leaseId: largeId })
  await machine.run({ ...put('a', 'one'), leaseId: largeId })
  await machine.restart()
  await machine.run(txn([{ ...put('a', 'two'), keepsLease: true }]))
  t.equal(await machine.leaseOf('a'), largeId)
  await machine.run(txn([{ ...put('a', ''), keepsValue: true }]))
  t.equal(await machine.leaseOf('a'), 0)
  await machine.restart()
  t.match(await machine.harness.get('a'), { value: 'two', version: 3 })
  const absent = txn([put('b', '1'), { ...put('x', ''), keepsValue: true }])
  t.match(await machine.run(absent), [numberOfCode('CONDITION_FAILED')])
  t.equal(await machine.harness.get('b'), null)
  t.equal(await machine.leaseOf('a', 2), largeId, 'an earlier revision has the lease of its time')
  t.equal(await machine.leaseOf('a', 3), largeId)
})

t.test('a transaction stores values of 1.5 MiB', async t => {
  const machine = await Machine.open(t)
  const value = 'v'.repeat(largeValueBytesMax)
  t.match(await machine.run(txn([put('a', value)])), [0, 2])
  for (const where of ['in memory', 'on disk']) {
    t.ok((await machine.harness.get('a'))?.value === value, where)
    await machine.restart()
  }
  const check = (command: Command) => machine.harness.machine.check(pack([packCommand(command)]), 1)
  t.match(check(txn([put('a', `${value}!`)])), { code: 'TOO_LARGE' })
  t.match(check(put('a', value)), { code: 'TOO_LARGE' }, 'a single put has the normal limit')
})

t.test('below machine version 3 these options are refused with one line', async t => {
  const machine = await Machine.open(t)
  machine.harness.machine.version(2)
  const compare: PackedComparison = { target: 'version', relation: 'eq', from: bytes('a'), to: undefined, operand: 0 }
  const check = (command: Command) => machine.harness.machine.check(pack([packCommand(command)]), 1)
  const forms: readonly Command[] = [
    { op: 'grant', ttlMs: 5_000, leaseId: 7 },
    { op: 'revoke', leaseId: largeId },
    { op: 'renew', leaseIds: [1, largeId] },
    { ...put('a', '1'), leaseId: largeId },
    txn([{ ...del('a'), mayRepeat: true }]),
    txn([{ op: 'deleteRange', from: bytes('a'), to: null, mayRepeat: true }]),
    txn([txn([{ ...put('a', ''), keepsValue: true }])]),
    txn([{ ...put('a', ''), keepsLease: true }]),
    txn([put('a', 'v'.repeat(largeValueBytesMax))]),
    txn([], [{ ...compare, absentAsZero: true }])
  ]
  for (const command of forms) t.match(check(command), { code: 'UNAVAILABLE', message: /needs machine version 3/ })
  const known: readonly Command[] = [{ op: 'grant', ttlMs: 5_000 }, txn([del('a'), put('b', '1')], [compare])]
  for (const command of known) t.equal(check(command), null)
})
