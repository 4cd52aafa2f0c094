// Commands that change several keys: atomic, at one revision, limited in size; and faults known from other stores.
import { t } from 'tap'
import { type ErrorCode, numberOfCode } from '../../../lib/base/errors/errors.ts'
import type {
  Command,
  PackedComparison,
  RangeOperation,
  TxnCommand,
  TxnOperation
} from '../../../lib/protocol/kv/commands.ts'
import { kvVersionMax, packCommand, touchedBytesMax, touchedKeysMax } from '../../../lib/protocol/kv/commands.ts'
import { type MsgpackValue, pack, unpack } from '../../../lib/protocol/msgpack.ts'
import { effectsKey, verifyRow } from '../../../lib/storage/rows/row-format.ts'
import { bytes, del, Harness, increment, promised, put, Records, temporaryDirectory, text } from './harness.ts'
import { type Said, said } from './model.ts'

function txn(
  onTrue: readonly TxnOperation[],
  compares: readonly PackedComparison[] = [],
  onFalse: readonly TxnOperation[] = []
) {
  return { op: 'txn', compares, onTrue, onFalse } satisfies TxnCommand
}

function get(key: string): TxnOperation {
  return { op: 'get', key: bytes(key) }
}

function read(from: string, to: string | null, rest: Partial<RangeOperation> = {}): RangeOperation {
  const plain = { limit: 0, reverse: false, keysOnly: false, countOnly: false }
  return { op: 'range', from: bytes(from), to: to === null ? null : bytes(to), ...plain, ...rest }
}

function clear(from: string, to: string | null): Command & TxnOperation {
  return { op: 'deleteRange', from: bytes(from), to: to === null ? null : bytes(to) }
}

function append(key: string, value: string): Command & TxnOperation {
  return { op: 'append', key: bytes(key), value: bytes(value) }
}

function isVersion(key: string, operand: number): PackedComparison {
  return { target: 'version', relation: 'eq', from: bytes(key), to: undefined, operand }
}

