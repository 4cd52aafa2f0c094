// The lease commands: results, errors, and leases with more keys than one command deletes.

import fc from 'fast-check'
import { t } from 'tap'
import { numberOfCode } from '../../../../lib/base/errors/errors.ts'
import type { Outcome } from '../../../../lib/protocol/command-result.ts'
import {
  type Command,
  commandOp,
  type PutCommand,
  packCommand,
  type TxnOperation
} from '../../../../lib/protocol/kv/commands.ts'
import { isRenewal } from '../../../../lib/protocol/kv/decode-commands.ts'
import { decodeReadRequests } from '../../../../lib/protocol/kv/queries.ts'
import { type MsgpackValue, pack, unpack } from '../../../../lib/protocol/msgpack.ts'
import { expiredKeysMax } from '../../../../lib/state/kv/leases/lease-table.ts'
import { leaseIdAt } from '../../../../lib/state/kv/leases/staged-leases.ts'
import { leaseRowKey, writeLease } from '../../../../lib/state/kv/table/lease-rows.ts'
import { packReadRequest } from '../../../helpers/machine/pack-read-request.ts'
import { deleteRow, putRow } from '../../../helpers/machine/state-rows.ts'
import { bytes, Harness, Records, temporaryDirectory } from '../harness.ts'

/** A machine over a directory, and a log of one record after the other. */
class Machine {
  readonly directory: ReturnType<typeof temporaryDirectory>
  readonly log = new Records()
  harness!: Harness
  time = 1_000

  constructor(t: { teardown(end: () => Promise<void>): void }) {
    this.directory = temporaryDirectory()
    t.teardown(async () => {
      await this.harness.close()
      this.directory.remove()
    })
  }

  async open(): Promise<this> {
    this.harness = await new Harness(this.directory.path).open()
    this.harness.machine.version(2)
    return this
  }

  async restart(): Promise<void> {
    await this.harness.flush(this.log.last)
    await this.harness.close()
    await this.open()
  }

  get nextIndex(): number {
    return this.log.last.index + 1
  }

  async run(...commands: readonly Command[]): Promise<(readonly [status: number, answer: MsgpackValue])[]> {
    const batches = this.log.cut([commands.map(packCommand)]).map(batch => ({ ...batch, time: this.time }))
    const [outcomes] = await this.harness.apply(...batches)
    return commands.map((_, at) => {
      const { status, answer }: Pick<Outcome, 'status' | 'answer'> = outcomes!.each?.[at] ?? { status: 0, answer: null }
      return [status, answer === null ? null : unpack(answer)]
    })
  }

  async expire(): Promise<void> {
    await this.harness.apply(...this.log.cut([[]], { expiry: true }).map(batch => ({ ...batch, time: this.time })))
  }

  async count(): Promise<number> {
    const [, count] = await this.harness.ask({ op: 'count', from: bytes(''), to: null })
    return count as number
  }
}

function put(key: string, rest: Partial<PutCommand> = {}): PutCommand {
  return { op: 'put', key: bytes(key), value: bytes('v'), ifRevision: null, previous: false, ...rest }
}

const lost = numberOfCode('LEASE_NOT_FOUND')

t.test('results of grant, put, renew and revoke, also for unknown leases', async t => {
  const machine = await new Machine(t).open()
  const id = leaseIdAt(machine.nextIndex, 1)
  t.same(await machine.run(put('other'), { op: 'grant', ttlMs: 5_000 }), [
    [0, null],
    [0, [id, 5_000]]
  ])
  t.same(await machine.run(put('k', { leaseId: id, previous: true }), put('l', { leaseId: id + 1 })), [
    [0, [null]],
    [lost, null]
  ])
  t.equal(await machine.count(), 2, 'a put with an unknown lease changes nothing')
  t.same(await machine.run({ op: 'renew', leaseIds: [id, 7, id] }), [[0, [5_000, -1, 5_000]]])
  t.same(await machine.run({ op: 'revoke', leaseId: id }, { op: 'revoke', leaseId: id }, put('k', { leaseId: id })), [
    [0, [1]],
    [lost, null],
    [lost, null]
  ])
  t.equal(await machine.count(), 1)
})

t.test('a put whose condition fails grants no lease', async t => {
  const machine = await new Machine(t).open()
  const [[status]] = (await machine.run(put('k', { ttlMs: 1_000, ifRevision: 9 }))) as [[number, MsgpackValue]]
  t.equal(status, numberOfCode('CONDITION_FAILED'))
  t.equal(machine.harness.machine.dueAt, Number.POSITIVE_INFINITY)
})

