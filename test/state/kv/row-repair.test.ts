// Corrupt rows of the state come from another replica, and a command that needs one of them waits, or is refused alone.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import type { Done } from '../../../lib/base/env.ts'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { type Command, packCommand } from '../../../lib/protocol/kv/commands.ts'
import { RowCache } from '../../../lib/state/kv/table/row-cache.ts'
import { RowRepair } from '../../../lib/state/kv/table/row-repair.ts'
import { Version } from '../../../lib/state/kv/table/version.ts'
import type { Replicas } from '../../../lib/state/state-machine.ts'
import { FileTableDirectory } from '../../../lib/storage/files/file-table-directory.ts'
import { StepRunner } from '../../../lib/storage/lsm/step-runner.ts'
import type { FileReader, TableDirectory } from '../../../lib/storage/lsm/table-directory.ts'
import type { PartitionCheck } from '../../../lib/storage/lsm/tree.ts'
import { effectsKey, entryBounds, entryKey, historyKey } from '../../../lib/storage/rows/row-format.ts'
import { RowStore } from '../../../lib/storage/rows/row-store.ts'
import { bytes, clock, env, Harness, increment, promised, put, Records, temporaryDirectory } from './harness.ts'

const keys = Array.from({ length: 300 }, (_, at) => `${'key'.repeat(30)}/${String(at).padStart(3, '0')}`)
const [early, corruptKey, late] = [keys[10]!, keys[150]!, keys[290]!]

interface Replica {
  readonly path: string
  machine: Harness
}

/** Two machines with the same rows on disk, of which each value has been replaced once. */
async function replicas(t: Test): Promise<{ readonly log: Records; readonly pair: readonly [Replica, Replica] }> {
  const log = new Records()
  const directories = [temporaryDirectory(), temporaryDirectory()] as const
  const open = async ({ path }: { readonly path: string }): Promise<Replica> => {
    return { path, machine: await new Harness(path).open() }
  }
  const pair = [await open(directories[0]), await open(directories[1])] as const
  t.teardown(async () => {
    for (const { machine } of pair) await machine.close()
    for (const { remove } of directories) remove()
  })
  for (const value of ['1', '2']) {
    const batch = log.commands(keys.map(key => put(key, value)))
    for (const { machine } of pair) {
      await machine.apply(batch)
      await machine.flush(log.last)
    }
  }
  return { log, pair }
}

/** Flips a bit in each table that contains this part, and opens the machine again. */
async function corruption(replica: Replica, part: Buffer): Promise<void> {
  await replica.machine.close()
  let count = 0
  for (const name of readdirSync(replica.path).filter(each => each.endsWith('.table'))) {
    const path = join(replica.path, name)
    const bytes = readFileSync(path)
    const at = bytes.indexOf(part)
    if (at < 0) continue
    bytes[at]! ^= 1
    writeFileSync(path, bytes)
    count++
  }
  if (count === 0) throw new Error('no table contains it')
  replica.machine = await new Harness(replica.path).open()
}

function bound(directory: TableDirectory): Omit<TableDirectory, 'open'> {
  return {
    names: () => directory.names(),
    create: name => directory.create(name),
    remove: name => directory.remove(name),
    rename: (from, to) => directory.rename(from, to),
    sync: () => directory.sync()
  }
}

function helpedBy({ machine }: Replica): Replicas {
  return { none: false, canReplace: true, ask: (request, done) => machine.machine.answerRepair(request, done) }
}

