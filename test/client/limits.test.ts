// Calls above the limits of a node are refused before they are sent, since a node refuses a whole frame.
/* oxlint-disable unicorn/no-thenable -- the branches of a transaction are named so */
import { t } from 'tap'
import { readU32 } from '../../lib/base/bytes.ts'
import { type Client, cmp, op, type Range } from '../../lib/client/client.ts'
import { checkTxnLimits } from '../../lib/client/txn/encode-txn.ts'
import type { Op } from '../../lib/client/txn/operations.ts'
import { boundAfter } from '../../lib/client/values/encoding.ts'
import { clientFrameKind, writeErrorReply } from '../../lib/protocol/client.ts'
import {
  packCommand,
  type TxnCommand,
  type TxnOperation,
  txnDepthMax,
  txnRangesMax,
  txnStepsMax
} from '../../lib/protocol/kv/commands.ts'
import { keyBytesMax } from '../../lib/protocol/kv/fields.ts'
import { pack } from '../../lib/protocol/msgpack.ts'
import { recordOffset } from '../../lib/protocol/record.ts'
import { readCommands } from '../../lib/state/kv/commands/command-table.ts'
import { ClientHarness } from '../helpers/client/client-harness.ts'
import { SimClients } from '../helpers/sim/sim-clients.ts'

const wrongWayRound = { from: 'z', to: 'a' }

function repeated<T>(times: number, step: T): T[] {
  return Array.from({ length: times }, () => step)
}

function nested(depth: number): Op<'txn', string> {
  let inner = op.txn<string>({ then: [op.get('k')] })
  for (let level = 1; level < depth; level++) inner = op.txn<string>({ then: [inner] })
  return inner
}

const calls: Readonly<Record<string, readonly [string, (db: Client) => Promise<unknown>]>> = {
  'a range to delete, the wrong way round': ['BAD_REQUEST', db => db.deleteRange(wrongWayRound)],
  'the same, page after page': ['BAD_REQUEST', db => db.deleteRange(wrongWayRound, { atomic: false })],
  'the same as a step': ['BAD_REQUEST', db => db.txn().then(op.deleteRange(wrongWayRound)).commit()],
  'a range to read as a step': ['BAD_REQUEST', db => db.txn().else(op.getRange(wrongWayRound)).commit()],
  'a range to count as a step': ['BAD_REQUEST', db => db.txn().then(op.count(wrongWayRound)).commit()],
  'a range to compare': ['BAD_REQUEST', db => db.txn().if(cmp(wrongWayRound).absent()).commit()],
  'a ttl below a second': ['BAD_REQUEST', db => db.put('k', 'v', { ttl: 10 })],
  'such a ttl as a step': [
    'BAD_REQUEST',
    db =>
      db
        .txn()
        .then(op.put('k', 'v', { ttl: 10 }))
        .commit()
  ],
  'transactions too deep in each other': ['BAD_REQUEST', db => db.txn().then(nested(txnDepthMax)).commit()],
  'transactions nested without end': ['BAD_REQUEST', db => db.txn().then(nested(20_000)).commit()],
  'too many steps': [
    'TOO_LARGE',
    db =>
      db
        .txn()
        .then(...repeated(txnStepsMax + 1, op.get('k')))
        .commit()
  ],
  'too many ranges': [
    'TOO_LARGE',
    db =>
      db
        .txn()
        .then(...repeated(txnRangesMax + 1, op.count()))
        .commit()
  ]
}

for (const [name, [code, call]] of Object.entries(calls)) {
  void t.test(name, async t => {
    const rig = new ClientHarness()
    const db = await rig.readyClient()
    const before = db.put('before', '1')
    const wrong = rig.rejection(call(db))
    const after = db.put('after', '1')
    t.match(await wrong, { code, fate: 'not-applied', operationId: undefined })
    t.ok(
      (await rig.settled(before)).revision < (await rig.settled(after)).revision,
      'what was called beside it is applied'
    )
  })
}

void t.test('a refused command does not affect others of the same tick', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  const number = (frame: Uint8Array): number => readU32(frame, recordOffset.term)
  for (const node of rig.cluster.nodes) {
    node.intercept = (frame, { link }) => {
      if (frame[4] !== clientFrameKind.command || !Buffer.from(frame).includes('poison')) return false
      const refused = { code: 'BAD_REQUEST', fate: 'not-applied', text: 'unheard of', retryAfterMs: null } as const
      link.send(writeErrorReply({ number: number(frame), ...refused }))
      return true
    }
  }
  const keys = ['a', 'b', 'poison', 'c', 'd']
  const outcomes = await rig.settled(Promise.allSettled(keys.map(key => db.put(key, '1'))))
  t.same(
    outcomes.map(({ status }) => status),
    ['fulfilled', 'fulfilled', 'rejected', 'fulfilled', 'fulfilled']
  )
  t.match(outcomes[2], { reason: { code: 'BAD_REQUEST', fate: 'not-applied', message: 'unheard of' } })
  t.same([...rig.cluster.store.entries.keys()], ['a', 'b', 'c', 'd'], 'each once, in the order of the calls')
  await rig.settled(db.put('after', '1'))
  await rig.settled(db.close())
})