t.test('puts of a transaction with the same ttl share a lease, and a refused transaction grants none', async t => {
  const machine = await new Machine(t).open()
  const index = machine.nextIndex
  const onTrue: TxnOperation[] = [put('a', { ttlMs: 1_000 }), put('b', { ttlMs: 2_000 }), put('c', { ttlMs: 1_000 })]
  const txn = { op: 'txn', compares: [], onTrue, onFalse: [] } as const
  await machine.run(txn, { op: 'grant', ttlMs: 3_000 })
  const [, leases] = await machine.harness.ask({ op: 'leases', afterId: 0, limit: 10 })
  t.same(leases, [
    [leaseIdAt(index, 0), 1_000, 2_000, 2],
    [leaseIdAt(index, 1), 3_000, 4_000, 0],
    [leaseIdAt(index, 2), 2_000, 3_000, 1]
  ])
  const refused = { ...txn, onTrue: [put('d', { ttlMs: 1_000 }), put('e', { leaseId: 3 })] }
  t.same(await machine.run(refused), [[lost, null]])
  const [, after] = await machine.harness.ask({ op: 'leases', afterId: 0, limit: 10 })
  t.same(after, leases)
  t.equal(await machine.count(), 3)
})

t.test('a lease with many keys is deleted in parts, also across a restart, and cannot be used meanwhile', async t => {
  const machine = await new Machine(t).open()
  const id = leaseIdAt(machine.nextIndex, 0)
  await machine.run({ op: 'grant', ttlMs: 5_000 })
  const keys = Array.from({ length: expiredKeysMax + 50 }, (_, at) => String(at).padStart(6, '0'))
  for (let from = 0; from < keys.length; from += 4_000) {
    await machine.run(...keys.slice(from, from + 4_000).map(key => put(key, { leaseId: id })))
  }
  t.same(await machine.run({ op: 'revoke', leaseId: id }), [[0, [expiredKeysMax]]])
  t.equal(machine.harness.machine.dueAt, 0, 'the rest is due at once')
  t.equal(await machine.count(), 50)
  await machine.restart()
  t.equal(machine.harness.machine.dueAt, 0)
  t.same(await machine.run(put('new', { leaseId: id }), { op: 'renew', leaseIds: [id] }), [
    [lost, null],
    [0, [-1]]
  ])
  t.same(await machine.harness.ask({ op: 'lease', id, afterKey: null, limit: 9 }), [
    machine.harness.machine.revision,
    null
  ])
  const before = machine.harness.machine.revision
  await machine.expire()
  t.equal(machine.harness.machine.revision, before + 1, 'all of them at one revision')
  t.equal(await machine.count(), 0)
  t.equal(machine.harness.machine.dueAt, Number.POSITIVE_INFINITY)
})

t.test('leases with large values end in several records, each with all of its keys', async t => {
  const machine = await new Machine(t).open()
  machine.harness.machine.version(3)
  const value = Buffer.alloc(1_000_000)
  for (let at = 0; at < 5; at++) {
    const [[, grant]] = (await machine.run({ op: 'grant', ttlMs: 1_000 })) as [[number, [number, number]]]
    for (let key = 0; key < 4; key++) await machine.run(put(`large ${at} ${key}`, { value, leaseId: grant[0] }))
  }
  machine.time += 2_000
  const counts = [await machine.count()]
  while (counts.at(-1)! > 0) {
    await machine.expire()
    counts.push(await machine.count())
  }
  t.same(counts, [20, 8, 0])
})

t.test('keys that are only on disk are deleted with their lease', async t => {
  const machine = await new Machine(t).open()
  const value = Buffer.alloc(600_000, 'x')
  for (let at = 0; at < 12; at++) await machine.run(put(`k${at}`, { value, ttlMs: 1_000 + at }))
  await machine.restart()
  machine.time = 5_000
  await machine.expire()
  t.equal(await machine.count(), 0)
})

t.test('a state with missing, surplus or outdated lease rows is refused', async t => {
  const machine = await new Machine(t).open()
  const id = leaseIdAt(machine.nextIndex, 0)
  await machine.run({ op: 'grant', ttlMs: 5_000 }, put('k', { ttlMs: 2_000 }))
  await machine.restart()
  const key = leaseRowKey(id)
  const row = machine.harness.store.get(key)!
  for (const change of [
    () => deleteRow(machine.harness.store, key),
    () => putRow(machine.harness.store, key, writeLease(key, { ttlMs: 5_000, deadline: 6_001, bound: false }))
  ]) {
    await change()
    await machine.harness.close()
    machine.harness = new Harness(machine.directory.path)
    await t.rejects(machine.harness.open(), { code: 'CORRUPT', message: /leases/ })
    await putRow(machine.harness.store, key, row)
  }
  await machine.harness.close()
  await machine.open()
})