t.test('a write to a corrupt row waits until another replica has sent it', async t => {
  const { log, pair } = await replicas(t)
  const [one, other] = pair
  await corruption(one, Buffer.from(corruptKey))
  one.machine.machine.connect(helpedBy(other))
  await t.rejects(one.machine.get(corruptKey), { code: 'CORRUPT' })
  const first = log.commands([put(early, '3')])
  const second = log.commands([put(early, '4'), put(corruptKey, '3', { previous: true }), put(late, '3')])
  // The other one is ahead: the rows come from an earlier revision of it.
  await other.machine.apply(first)
  const applied = one.machine.apply(first, second)
  while (one.machine.machine.damage === null) await new Promise(setImmediate)
  await promised<void>(done => one.machine.machine.repair(done))
  t.same((await applied)[1], (await other.machine.apply(second))[0])
  t.equal(one.machine.machine.damage, null)
  t.same(await one.machine.all({}), await other.machine.all({}))
  await one.machine.flush(log.last)
  t.same(await one.machine.all({}), await other.machine.all({}))
})

t.test('an expiry that has waited for a row counts the keys of a quota once', async t => {
  const { log, pair } = await replicas(t)
  const [one, other] = pair
  const rewritten = keys.map(key => ({ ...put(key, '3'), ttlMs: key === corruptKey ? 1000 : 0 }) as Command)
  const counted = Array.from({ length: 3500 }, (_, at) => put(`n/${at}`, 'x'))
  const quota: Command = { op: 'quota', prefix: bytes('n/'), bytesMax: null, keysMax: 9 }
  const batch = log.commands([...rewritten, ...counted, quota])
  for (const { machine } of pair) {
    await machine.apply(batch)
    await machine.flush(log.last)
  }
  await corruption(one, Buffer.from(corruptKey))
  one.machine.machine.connect(helpedBy(other))
  const expiry = log.cut([[]], { expiry: true, time: 5000 })
  const applied = one.machine.apply(...expiry)
  while (one.machine.machine.damage === null) await new Promise(setImmediate)
  await promised<void>(done => one.machine.machine.repair(done))
  t.same(await applied, await other.machine.apply(...expiry))
  t.equal(await one.machine.get(corruptKey), null)
  t.match(other.machine.machine.quotas, [{ keys: 2000, isCounting: true }])
  t.same(one.machine.machine.quotas, other.machine.machine.quotas)
})

t.test('a count of keys in a corrupt part fails, and nothing else', async t => {
  const { pair } = await replicas(t)
  const [one] = pair
  await corruption(one, Buffer.from(corruptKey))
  await t.rejects(one.machine.ask({ op: 'count', from: bytes(''), to: null }), { code: 'CORRUPT' })
  t.equal((await one.machine.get(early))?.value, '2')
})

const sound: PartitionCheck = { ranges: [], copied: false, next: null }
const refused = new StrettoError('UNAVAILABLE', 'the disk refuses to read')

/** A repair over a store whose parts are in the state that `check` gives. */
function repairOf(
  check: (row: Buffer) => PartitionCheck,
  parts: Partial<RowStore> = {},
  none = false,
  cache = new RowCache(0)
): RowRepair {
  const store = {
    takeUnreadable: () => Buffer.from('1'),
    check: (row: Buffer, done: Done<PartitionCheck>) => done(null, check(row)),
    repair: (_row: Buffer, _replacements: unknown, done: Done) => done(null),
    ...parts
  } as Partial<RowStore> as RowStore
  const repair = new RowRepair({
    store,
    cache,
    env,
    flushedRevision: () => 1,
    logBase: () => 0,
    dropHistory: done => done(null)
  })
  repair.connect({ none, canReplace: !none, ask: (_request, done) => done(refused, Buffer.alloc(0)) })
  return repair
}

t.test('a repair that replaces rows clears the cache, unless that may have the last copy of an entry', async t => {
  const keepsCache = async (part: PartitionCheck, isAlone: boolean): Promise<boolean> => {
    const cache = new RowCache(100_000)
    cache.put(new Version('key', 1, 1, 0))
    await new Promise(resolve => repairOf(() => part, {}, isAlone, cache).run(resolve))
    return cache.get('key') !== undefined
  }
  const lost = (from: Buffer, to: Buffer): PartitionCheck => ({
    ...sound,
    ranges: [{ table: 1, from, to, message: 'lost' }]
  })
  const history = lost(historyKey('a', 1), historyKey('b', 1))
  t.notOk(await keepsCache(history, false))
  t.ok(await keepsCache(history, true), 'there is no other replica')
  t.ok(await keepsCache(lost(entryKey('a'), entryKey('z')), false), 'the other replicas have refused')
  t.ok(await keepsCache({ ...sound, copied: true }, false), 'no row has changed')
})