void t.test('more keys than fit into a request are refused at once', async t => {
  const rig = new ClientHarness()
  const db = await rig.readyClient()
  const links = (): number => rig.cluster.nodes.reduce((sum, node) => sum + node.linksAccepted, 0)
  const before = links()
  const keys = Array.from({ length: 300 }, (_, at) => `${at}`.padEnd(8000, '.'))
  const wrong = rig.rejection(db.getMany(keys))
  const beside = db.get('k')
  t.match(await wrong, { code: 'TOO_LARGE', fate: 'not-applied', message: /fewer of them/ })
  t.equal(await rig.settled(beside), null)
  t.same(
    await rig.settled(db.getMany(keys.slice(0, 250))),
    keys
      .slice(0, 250)
      .fill('')
      .map(() => null)
  )
  t.equal(links(), before, 'no connection has ended')
  await rig.settled(db.close())
})

void t.test('ranges can continue after a key of the maximum length', async t => {
  const longest = 'k/0999'.padEnd(keyBytesMax, 'x')
  t.same(boundAfter(new TextEncoder().encode(longest)), new TextEncoder().encode(`${longest.slice(0, -1)}y`))
  t.same(boundAfter(new Uint8Array(3).fill(255)), new Uint8Array([255, 255, 255, 0]))
  t.equal(boundAfter(new Uint8Array(keyBytesMax).fill(255)), null)
  const sim = await new SimClients(21).awaitBootstrap()
  const { db } = sim.client()
  const keys = [...Array.from({ length: 999 }, (_, at) => `k/${String(at).padStart(4, '0')}`), longest, 'k/1', 'k/2']
  await sim.end(Promise.all(keys.map(key => db.put(key, ''))))
  const read = await sim.end(
    db.transact(async tx => {
      const entries = await tx.range({ from: 'k/0999', limit: 1 })
      tx.put('read', '')
      return entries.map(({ key }) => key)
    })
  )
  t.same(read, [longest])
  t.match(await sim.end(db.deleteRange({ prefix: 'k/' }, { atomic: false })), { deleted: 1002 })
  t.equal(await sim.end(db.count({ prefix: 'k/' })), 0)
})

void t.test('more ranges can be open than a node serves at a time for one client', async t => {
  const sim = await new SimClients(22).awaitBootstrap()
  const { db } = sim.client()
  const value = 'x'.repeat(10_000)
  const keys = Array.from({ length: 100 }, (_, at) => `k/${String(at).padStart(2, '0')}`)
  await sim.end(Promise.all(keys.map(key => db.put(key, value))))
  const ranges = Array.from({ length: 150 }, () => db.range({ prefix: 'k/' }))
  // Of the first ranges, a node has sent a part only.
  const first = await sim.end(Promise.all(ranges.map(range => range.next())))
  t.ok(first.every(({ value }) => value?.key === 'k/00'))
  await sim.end(db.put('k/new', value))
  const rest = async (range: Range<string>): Promise<string[]> => {
    const read: string[] = []
    for await (const { key } of range) read.push(key)
    return read
  }
  const all = await sim.end(Promise.all(ranges.map(rest)))
  for (const read of all) if (read.join() !== keys.slice(1).join()) t.same(read, keys.slice(1))
  t.equal(all.length, 150)
})

void t.test('requests at the limits are sent, and every node accepts them', t => {
  const key = new Uint8Array([1])
  const get: TxnOperation = { op: 'get', key }
  const range = { op: 'range', from: key, to: key, limit: 0, reverse: false, keysOnly: true, countOnly: true } as const
  const txn = (onTrue: readonly TxnOperation[]): TxnCommand => ({ op: 'txn', compares: [], onTrue, onFalse: [] })
  let deepest = txn([get])
  for (let depth = 1; depth < txnDepthMax; depth++) deepest = txn([deepest])
  const many = txn([...repeated(txnRangesMax, range), ...repeated(txnStepsMax - txnRangesMax, get)])
  for (const command of [deepest, many]) {
    checkTxnLimits(command)
    t.same(readCommands(pack([packCommand(command)]), 1).length, 1)
  }
  for (const command of [txn([...many.onTrue, get]), txn(repeated(txnRangesMax + 1, range))]) {
    const refused = { code: /BAD_REQUEST|TOO_LARGE/ }
    t.throws(() => checkTxnLimits(command), refused)
    t.throws(() => readCommands(pack([packCommand(command)]), 1), refused)
  }
  t.end()
})