t.test('before machine version 2 lease commands are refused as UNAVAILABLE', async t => {
  const machine = await new Machine(t).open()
  machine.harness.machine.version(1)
  for (const command of [
    put('k', { ttlMs: 1_000 }),
    put('k', { leaseId: 3 }),
    { op: 'grant', ttlMs: 1_000 } as const
  ]) {
    t.match(machine.harness.machine.check(pack([packCommand(command)]), 1), { code: 'UNAVAILABLE', retryAfterMs: 50 })
  }
})

t.test('the machine reports when the leases of a renewal were last renewed', async t => {
  const machine = await new Machine(t).open()
  const leaseIds = [leaseIdAt(machine.nextIndex, 0), leaseIdAt(machine.nextIndex, 1), 7]
  await machine.run({ op: 'grant', ttlMs: 5_000 }, { op: 'grant', ttlMs: 9_000 })
  machine.time = 1_500
  await machine.run({ op: 'renew', leaseIds: leaseIds.slice(1) })
  const renewal = pack([packCommand({ op: 'renew', leaseIds })])
  t.strictSame(machine.harness.machine.leasesRenewedBy(renewal, 1), [
    { renewedAt: 1_000, ttlMs: 5_000 },
    { renewedAt: 1_500, ttlMs: 9_000 }
  ])
  t.equal(machine.harness.machine.leasesRenewedBy(renewal.subarray(0, -1), 1), undefined)
})

t.test('a record that only renews leases is urgent, and needs no disk space', async t => {
  const machine = await new Machine(t).open()
  const bytesOf = (...commands: readonly Command[]): Uint8Array => pack(commands.map(packCommand))
  const renewal = { op: 'renew', leaseIds: [1] } as const
  const many = { op: 'renew', leaseIds: Array.from({ length: 256 }, (_, at) => 4_096 * at + 1) } as const
  t.ok(isRenewal(bytesOf(renewal)))
  t.ok(isRenewal(bytesOf(many)))
  t.ok(machine.harness.machine.isUrgent(bytesOf(many), 1))
  for (const count of [2, 15, 16, 300]) {
    const others = Array.from({ length: count - 1 }, () => renewal)
    t.ok(machine.harness.machine.isUrgent(bytesOf(...others, renewal), count), `${count} renewals`)
    t.ok(machine.harness.machine.isUrgent(bytesOf(many, ...others), count), `${count} renewals, one of many leases`)
    t.notOk(machine.harness.machine.isUrgent(bytesOf(...others, put('k')), count), 'a put among renewals')
    t.notOk(machine.harness.machine.isUrgent(bytesOf(put('k'), ...others), count))
  }
  t.notOk(machine.harness.machine.isUrgent(bytesOf(put('k')), 1))
  t.notOk(machine.harness.machine.isUrgent(bytesOf({ op: 'revoke', leaseId: 17 }), 1))
  t.notOk(machine.harness.machine.grows(bytesOf(renewal, { op: 'revoke', leaseId: 1 }), 2))
  t.ok(machine.harness.machine.grows(bytesOf({ op: 'grant', ttlMs: 1_000 }), 1))
  fc.assert(
    fc.property(fc.uint8Array(), fc.nat(20), (noise, count) => {
      const likeRenewals = Uint8Array.of(0x92, 0x91, commandOp.renew, ...noise)
      return [noise, likeRenewals].every(each => typeof machine.harness.machine.isUrgent(each, count) === 'boolean')
    })
  )
})

t.test('lease queries are decoded as they were encoded, and malformed ones refused', async t => {
  const requests = [
    { op: 'lease', id: 5, afterKey: bytes('k'), limit: 3 },
    { op: 'lease', id: 5, afterKey: null, limit: 0 },
    { op: 'leases', afterId: 0, limit: 1_000 }
  ] as const
  t.same(decodeReadRequests(pack(requests.map(packReadRequest))), requests)
  t.match(decodeReadRequests(pack([[4, 0, 5_000]])), [{ limit: 1_000 }], 'a page is bounded')
  for (const noise of [[3], [3, 0, null, 1], [3, 1, 5, 1], [4], [4, -1, 1], [99]] as const) {
    t.throws(() => decodeReadRequests(pack([noise])), { code: 'BAD_REQUEST' })
  }
})