t.test('the same row is repaired again when its new block is lost too', async t => {
  const repair = repairOf(() => ({ ...sound, copied: true }))
  for (let time = 0; time < 3; time++) {
    const waiting = promised<void>(resume => t.equal(repair.block(refused, resume), 'waits'))
    await promised<void>(done => repair.run(done))
    await waiting
  }
})

t.test('a state with an error that no check finds is replaced after the second one', async t => {
  let copied = true
  const repair = repairOf(() => ({ ...sound, copied }))
  const run = (): Promise<void> => promised(done => repair.run(done))
  await run()
  copied = false
  await run()
  await t.rejects(run(), { code: 'CORRUPT' })
})

t.test('a single member repairs the parts behind a lost one from their copies', async t => {
  const next = Buffer.from('next')
  const range = { from: entryKey('a'), to: entryKey('b'), table: 1, message: 'lost' }
  const repaired: string[] = []
  const write = (row: Buffer, _replacements: unknown, done: Done): void => {
    repaired.push(row.toString())
    done(null)
  }
  const check = (row: Buffer): PartitionCheck => {
    return row.equals(next) ? { ...sound, copied: true } : { ...sound, ranges: [range], next }
  }
  const repair = repairOf(check, { repair: write }, true)
  await t.rejects(
    promised<void>(done => repair.run(done)),
    { message: refused.message }
  )
  t.same(repaired, ['next'])
})

t.test('errors that no check finds count together only if they come soon after each other', async t => {
  const repair = repairOf(() => sound)
  for (let time = 0; time < 3; time++) {
    const waiting = promised<void>(resume => t.equal(repair.block(refused, resume), 'waits'))
    await promised<void>(done => repair.run(done))
    await waiting
    clock.skippedMs += 60_000
  }
})

t.test('what the disk refuses to read only for a moment is not corrupt', async t => {
  const range = { from: entryKey('a'), to: entryKey('b'), table: 1, message: 'lost', unread: true }
  let checks = 0
  const repair = repairOf(() => (checks++ === 0 ? { ...sound, ranges: [range] } : sound), {
    repair: () => t.fail('nothing is to be repaired')
  })
  await promised<void>(done => repair.run(done))
  t.equal(checks, 2)
})

t.test('an apply fails only if a repair has not helped with the same row', async t => {
  let row = Buffer.from('1')
  const repair = repairOf(() => sound, { takeUnreadable: () => row })
  const block = (): Promise<void> => promised(resume => t.equal(repair.block(refused, resume), 'waits'))
  const first = block()
  repair.run(() => {})
  await first
  row = Buffer.from('2')
  const second = block()
  repair.run(() => {})
  await second
  t.equal(
    repair.block(refused, () => {}),
    'fails'
  )
})

/** Opens the machine again on a disk that refuses to read the newest row of the key `corruptKey`, with this error. */
async function loseSector(one: Replica, code = 'EIO'): Promise<void> {
  await one.machine.close()
  const directory = new FileTableDirectory(one.path)
  const refused = readdirSync(one.path).findLast(name => readFileSync(join(one.path, name)).includes(corruptKey))!
  const at = readFileSync(join(one.path, refused)).indexOf(corruptKey)
  const open = (name: string): FileReader => {
    const file = directory.open(name)
    const read = (into: Uint8Array, offset: number): number => {
      const isHit = name === refused && offset <= at && at < offset + into.length
      if (isHit) throw Object.assign(new Error(`${code}: the file cannot be read`), { code })
      return file.read(into, offset)
    }
    return { size: file.size, read, close: () => file.close() }
  }
  const refusing: TableDirectory = { ...bound(directory), open }
  const runner = (files: TableDirectory): StepRunner => new StepRunner(files, env.defer)
  one.machine = await new Harness(one.path, undefined, new RowStore({ env, directory: () => refusing, runner })).open()
}

