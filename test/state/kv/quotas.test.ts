// Quotas in the key-value machine: their use is exact, and all replicas refuse the same writes.
import assert from 'node:assert/strict'
import { join } from 'node:path'
import fc from 'fast-check'
import { t } from 'tap'
import { numberOfCode } from '../../../lib/base/errors/errors.ts'
import { type Command, packCommand } from '../../../lib/protocol/kv/commands.ts'
import { pack, unpack } from '../../../lib/protocol/msgpack.ts'
import { QuotaTable } from '../../../lib/state/kv/quotas/quota-table.ts'
import type { Outcomes } from '../../../lib/state/state-machine.ts'
import type { SnapshotSource } from '../../../lib/storage/snapshot.ts'
import { bytes, Harness, increment, promised, put, Records, temporaryDirectory } from './harness.ts'

const exceeded = numberOfCode('QUOTA_EXCEEDED')
const directory = temporaryDirectory()
t.teardown(directory.remove)
let stateCount = 0

const quota = (prefix: string, bytesMax: number | null, keysMax: number | null): Command => {
  return { op: 'quota', prefix: bytes(prefix), bytesMax, keysMax }
}
const remove = (key: string): Command => ({ op: 'delete', key: bytes(key), ifRevision: null, previous: false })
const txn = (...onTrue: readonly Command[]): Command => ({ op: 'txn', compares: [], onTrue, onFalse: [] }) as Command

class QuotaHarness extends Harness {
  readonly records = new Records()

  static create(): Promise<QuotaHarness> {
    return new QuotaHarness(join(directory.path, `state-${++stateCount}`)).open()
  }

  async run(...commands: readonly Command[]): Promise<number[]> {
    const [outcomes] = await this.apply(this.records.commands(commands))
    return statusesOf(outcomes!, commands.length)
  }
}

function statusesOf({ each }: Outcomes, count: number): number[] {
  return Array.from({ length: count }, (_, at) => each?.[at]?.status ?? 0)
}

t.test('what would grow beyond a limit is refused, and all else is not', async t => {
  const harness = await QuotaHarness.create()
  await harness.run(put('a/1', 'x'.repeat(10)), put('b/1', 'x'))
  t.same(await harness.run(quota('a/', 40, 3)), [0])
  const [outcomes] = await harness.apply(harness.records.commands([put('a/2', 'x'.repeat(25))]))
  const { status, answer } = outcomes!.each![0]!
  t.equal(status, exceeded)
  t.match(unpack(answer!), [[bytes('a/'), 1, 41, 40]], 'with the use and the limit')
  t.same(await harness.run(put('a/2', 'x'.repeat(24)), put('a/1', 'x'.repeat(11)), put('a/1', 'y'.repeat(10))), [
    0,
    exceeded,
    0
  ])
  t.same(await harness.run(put('b/2', 'x'.repeat(100)), put('a', 'x'.repeat(100))), [0, 0], 'of other keys')
  t.same(await harness.run(txn(remove('a/2'), put('a/3', 'x'.repeat(20)))), [0], 'a transaction counts as a whole')
  t.same(await harness.run(txn(put('a/4', ''), put('a/5', ''))), [exceeded], 'and has no effect if it is refused')
  t.equal(await harness.get('a/4'), null)
  t.same(await harness.run(increment('a/n', 1), put('a/6', '')), [0, exceeded], 'by the number of keys')
  t.same(await harness.run(quota('a/', 5, null)), [0], 'a lower limit')
  t.same(await harness.run(put('a/1', ''), remove('a/3'), put('a/1', 'x')), [0, 0, exceeded], 'keeps what is there')
  t.same(await harness.run(quota('a/', null, null), put('a/1', 'x'.repeat(100))), [0, 0])
  t.same(await harness.run(quota('a/', null, null)), [numberOfCode('CONDITION_FAILED')])
  await harness.close()
})