/** A machine that is closed and opened over its directory, and the log that it applies. */
class Store {
  readonly #directory = temporaryDirectory()
  readonly log = new Records()
  harness = new Harness(this.#directory.path)

  static async open(t: { teardown: (end: () => unknown) => void }): Promise<Store> {
    const store = new Store()
    await store.harness.open()
    t.teardown(async () => {
      await store.harness.close()
      store.#directory.remove()
    })
    return store
  }

  /** What was said to each command of one record. */
  async run(...commands: readonly Command[]): Promise<(Said | null)[]> {
    const batch = this.log.commands(commands)
    const [outcomes] = await this.harness.apply(batch)
    return said(batch, outcomes!)
  }

  /** From now on only the disk has it. */
  async restart(): Promise<void> {
    await this.harness.flush(this.log.last)
    await this.harness.close()
    this.harness = await new Harness(this.#directory.path).open()
  }

  async keys(): Promise<string[]> {
    return (await this.harness.all({})).map(({ key }) => key)
  }
}

function refused(code: ErrorCode, revision: number): Said {
  return [numberOfCode(code), revision, null]
}

t.test('all changes of a transaction have one revision, and one without changes creates none', async t => {
  const store = await Store.open(t)
  const [first, second, third] = await store.run(
    txn([put('a', '1'), put('b', '2'), increment('n', 5)]),
    txn([del('nothing'), get('a'), { op: 'max', key: bytes('n'), by: 3 }]),
    put('c', '3')
  )
  t.same(first, [0, 2, [1, [null, null, 5]]])
  const a = { key: 'a', value: '1', create: 2, mod: 2, version: 1 }
  t.same(second, [0, 2, [1, [[0, null], a, 5]]])
  t.same(third, [0, 3, null])
  for (const key of ['a', 'b', 'n']) t.match(await store.harness.get(key), { create: 2, mod: 2, version: 1 })
})

t.test('etcd #18667: a failed operation undoes all earlier ones of its transaction', async t => {
  const store = await Store.open(t)
  await store.run(put('w', 'a word'), put('b', '1'))
  const lists: [string, TxnOperation[], ErrorCode][] = [
    ['a number that is none', [put('a', '1'), increment('w')], 'BAD_REQUEST'],
    ['in a nested one', [put('a', '1'), del('b'), txn([txn([increment('w')])])], 'BAD_REQUEST'],
    ['one key twice', [put('a', '1'), put('a', '2')], 'BAD_REQUEST'],
    ['one key twice, in a nested one', [put('a', '1'), txn([del('a')])], 'BAD_REQUEST'],
    ['even where the first did nothing', [del('a'), put('a', '2')], 'BAD_REQUEST'],
    ['a key of a range deleted before', [clear('a', 'c'), put('b', '2')], 'BAD_REQUEST'],
    ['a key of a range deleted after', [put('b', '2'), clear('a', null)], 'BAD_REQUEST'],
    ['a value beyond its limit', [put('a', '1'), append('w', 'x'.repeat(1_048_571))], 'TOO_LARGE']
  ]
  for (const [name, list, code] of lists) {
    for (const where of ['in memory', 'on disk']) {
      t.same(await store.run(txn(list)), [refused(code, 3)], `${name}, ${where}`)
      await store.restart()
    }
  }
  t.same(await store.keys(), ['b', 'w'])
  t.equal(store.harness.machine.revision, 3)
})

t.test('a refused transaction says which key is at fault', async t => {
  const store = await Store.open(t)
  await store.run(put('w', 'a word'))
  const noNumber = "the value of 'w' is not an integer, or the result would exceed 9007199254740991"
  for (const [list, reason] of [
    [[put('a', '1'), txn([increment('w')])], noNumber],
    [[put('a', '1'), put('b\n', '1'), del('b\n')], "it changes 'b?' more than once"],
    [[put('b', '2'), clear('a', null)], "it changes 'b' more than once"],
    [[txn([append('w', 'x'.repeat(1_048_571))])], "the value of 'w' would exceed 1048576 bytes"]
  ] as const) {
    const [outcomes] = await store.harness.apply(store.log.commands([txn(list)]))
    t.match(outcomes!.each, [{ reason: `not applied: ${reason}` }])
  }
})

t.test('etcd #18667: reads in a transaction do not depend on the compaction of the replica', async t => {
  const [one, other] = [await Store.open(t), await Store.open(t)]
  for (const store of [one, other]) await store.run(put('a', '1'), put('a', '2'), put('b', '1'), del('b'))
  await other.harness.flush(other.log.last)
  other.harness.machine.compacted(other.log.last.index)
  await other.restart()
  const commands = [
    txn([get('a'), get('b'), read('', null), put('b', '3')], [isVersion('a', 2), isVersion('b', 0)]),
    clear('b', null)
  ]
  const outcomes = await Promise.all([one, other].map(({ harness, log }) => harness.apply(log.commands(commands))))
  t.same(outcomes[0], outcomes[1], 'the digest too')
})

t.test('etcd #17247: the effects of a transaction list each changed key once', async t => {
  const store = await Store.open(t)
  await store.run(put('x/1', '1'), put('x/2', '2'), put('n', '1'))
  const batch = store.log.commands([
    put('p', '0'),
    txn([put('a', 'one'), get('a'), increment('n'), clear('x/', 'x0'), txn([put('z', 'two'), read('', null)])]),
    txn([get('a')]),
    append('a', '!')
  ])
  await store.harness.apply(batch)
  await store.restart()
  const rowKey = effectsKey(batch.index)
  const row = unpack(verifyRow(rowKey, store.harness.store.get(rowKey)!)) as [number, MsgpackValue[]]
  const [revisionBefore, [plain, changes, none, appended]] = row
  t.same([revisionBefore, plain, none], [4, 1, 0])
  t.equal(text(appended as Uint8Array), 'one!')
  const spelled = (changes as MsgpackValue[][]).map(([key, ...what]) => {
    const [first, length] = what as [number | Uint8Array | null, number]
    if (first === null) return [text(key as Uint8Array), 'deleted']
    if (first instanceof Uint8Array) return [text(key as Uint8Array), text(first), 'computed']
    const at = batch.at + first
    return [text(key as Uint8Array), text(batch.block.bytes.subarray(at, at + length))]
  })
  t.same(spelled, [
    ['a', 'one'],
    ['n', '2', 'computed'],
    ['x/1', 'deleted'],
    ['x/2', 'deleted'],
    ['z', 'two']
  ])
})

t.test('comparisons', async t => {
  const store = await Store.open(t)
  await store.run(put('a', ''), put('b', 'm'), put('b', 'n'), put('c', '1'))
  const one = (
    target: PackedComparison['target'],
    relation: PackedComparison['relation'],
    key: string,
    operand: number | string
  ) => ({
    target,
    relation,
    from: bytes(key),
    to: undefined,
    operand: typeof operand === 'string' ? bytes(operand) : operand
  })
  const all = (
    target: PackedComparison['target'],
    relation: PackedComparison['relation'],
    from: string,
    operand: number | string
  ) => ({
    ...one(target, relation, from, operand),
    to: null
  })
  const table: [string, PackedComparison, boolean][] = [
    ['an empty value is a value', one('value', 'eq', 'a', ''), true],
    ['and nothing is none', one('value', 'eq', 'x', ''), false],
    ['nothing differs from any value', one('value', 'ne', 'x', ''), true],
    ['and is not less', one('value', 'lt', 'x', 'z'), false],
    ['bytes are compared as a whole', one('value', 'lt', 'b', 'n\0'), true],
    ['a version', one('version', 'eq', 'b', 2), true],
    ['of nothing', one('version', 'eq', 'x', 0), true],
    ['a revision of creation', one('createRevision', 'lt', 'b', 4), true],
    ['a revision', one('modRevision', 'gt', 'b', 4), false],
    ['a lease that is none', one('leaseId', 'eq', 'a', 0), true],
    ['each key of a range', all('modRevision', 'lt', 'b', 6), true],
    ['one key does not hold', all('modRevision', 'lt', 'b', 5), false],
    ['values of a range', all('value', 'ne', 'a', 'n'), false],
    ['a range without keys', all('version', 'eq', 'd', 7), true]
  ]
  for (const where of ['in memory', 'on disk']) {
    for (const [name, compare, holds] of table) {
      const [answer] = await store.run(txn([], [compare], []))
      t.same(answer, [0, 5, [holds ? 1 : 0, []]], `${name}, ${where}`)
    }
    await store.restart()
  }
  const nested = txn([put('c', '2'), txn([get('c')], [isVersion('c', 1)], [])], [isVersion('c', 1)])
  t.match(await store.run(nested), [[0, 6, [1, [null, [1, [{ value: '2' }]]]]]], 'from the state before all of it')
})

t.test('ranges see the earlier operations of their transaction', async t => {
  const store = await Store.open(t)
  await store.run(put('a', '1'), put('b', '2'), put('d', '4'))
  await store.restart()
  const keys = (list: readonly unknown[]) => list.map(each => (each as { key?: string }).key ?? each)
  const [answer] = await store.run(
    txn([
      put('c', '3'),
      del('a'),
      put('e', '5'),
      read('', null),
      read('', null, { reverse: true, limit: 2, keysOnly: true }),
      read('b', 'd', { limit: 2 }),
      read('a', 'c', { countOnly: true }),
      read('x', null)
    ])
  )
  const responses = (answer![2] as [number, unknown[][]])[1]
  t.same(keys(responses[3]!), [0, 'b', 'c', 'd', 'e'])
  t.same(keys(responses[4]!), [1, 'e', 'd'], 'there are more')
  t.same(keys(responses[5]!), [0, 'b', 'c'])
  t.same(responses.slice(6), [1, [0]])
})

t.test('binary, long and special keys', async t => {
  const store = await Store.open(t)
  const long = '\xff'.repeat(8192)
  const keys = ['\0', '__proto__', 'constructor', 'toString', '\xff', long]
  const puts = keys.map(key => put(key, key.slice(0, 3)))
  t.match(await store.run(txn(puts)), [[0, 2, [1, keys.map(() => null)]]])
  await store.restart()
  t.same(await store.keys(), keys)
  t.match(await store.run(txn(keys.map(get))), [[0, 2, [1, keys.map(key => ({ key, version: 1 }))]]])
  t.same(await store.run(clear('__proto__', '__proto__\0')), [[0, 3, [1]]])
  t.same(await store.run(clear('', null)), [[0, 4, [5]]], 'to the end, the longest key included')
  t.same(await store.keys(), [])
  t.same(await store.run(clear('', null)), [[0, 4, [0]]])
  const [outOfOrder] = store.log.cut([[packCommand(clear('b', 'a'))]])
  t.match(store.harness.machine.check(outOfOrder!.commands, 1), { code: 'BAD_REQUEST' }, 'a range the wrong way round')
})

t.test('the depth of nested transactions is limited', async t => {
  const store = await Store.open(t)
  let deep = txn([put('a', '1')])
  for (let depth = 1; depth < 8; depth++) deep = txn([deep])
  t.match(await store.run(deep), [[0, 2]])
  const deeper = pack([packCommand(txn([deep]))])
  t.match(store.harness.machine.check(deeper, 1), { code: 'BAD_REQUEST' })
})

t.test('a command may change or read at most 10,000 keys', async t => {
  const store = await Store.open(t)
  const records = Array.from({ length: 3 }, (_, part) =>
    Array.from({ length: part < 2 ? 4000 : 2001 }, (_, at) => put(`k/${part}/${String(at).padStart(4, '0')}`, ''))
  )
  for (const commands of records) await store.run(...commands)
  const total = touchedKeysMax + 1
  t.equal(store.harness.machine.revision, 1 + total)
  for (const where of ['in memory', 'on disk']) {
    const before = store.harness.machine.revision
    t.same(await store.run(clear('', null)), [refused('TOO_LARGE', before)], where)
    t.same(await store.run(txn([put('x', '1'), read('k/', null, { countOnly: true })])), [refused('TOO_LARGE', before)])
    const limited = read('k/', null, { limit: touchedKeysMax, keysOnly: true })
    const [answer] = await store.run(txn([{ ...limited, countOnly: true }]))
    t.same(answer, [0, before, [1, [touchedKeysMax]]], 'a limit is reached before that')
    const compare: PackedComparison = { target: 'version', relation: 'eq', from: bytes('k/'), to: null, operand: 1 }
    t.same(await store.run(txn([], [compare])), [refused('TOO_LARGE', before)])
    await store.restart()
  }
  t.same(await store.run(clear('k/', 'k/2/2000')), [[0, 2 + total, [touchedKeysMax]]])
  t.same(await store.keys(), ['k/2/2000'])
})

t.test('a command may read or change at most 4 MiB, in memory and on disk', async t => {
  const store = await Store.open(t)
  const value = 'v'.repeat(1_000_000)
  for (const key of ['a', 'b', 'c', 'd', 'e']) await store.run(put(key, value))
  const before = store.harness.machine.revision
  const isValue = (key: string): PackedComparison => ({ ...isVersion(key, 0), target: 'value', operand: bytes(value) })
  for (const where of ['in memory', 'on disk']) {
    const lists: [string, TxnCommand, boolean][] = [
      ['four values', txn(['a', 'b', 'c', 'd'].map(get)), true],
      ['five', txn(['a', 'b', 'c', 'd', 'e'].map(get)), false],
      ['four of a range', txn([read('a', 'e')]), true],
      ['five of one', txn([read('a', null)]), false],
      ['the keys of all', txn([read('a', null, { keysOnly: true })]), true],
      ['five previous ones', txn(['a', 'b', 'c', 'd', 'e'].map(key => del(key, { previous: true }))), false],
      ['values that are compared and read', txn(['a', 'b'].map(get), ['c', 'd', 'e'].map(isValue)), false]
    ]
    for (const [name, command, fits] of lists) {
      const [answer] = await store.run(command)
      t.same(answer!.slice(0, 2), fits ? [0, before] : [numberOfCode('TOO_LARGE'), before], `${name}, ${where}`)
    }
    await store.restart()
  }
  const appends = ['a', 'b', 'c', 'd'].map(key => append(key, '!'))
  t.match(await store.run(txn(appends)), [[0, before + 1, [1, [1_000_001, 1_000_001, 1_000_001, 1_000_001]]]])
  const five = txn([...appends, append('e', '!')])
  t.same(await store.run(five), [refused('TOO_LARGE', before + 1)])
  t.ok(5 * value.length > touchedBytesMax)
  t.same(await store.run(clear('', null)), [[0, before + 2, [5]]], 'values that are deleted do not count')
})

t.test('a fenced write succeeds while the key of its token exists, and fails afterwards', async t => {
  const store = await Store.open(t)
  await store.run(put('lock', 'mine'), put('lock', 'still mine'))
  const fenced = (key: string, token: number): Command => ({
    op: 'put',
    key: bytes(key),
    value: bytes('x'),
    ifRevision: null,
    previous: false,
    fencing: { key: bytes('lock'), token }
  })
  for (const where of ['in memory', 'on disk']) {
    const revision = store.harness.machine.revision
    t.same(await store.run(fenced('a', 3)), [refused('FENCED', revision)], `another token, ${where}`)
    t.same(await store.run(fenced('a', 2)), [[0, revision + 1, null]])
    await store.restart()
  }
  const revision = store.harness.machine.revision
  const inOneRecord = await store.run(fenced('b', 2), del('lock'), fenced('b', 2), put('lock', 'yours'), fenced('b', 2))
  t.same(
    inOneRecord.map(one => one![0]),
    [0, 0, numberOfCode('FENCED'), 0, numberOfCode('FENCED')]
  )
  t.equal(store.harness.machine.revision, revision + 3)
})

t.test('commands of version 2 are refused while version 1 is in force', async t => {
  const store = await Store.open(t)
  const { machine } = store.harness
  const commands = pack([packCommand(txn([put('a', '1')]))])
  t.equal(machine.check(commands, 1), null)
  t.equal(machine.versionMax, kvVersionMax)
  machine.version(1)
  t.match(machine.check(commands, 1), { code: 'UNAVAILABLE', retryAfterMs: 50 })
  t.same(await store.run(txn([put('a', '1')])), [refused('BAD_REQUEST', 1)], 'malformed for version 1')
  machine.version(2)
  t.match(await store.run(txn([put('a', '1')])), [[0, 2]])
})

t.test('deletions need no disk space, and all other changes do', async t => {
  const store = await Store.open(t)
  const grows = (command: Command) => store.harness.machine.grows(pack([packCommand(command)]), 1)
  for (const command of [del('a'), clear('a', null), txn([del('a'), clear('b', null)], [], [get('x'), read('', null)])])
    t.notOk(grows(command))
  for (const command of [put('a', '1'), increment('n'), append('a', ''), txn([], [], [txn([put('a', '1')])])])
    t.ok(grows(command))
})

t.test('a machine that is closed during a command ends it and closes all files', async t => {
  const store = await Store.open(t)
  await store.run(put('a', '1'), put('b', '2'))
  await store.restart()
  const applying = store.harness.apply(store.log.commands([put('c', '3'), txn([put('d', '4'), read('', null)])]))
  await Promise.all([t.rejects(applying, { code: 'STOPPED' }), store.harness.close()])
  t.equal(store.harness.machine.openScans, 0)
  await t.rejects(
    promised(done => store.harness.machine.apply([], done)),
    { code: 'STOPPED' }
  )
})

t.test('the results of all commands of a record have a limit: replicas hold them until it is executed', async t => {
  const store = await Store.open(t)
  for (const key of ['a', 'b', 'c']) await store.run(put(key, key.repeat(1_000_000)))
  const reads = txn([read('a', 'd')])
  const each = await store.run(...Array.from({ length: 20 }, () => reads))
  const statuses = each.map(result => result![0])
  const tooLarge = numberOfCode('TOO_LARGE')
  t.same(statuses, [...Array(16).fill(0), ...Array(4).fill(tooLarge)], 'of 3 MB each, 16 fit into 48 MiB')
  t.match(await store.run(reads), [[0]], 'the next record has a limit of its own')
})

t.test('an apply ends early when its answers take much memory, and the rest is executed by the next one', async t => {
  const store = await Store.open(t)
  for (const key of ['a', 'b', 'c']) await store.run(put(key, key.repeat(1_000_000)))
  const batches = Array.from({ length: 20 }, () => store.log.commands([txn([read('a', 'd')]), put('last', 'x')]))
  const first = await store.harness.apply(...batches)
  t.equal(first.length, 6, '18 MB')
  const second = await store.harness.apply(...batches.slice(first.length))
  t.equal(second[0]!.revision, first[5]!.revision + 1)
})