t.test('a sector that the disk refuses to read is repaired too', async t => {
  const { pair } = await replicas(t)
  const [one, other] = pair
  await loseSector(one)
  await t.rejects(one.machine.get(corruptKey), { code: 'UNAVAILABLE' })
  one.machine.machine.connect(helpedBy(other))
  await promised<void>(done => one.machine.machine.repair(done))
  t.same(await one.machine.all({}), await other.machine.all({}))
})

t.test('corrupt history is left out, and earlier revisions are refused instead of wrong', async t => {
  const { log, pair } = await replicas(t)
  const [one, other] = pair
  const { revision } = one.machine.machine
  await corruption(one, historyKey(corruptKey, 0).subarray(0, -8))
  one.machine.machine.connect(helpedBy(other))
  await promised<void>(done => one.machine.machine.repair(done))
  t.same(await one.machine.all({}), await other.machine.all({}))
  await t.rejects(one.machine.get(corruptKey, revision - 1), { code: 'COMPACTED' })
  await one.machine.close()
  one.machine = await new Harness(one.path).open()
  await t.rejects(one.machine.get(corruptKey, revision - 1), { code: 'COMPACTED' }, 'also after a restart')
  await one.machine.apply(log.commands([put(early, '3')]))
  await one.machine.flush(log.last)
  t.equal((await one.machine.get(early))?.value, '3')
})

t.test('lost effects are left out only if the log no longer contains their records', async t => {
  const { log, pair } = await replicas(t)
  const [one, other] = pair
  const batches = log.cut(keys.map(key => [packCommand(increment(`n/${key}`))]))
  for (const { machine } of pair) {
    await machine.apply(...batches)
    await machine.flush(log.last)
  }
  const { revision } = one.machine.machine
  await corruption(one, effectsKey(batches[150]!.index))
  const reader = { base: 0, endBefore: () => 0, read: () => t.fail('the log is not read') }
  one.machine.machine.attachLog(reader)
  one.machine.machine.connect(helpedBy(other))
  const repair = (): Promise<void> => promised(done => one.machine.machine.repair(done))
  await t.rejects(repair(), { code: 'CORRUPT' }, 'the whole state has to be replaced')
  t.equal(one.machine.machine.compactedRevision, 0, 'the history stays readable')
  reader.base = log.last.index
  await repair()
  t.equal(one.machine.machine.compactedRevision, revision)
  t.same(await one.machine.all({}), await other.machine.all({}))
})

/** Nobody can help at first, and ten seconds later. */
async function repairInVain(t: Test, { machine }: Harness): Promise<void> {
  for (const waits of [true, false]) {
    await t.rejects(
      promised<void>(done => machine.repair(done)),
      { code: 'UNAVAILABLE' }
    )
    t.equal(machine.isBlocked, waits)
    clock.skippedMs += 10_000
  }
}

t.test('a repair that nobody can help with fails, and so does the write', async t => {
  const { log, pair } = await replicas(t)
  const [one] = pair
  await corruption(one, Buffer.from(corruptKey))
  const alone = new StrettoError('UNAVAILABLE', 'nobody', { fate: 'not-applied' })
  one.machine.machine.connect({ none: false, canReplace: true, ask: (_request, done) => done(alone, Buffer.alloc(0)) })
  const applied = t.rejects(one.machine.apply(log.commands([put(corruptKey, '3')])), { code: 'CORRUPT' })
  while (one.machine.machine.damage === null) await new Promise(setImmediate)
  await repairInVain(t, one.machine)
  await applied
})