t.test('the keys of locks and elections count by their name, for which their user has the right', async t => {
  const harness = await QuotaHarness.create()
  await harness.run(put('\0lock\0a/job\0n1', 'x'.repeat(10)), put('\0lock\0b\0n1', 'x'), put('a/1', 'x'))
  t.same(await harness.run(quota('a/', 50, null), quota('', null, 6)), [0, 0])
  t.match(harness.machine.quotas, [
    { keys: 2, bytes: 28, isCounting: false },
    { keys: 3, isCounting: false }
  ])
  t.same(await harness.run(put('\0lock\0a/job\0n2', 'x'.repeat(10))), [exceeded])
  t.same(await harness.run(put('\0election\0a/x\0n1', 'x'.repeat(10))), [exceeded])
  t.same(await harness.run(put('\0lock\0b\0n2', 'x'.repeat(100))), [0], 'of another name')
  t.same(await harness.run(remove('\0lock\0a/job\0n1'), put('\0election\0a/x\0n1', 'x'.repeat(10))), [0, 0])
  t.match(harness.machine.quotas, [{ keys: 2 }, { keys: 4 }])
  await harness.close()
})

t.test('a state that lacks the keys of locks stays readable when they are deleted', t => {
  const earlier = new QuotaTable()
  earlier.load([[[[bytes('a/'), 50, null, 0, 0, 0], null]]])
  earlier.record({ key: '\0lock\0a/job\0n1', before: 10, after: null })
  const later = new QuotaTable()
  later.load(earlier.pack())
  t.match(later.states, [{ bytes: 0, keys: 0, isCounting: false }])
  t.end()
})

t.test('while an older node is a member, a quota cannot be set', async t => {
  const harness = await QuotaHarness.create()
  harness.machine.version(2)
  const refusal = harness.machine.check(pack([packCommand(quota('a/', 1, null))]), 1)
  t.match(refusal, { code: 'UNAVAILABLE', message: /needs machine version 3/ })
  await harness.close()
})

t.test('many existing keys are counted in steps, while the quota refuses nothing', async t => {
  const harness = await QuotaHarness.create()
  const keyOf = (at: number, key: number | string): string => {
    return at % 2 === 0 ? `k/${at}/${key}` : `\0lock\0k/${at}/${key}\0n`
  }
  for (let at = 0; at < 25; at++)
    await harness.run(...Array.from({ length: 100 }, (_, key) => put(keyOf(at, key), 'x')))
  await harness.run(quota('k/', null, 10))
  t.match(harness.machine.quotas, [{ keys: 1000, isCounting: true }])
  t.equal(harness.machine.dueAt, 0, 'the leader writes expiry records at once')
  t.same(await harness.run(put(keyOf(1, 'new'), 'x'), put(keyOf(8, 'new'), 'x')), [0, 0])
  t.same(await harness.run(remove(keyOf(1, 1)), remove(keyOf(8, 1))), [0, 0])
  await harness.flush(harness.records.last)
  const copy = await copyOf(harness)
  while (harness.machine.quotas[0]!.isCounting) {
    const expiry = harness.records.cut([[]], { expiry: true })
    t.same(await copy.apply(...expiry), await harness.apply(...expiry))
    t.same(copy.machine.quotas, harness.machine.quotas, 'a copy continues the count')
  }
  await copy.close()
  t.match(harness.machine.quotas, [{ keys: 2500, isCounting: false }])
  t.equal(harness.machine.dueAt, Number.POSITIVE_INFINITY)
  t.same(await harness.run(put(keyOf(1, 1), 'x')), [exceeded])
  await harness.close()
})

const keys = fc.constantFrom('a', 'a/', 'a/b', 'a/b/c', 'a/c', 'b/a', '\0lock\0a/b\0n1', '\0lock\0b\0n1')
const texts = fc.string({ maxLength: 12, unit: 'binary-ascii' })
const changes = fc.oneof(
  { weight: 6, arbitrary: fc.tuple(keys, texts).map(([key, value]) => put(key, value)) },
  { weight: 2, arbitrary: keys.map(remove) },
  {
    weight: 1,
    arbitrary: fc
      .tuple(keys, texts)
      .map(([key, value]): Command => ({ op: 'append', key: bytes(key), value: bytes(value) }))
  },
  { weight: 1, arbitrary: fc.constant<Command>({ op: 'deleteRange', from: bytes('a/'), to: bytes('a0') }) }
)
const limits = fc.option(fc.nat(25))
const steps = fc.oneof(
  { weight: 8, arbitrary: changes },
  {
    weight: 2,
    arbitrary: fc
      .uniqueArray(fc.tuple(keys, texts), { selector: ([key]) => key, maxLength: 4 })
      .map(each => txn(...each.map(([key, value]) => put(key, value))))
  },
  {
    weight: 2,
    arbitrary: fc
      .tuple(fc.constantFrom('', 'a/', 'a/b', '\0lock\0'), limits, fc.option(fc.nat(3)))
      .map(each => quota(...each))
  },
  { weight: 1, arbitrary: fc.constant('copy' as const) }
)