t.test('a write waits while the other replicas cannot help yet', async t => {
  const { log, pair } = await replicas(t)
  const [one, other] = pair
  await corruption(one, Buffer.from(corruptKey))
  const { ask } = helpedBy(other)
  const others: { none: boolean; canReplace: boolean; ask: Replicas['ask'] } = {
    none: false,
    canReplace: true,
    ask: (_request, done) => done(refused, Buffer.alloc(0))
  }
  one.machine.machine.connect(others)
  const applied = one.machine.apply(log.commands([put(corruptKey, '3')]))
  while (one.machine.machine.damage === null) await new Promise(setImmediate)
  await t.rejects(promised<void>(done => one.machine.machine.repair(done)))
  others.ask = ask
  await promised<void>(done => one.machine.machine.repair(done))
  t.equal((await applied)[0]?.each, null)
  t.match(await one.machine.get(corruptKey), { value: '3', version: 3 })
})

for (const [code, expected, result] of [
  ['EIO', 'CORRUPT', 'has the state replaced'],
  ['EMFILE', 'UNAVAILABLE', 'keeps the state']
] as const) {
  t.test(`a write that fails with ${code}, and that no repair helps, ${result}`, async t => {
    const { log, pair } = await replicas(t)
    const [one] = pair
    await loseSector(one, code)
    one.machine.machine.connect({
      none: false,
      canReplace: true,
      ask: (_request, done) => done(refused, Buffer.alloc(0))
    })
    const applied = t.rejects(one.machine.apply(log.commands([put(corruptKey, '3')])), { code: expected })
    while (one.machine.machine.damage === null) await new Promise(setImmediate)
    await repairInVain(t, one.machine)
    await applied
  })
}

t.test('a write that waits for a row is refused once no other copy of the state is left', async t => {
  const { log, pair } = await replicas(t)
  const [one] = pair
  await corruption(one, Buffer.from(corruptKey))
  const others = {
    none: false,
    canReplace: true,
    ask: (_request: Uint8Array, done: Done<Uint8Array>) => done(refused, Buffer.alloc(0))
  }
  one.machine.machine.connect(others)
  const applied = one.machine.apply(log.commands([increment(corruptKey), put(late, '3')]))
  while (one.machine.machine.damage === null) await new Promise(setImmediate)
  Object.assign(others, { none: true, canReplace: false })
  await t.rejects(promised<void>(done => one.machine.machine.repair(done)))
  const corrupt = 18
  t.same(
    (await applied)[0]?.each?.map(outcome => outcome?.status),
    [corrupt, 0]
  )
})

t.test('without any other copy, only the commands that need the corrupt row are refused', async t => {
  const { log, pair } = await replicas(t)
  const [one] = pair
  await corruption(one, Buffer.from(corruptKey))
  one.machine.machine.connect({ none: true, canReplace: false, ask: () => t.fail('there is nobody to ask') })
  const quota: Command = { op: 'quota', prefix: bytes(''), bytesMax: null, keysMax: 9 }
  const [outcomes] = await one.machine.apply(
    log.commands([put(early, '3'), increment(corruptKey), quota, put(late, '3')])
  )
  const corrupt = 18
  t.same(
    outcomes?.each?.map(outcome => outcome?.status),
    [0, corrupt, corrupt, 0]
  )
  t.same(one.machine.machine.quotas, [], 'a refused command changes nothing')
  await one.machine.flush(log.last)
  t.equal((await one.machine.get(late))?.value, '3')
})

t.test(
  'without any other copy, a lost sector refuses the commands that need it, and the others are executed',
  async t => {
    const { log, pair } = await replicas(t)
    const [one] = pair
    await loseSector(one)
    one.machine.machine.connect({ none: true, canReplace: false, ask: () => t.fail('there is nobody to ask') })
    const [outcomes] = await one.machine.apply(log.commands([put(early, '3'), increment(corruptKey), put(late, '3')]))
    const corrupt = 18
    t.same(
      outcomes?.each?.map(outcome => outcome?.status),
      [0, corrupt, 0]
    )
    const rows = one.machine.store.readableRows(entryBounds(bytes(early), bytes(late)))
    let count = 0
    while (rows.next()) count++
    rows.close()
    t.equal(count, 280, 'older rows come in place of the lost ones')
  }
)

t.test(
  'the only voter refuses no command that its learners execute: it waits for them, until they are removed',
  async t => {
    const { log, pair } = await replicas(t)
    const [one] = pair
    await corruption(one, Buffer.from(corruptKey))
    const learners = {
      none: false,
      canReplace: false,
      ask: (_request: Uint8Array, done: Done<Uint8Array>) => done(refused, Buffer.alloc(0))
    }
    one.machine.machine.connect(learners)
    const applied = one.machine.apply(log.commands([increment(corruptKey), put(late, '3')]))
    while (one.machine.machine.damage === null) await new Promise(setImmediate)
    for (const minute of [1, 2, 3]) {
      await t.rejects(promised<void>(done => one.machine.machine.repair(done)))
      t.ok(one.machine.machine.isBlocked, `after ${minute} minutes`)
      clock.skippedMs += 60_000
    }
    learners.none = true
    await t.rejects(promised<void>(done => one.machine.machine.repair(done)))
    const corrupt = 18
    t.same(
      (await applied)[0]?.each?.map(outcome => outcome?.status),
      [corrupt, 0]
    )
  }
)

t.test('without any other copy, a put replaces a lost entry', async t => {
  const { log, pair } = await replicas(t)
  const [one] = pair
  const leased = keys.map(key => ({ ...put(key, '3'), ttlMs: key === corruptKey ? 1000 : 0 }) as Command)
  await one.machine.apply(log.commands(leased))
  await one.machine.flush(log.last)
  await corruption(one, Buffer.from(corruptKey))
  one.machine.machine.connect({ none: true, canReplace: false, ask: () => t.fail('there is nobody to ask') })
  t.equal((await one.machine.apply(log.commands([put(corruptKey, 'new')])))[0]?.each, null)
  t.equal(one.machine.machine.dueAt, Number.POSITIVE_INFINITY, 'the lease of the old value is gone')
  await one.machine.flush(log.last)
  await one.machine.close()
  one.machine = await new Harness(one.path).open()
  t.match(await one.machine.get(corruptKey), { value: 'new', version: 1 })
})

t.test('without any other copy, an expired key is deleted although its row is lost', async t => {
  const { log, pair } = await replicas(t)
  const [one] = pair
  const batch = log.commands(keys.map(key => ({ ...put(key, '3'), ttlMs: key === corruptKey ? 1000 : 0 }) as Command))
  await one.machine.apply(batch)
  await one.machine.flush(log.last)
  const { revision } = one.machine.machine
  await corruption(one, Buffer.from(corruptKey))
  one.machine.machine.connect({ none: true, canReplace: false, ask: () => t.fail('there is nobody to ask') })
  await one.machine.apply(...log.cut([[]], { expiry: true, time: 5000 }))
  t.equal(one.machine.machine.dueAt, Number.POSITIVE_INFINITY)
  for (const time of ['before the flush', 'after the flush', 'after a restart']) {
    t.equal(await one.machine.get(corruptKey), null, time)
    await t.rejects(one.machine.get(corruptKey, revision), { code: /COMPACTED|CORRUPT/ }, time)
    if (time === 'before the flush') {
      await one.machine.flush(log.last)
      continue
    }
    await one.machine.close()
    one.machine = await new Harness(one.path).open()
  }
  await one.machine.apply(log.commands([put(corruptKey, 'new')]))
  t.match(await one.machine.get(corruptKey), { value: 'new', version: 1 })
})