t.test('the use is that of the entries, and a copy of the state refuses the same', async t => {
  let refused = 0
  await fc.assert(
    fc.asyncProperty(fc.array(steps, { minLength: 15, maxLength: 40 }), async all => {
      const harness = await QuotaHarness.create()
      let copy: Harness | null = null
      for (const step of all) {
        if (step === 'copy') {
          await harness.flush(harness.records.last)
          await copy?.close()
          copy = await copyOf(harness)
          continue
        }
        const batch = harness.records.commands([step])
        const before = new Map(harness.machine.quotas.map(({ prefix, bytes: size }) => [prefix.toString(), size]))
        const outcomes = await harness.apply(batch)
        if (copy !== null) assert.deepStrictEqual(await copy.apply(batch), outcomes)
        refused += Number(statusesOf(outcomes[0]!, 1)[0] === exceeded)
        const entries = await harness.all({})
        for (const { prefix, bytes: size, keys: count, bytesMax } of harness.machine.quotas) {
          const own = entries.filter(({ key }) => {
            return [key, key.split('\0')[2] ?? key].some(text => text.startsWith(prefix.toString()))
          })
          const ownSize = own.reduce((sum, { key, value }) => sum + key.length + value!.length, 0)
          assert.deepStrictEqual([count, size], [own.length, ownSize])
          const grows = size > (before.get(prefix.toString()) ?? size)
          assert.ok(!grows || bytesMax === null || size <= bytesMax, 'a write that exceeds the quota is refused')
        }
      }
      await copy?.close()
      await harness.close()
    }),
    { numRuns: 40 }
  )
  t.ok(refused > 20, `${refused} writes were refused`)
})

/** A machine that has received a snapshot. */
async function copyOf(harness: Harness): Promise<Harness> {
  const copy = new Harness(join(directory.path, `state-${++stateCount}`))
  const source = (await promised<SnapshotSource | null>(done => harness.machine.snapshot(done)))!
  const sink = copy.machine.restore()
  for (let offset = 0; offset < source.size; offset += 65_536) {
    const piece = await promised<Uint8Array>(done => source.read(offset, 65_536, done))
    await promised<void>(done => sink.write(piece, done))
  }
  source.close()
  await promised(done => sink.end(done))
  return copy.open()
}

t.test('keys that only move jobs may overdraw a quota up to a bound, from machine version 4 on', async t => {
  const key = (rest: string): string => `a/\0jobqueue\0q\0${rest}`
  const tickets = (from: number, length: number): Command[] =>
    Array.from({ length }, (_, at) => put(key(`due.${from + at}`), ''))
  const harness = await QuotaHarness.create()
  await harness.run(...Array.from({ length: 10 }, (_, at) => put(key(`job/${at}`), 'x'.repeat(100))))
  harness.machine.version(3)
  t.same(await harness.run(quota('a/', null, 10), ...tickets(0, 1)), [0, exceeded])
  harness.machine.version(4)
  t.same(await harness.run(quota('a/', null, 2)), [0], 'a quota far below its use')
  const additions = [
    put(key('job/new'), ''),
    put(key('result/0'), ''),
    put('a/own', ''),
    txn(...tickets(0, 1), put('a/own', ''))
  ]
  t.same(await harness.run(...additions), [exceeded, exceeded, exceeded, exceeded])
  t.same(await harness.run(txn(remove(key('job/9')), put('a/own', ''), ...tickets(0, 1))), [0], 'a completion')
  await harness.flush(harness.records.last)
  const copy = await copyOf(harness)
  const rest = harness.records.commands([txn(...tickets(1, 119)), ...tickets(200, 1)])
  for (const each of [harness, copy])
    t.same(statusesOf((await each.apply(rest))[0]!, 2), [0, exceeded], '3 * 10 + 100 keys')
  await copy.close()
  await harness.run(quota('a/', 100, null))
  t.same(
    await harness.run(put(key('job/0'), 'x'.repeat(200)), put(key('job/1'), 'x'.repeat(201))),
    [0, exceeded],
    'a long error'
  )
  await harness.close()
})
