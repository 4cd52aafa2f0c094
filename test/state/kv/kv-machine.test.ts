// The key-value machine: command results, crashes, corruption, memory limits, and random commands compared with a
// model.

import assert from 'node:assert/strict'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import fc from 'fast-check'
import { t } from 'tap'
import { numberOfCode, StrettoError } from '../../../lib/base/errors/errors.ts'
import { type Command, packCommand } from '../../../lib/protocol/kv/commands.ts'
import { type MsgpackValue, pack, unpack } from '../../../lib/protocol/msgpack.ts'
import { logOrigin } from '../../../lib/raft/types.ts'
import { previousValuesBytesMax } from '../../../lib/state/kv/commands/execute.ts'
import { KvMachine } from '../../../lib/state/kv/kv-machine.ts'
import type { CommandBatch, Outcomes, ScanPage, Source } from '../../../lib/state/state-machine.ts'
import { FileTableDirectory } from '../../../lib/storage/files/file-table-directory.ts'
import { createStateFiles } from '../../../lib/storage/files/state-files.ts'
import { StepRunner } from '../../../lib/storage/lsm/step-runner.ts'
import { RowStore } from '../../../lib/storage/rows/row-store.ts'
import { anyCommandArbitrary } from './arbitrary-command.ts'
import {
  bytes,
  del,
  env,
  Harness,
  increment,
  type Plain,
  plain,
  promised,
  put,
  Records,
  temporaryDirectory,
  text
} from './harness.ts'
import { keyArbitrary, Model, type Said, said } from './model.ts'

const runs = Number(process.env['FC_RUNS'] ?? 60)

const conditionFailed = numberOfCode('CONDITION_FAILED')
const badRequest = numberOfCode('BAD_REQUEST')
const tooLarge = numberOfCode('TOO_LARGE')

void t.test('the revision and the result of each command', async t => {
  const first = { key: 'a', value: '1', create: 2, mod: 2, version: 1 }
  const second = { key: 'a', value: '2', create: 2, mod: 3, version: 2 }
  const table: [string, Command, Said][] = [
    ['the first put makes revision 2', put('a', '1'), [0, 2, null]],
    ['a put over it', put('a', '2', { previous: true }), [0, 3, [first]]],
    ['only if absent, and it is there', put('a', 'x', { ifRevision: 0 }), [conditionFailed, 3, [second]]],
    ['only if at another revision', put('a', 'x', { ifRevision: 2 }), [conditionFailed, 3, [second]]],
    ['only if at this revision', put('a', '3', { ifRevision: 3 }), [0, 4, null]],
    ['only if absent, and it is', put('b', '1', { ifRevision: 0, previous: true }), [0, 5, [null]]],
    ['only if at a revision, but absent', put('c', '1', { ifRevision: 5 }), [conditionFailed, 5, [null]]],
    ['deleting what is absent changes nothing', del('c'), [0, 5, [0, null]]],
    ['deleting what is absent, only if absent', del('c', { ifRevision: 0, previous: true }), [0, 5, [0, null]]],
    [
      'deleting at another revision',
      del('b', { ifRevision: 2 }),
      [conditionFailed, 5, [{ ...first, key: 'b', create: 5, mod: 5 }]]
    ],
    ['deleting what is there', del('b', { ifRevision: 5 }), [0, 6, [1, null]]],
    ['a new life begins at version 1', put('b', '2', { previous: true }), [0, 7, [null]]],
    [
      'deleting with a wish',
      del('b', { previous: true }),
      [0, 8, [1, { key: 'b', value: '2', create: 7, mod: 7, version: 1 }]]
    ],
    ['counting from nothing', increment('n', 5), [0, 9, [5]]],
    ['counting down', increment('n', -7), [0, 10, [-2]]],
    ['counting by nothing is a write', increment('n', 0), [0, 11, [-2]]],
    ['counting what is no number', increment('a', 1), [0, 12, [4]]],
    ['a value that is no number', put('w', '1.5'), [0, 13, null]],
    ['is not counted', increment('w'), [badRequest, 13, null]],
    ['a sign without need', put('w', '+1'), [0, 14, null]],
    ['is not counted either', increment('w'), [badRequest, 14, null]],
    ['the largest', put('w', String(Number.MAX_SAFE_INTEGER)), [0, 15, null]],
    ['cannot grow', increment('w', 1), [badRequest, 15, null]],
    ['but shrink', increment('w', -1), [0, 16, [Number.MAX_SAFE_INTEGER - 1]]],
    ['beyond the exact numbers', put('w', '-9007199254740993'), [0, 17, null]],
    ['is not counted', increment('w', 1), [badRequest, 17, null]]
  ]
  for (const records of ['in one record', 'in a record each']) {
    const directory = temporaryDirectory()
    t.teardown(directory.remove)
    const harness = await new Harness(directory.path).open()
    t.same(harness.opened, { durable: logOrigin, sidecar: null }, 'an empty directory is the origin')
    t.equal(harness.machine.revision, 1, 'an empty store is at revision 1')
    const log = new Records()
    const commands = table.map(([, command]) => command)
    const batches =
      records === 'in one record' ? [log.commands(commands)] : commands.map(command => log.commands([command]))
    const outcomes = await harness.apply(...batches)
    const all = batches.flatMap((batch, at) => said(batch, outcomes[at]!))
    for (const [at, [name, , expected]] of table.entries()) t.same(all[at], expected, `${name}, ${records}`)
    await harness.close()
  }
})

void t.test('skipped, expired and malformed commands', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  const harness = await new Harness(directory.path).open()
  const log = new Records()
  t.same(await harness.apply(), [], 'no batches')
  const skipping = log.commands([put('a', '1'), put('b', '1'), put('c', '1')], { skip: [false, true, false] })
  const [skipped] = await harness.apply(skipping)
  t.same(said(skipping, skipped!), [[0, 2, null], null, [0, 3, null]], 'a skipped command has a place and no outcome')
  t.equal(skipped!.revision, 2)
  t.equal(await harness.get('b'), null)
  const [expired] = await harness.apply(...log.cut([[]], { expiry: true }))
  t.equal(expired!.revision, 3, 'an expiry with nothing due changes nothing')
  const malformed: [string, MsgpackValue[]][] = [
    ['an unknown command', [[99, bytes('a')]]],
    ['a key that is text', [[1, 'a', bytes('1')]]],
    ['fields of a later version', [[1, bytes('a'), bytes('1'), null, 0, 0, 0, null, 0, 7]]],
    ['one good command and one bad', [packCommand(put('a', 'x')), [4, bytes('a'), 0.5]]],
    ['no command at all', [null]]
  ]
  for (const [name, commands] of malformed) {
    const [batch] = log.cut([commands])
    t.match(
      harness.machine.check(batch!.commands, batch!.count),
      { code: 'BAD_REQUEST' },
      `${name} is refused before it is proposed`
    )
    const [outcomes] = await harness.apply(batch!)
    t.same(
      said(batch!, outcomes!),
      commands.map(() => [badRequest, 3, null]),
      `${name} is an outcome, never a throw`
    )
  }
  t.equal((await harness.get('a'))?.value, '1', 'nothing of a malformed record was executed')
  t.equal(harness.machine.check(skipping.commands, 3), null)
  t.match(harness.machine.check(skipping.commands, 2), { code: 'BAD_REQUEST' }, 'another number of commands')
  await harness.close()
})

void t.test('the total size of the entries in the results of a record is limited', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  const value = 'v'.repeat(1_000_000)
  const keys = ['a', 'b', 'c', 'd', 'e', 'f']
  const cold = [false, true]
  for (const flushed of cold) {
    const path = `${directory.path}/${String(flushed)}`
    let harness = await new Harness(path).open()
    const log = new Records()
    for (const key of keys) await harness.apply(log.commands([put(key, value)]))
    if (flushed) {
      await harness.flush(log.last)
      await harness.close()
      harness = await new Harness(path).open()
    }
    const batch = log.commands([
      ...keys.map(key => put(key, 'x', { previous: true })),
      put('a', 'y', { ifRevision: 0 })
    ])
    const [outcomes] = await harness.apply(batch)
    const status = outcomes!.each!.map(each => each!.status)
    t.same(status, [0, 0, 0, 0, tooLarge, tooLarge, conditionFailed], 'as many as fit, then none')
    t.equal(outcomes!.each![6]!.answer, null, 'a failed condition is told without the entry')
    t.ok(outcomes!.each!.reduce((sum, each) => sum + (each!.answer?.length ?? 0), 0) < previousValuesBytesMax + 1000)
    t.equal((await harness.get('d'))?.value, 'x')
    t.equal((await harness.get('e'))?.value?.length, value.length, 'what was refused is as it was')
    await harness.close()
  }
})

function wish(key: string): Command {
  return put(key, 'x', { previous: true })
}

/** Outcomes with a check value for each answer. */
function digests(outcomes: readonly Outcomes[]) {
  return outcomes.map(({ revision, each }) => [
    revision,
    each?.map(one => one && [one.status, one.revision, one.answer && crc32(one.answer)])
  ])
}

void t.test('large values on disk are read only for results that need them', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  const value = 'v'.repeat(1_000_000)
  const keys = ['a', 'b', 'c', 'd', 'e', 'f']
  const records: [string, Command[][], (number | null)[][]][] = [
    [
      'what one record may not answer, the next one may',
      [keys.map(wish), [wish('e')], [wish('f'), wish('a')]],
      [[0, 0, 0, 0, tooLarge, tooLarge], [0], [0, 0]]
    ],
    [
      'an increment of what is no number leaves it for the next',
      [[increment('a'), increment('a'), wish('a')], [wish('a')]],
      [[badRequest, badRequest, 0], [0]]
    ],
    [
      'what is replaced first is not needed',
      [[put('a', '1'), wish('a'), del('b'), wish('b')], [wish('a')]],
      [[0, 0, 0, 0], [0]]
    ],
    [
      'a failed condition leaves it for the next record',
      [[put('a', 'x', { ifRevision: 1 })], [del('a', { previous: true })]],
      [[conditionFailed], [0]]
    ]
  ]
  for (const [number, [name, commands, expected]] of records.entries()) {
    const cold = await new Harness(`${directory.path}/${number}`).open()
    const log = new Records()
    for (const key of keys) await cold.apply(log.commands([put(key, value)]))
    await cold.flush(log.last)
    await cold.close()
    const harness = await new Harness(`${directory.path}/${number}`).open()
    const warm = await new Harness(`${directory.path}/warm ${number}`).open()
    const again = new Records()
    for (const key of keys) await warm.apply(again.commands([put(key, value)]))
    const batches = log.cut(commands.map(each => each.map(packCommand)))
    const outcomes = await harness.apply(...batches)
    t.same(
      outcomes.map((each, at) => said(batches[at]!, each).map(one => one![0])),
      expected,
      name
    )
    t.same(
      digests(await warm.apply(...batches)),
      digests(outcomes),
      'and a machine with all of it in memory says the same'
    )
    await Promise.all([harness.close(), warm.close()])
  }
})

void t.test(
  'a query returns several entries and counts of one revision, or the reason why it cannot be read',
  async t => {
    const directory = temporaryDirectory()
    t.teardown(directory.remove)
    const harness = await new Harness(directory.path).open()
    const log = new Records()
    await harness.apply(
      log.commands([put('a', '1'), put('b', '2'), put('b/1', '3'), put('b/2', '4'), del('b/1'), put('c', '5')])
    )
    await harness.flush(log.last)
    await harness.apply(log.commands([put('b/3', '6'), del('c')]))
    const answer = await harness.ask(
      { op: 'get', key: bytes('a'), atRevision: 0 },
      { op: 'count', from: bytes('b'), to: bytes('c') },
      { op: 'get', key: bytes('c'), atRevision: 0 },
      { op: 'count', from: bytes(''), to: null },
      { op: 'count', from: bytes('x'), to: bytes('b') }
    )
    t.equal(answer[0], 9)
    t.same(plain(answer[1]), { key: 'a', value: '1', create: 2, mod: 2, version: 1 })
    t.same(answer.slice(2), [3, null, 4, 0])
    t.equal((await harness.get('a', 9))?.value, '1', 'the present revision')
    t.equal((await harness.get('a', 5))?.value, '1', 'an older one at which the key was what it is')
    t.equal(await harness.get('b/3', 7), null, 'an older one at which it was not there')
    t.equal(await harness.get('nothing', 7), null)
    await t.rejects(harness.get('c', 8), { code: 'UNAVAILABLE' }, 'what stood there is in the log, and there is none')
    t.equal(await harness.get('nothing', 9), null)
    await t.rejects(harness.get('a', 10), { code: 'FUTURE_REVISION' })
    await t.rejects(harness.all({ atRevision: 8 }), { code: 'UNAVAILABLE' })
    await t.rejects(harness.all({ atRevision: 10 }), { code: 'FUTURE_REVISION' })
    t.equal((await harness.all({ atRevision: 9 })).length, 4)
    for (const bad of [new Uint8Array(0), pack([7]), pack([[99, bytes('a')]])]) {
      await t.rejects(
        promised(done => harness.machine.query(bad, done)),
        { code: 'BAD_REQUEST' }
      )
      await t.rejects(
        promised(done => harness.machine.scan(bad).page(1000, done)),
        { code: 'BAD_REQUEST' }
      )
    }
    const many = Array.from({ length: 65 }, () => ({ op: 'count' as const, from: bytes(''), to: null }))
    await t.rejects(harness.ask(...many), { code: 'TOO_LARGE' })
    t.equal(harness.machine.openScans, 0, 'nothing is left open')
    await harness.close()
    await t.rejects(harness.get('a'), { code: 'STOPPED' })
    await t.rejects(harness.apply(log.commands([put('a', '1')])), { code: 'STOPPED' })
  }
)

void t.test('a result that would be too large is refused, from memory and from disk', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  let harness = await new Harness(directory.path).open()
  const log = new Records()
  const keys = Array.from({ length: 12 }, (_, at) => `k${at}`)
  for (const key of keys) await harness.apply(log.commands([put(key, 'v'.repeat(900_000))]))
  const requests = keys.map(key => ({ op: 'get' as const, key: bytes(key), atRevision: 0 }))
  await t.rejects(harness.ask(...requests), { code: 'TOO_LARGE' })
  await harness.flush(log.last)
  await harness.close()
  harness = await new Harness(directory.path).open()
  await t.rejects(harness.ask(...requests), { code: 'TOO_LARGE' })
  t.equal((await harness.ask(...requests.slice(0, 8))).length, 9)
  await harness.close()
})

void t.test('after a crash the state is exactly that of the last flush', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  let harness = await new Harness(directory.path).open()
  const log = new Records()
  await harness.apply(log.commands([increment('n', 1), put('a', 'old'), put('gone', 'x')]))
  await harness.flush(log.last, bytes('sidecar 1'))
  const durable = log.last
  const later = [
    log.commands([increment('n', 10), put('a', 'new'), del('gone')]),
    log.commands([increment('n', 100), put('b', '1')])
  ]
  const before = await harness.apply(...later)
  await harness.close()

  harness = await new Harness(directory.path).open()
  t.same(harness.opened?.durable, durable)
  t.equal(text(harness.opened!.sidecar!), 'sidecar 1')
  t.equal(harness.machine.revision, 4)
  t.same(
    (await harness.all({})).map(entry => [entry.key, entry.value, entry.mod]),
    [
      ['a', 'old', 3],
      ['gone', 'x', 4],
      ['n', '1', 2]
    ]
  )
  t.same(await harness.apply(...later), before, 'what is applied again answers as before')
  t.equal((await harness.get('n'))?.value, '111')

  // The process dies while the next generation is being written: none of it may be seen, its sidecar included.
  const dying = harness.flush(log.last, bytes('sidecar 2'))
  await Promise.all([t.rejects(dying, { code: 'STOPPED' }), harness.close()])
  harness = await new Harness(directory.path).open()
  t.same(harness.opened?.durable, durable)
  t.equal((await harness.get('n'))?.value, '1')
  await harness.close()
})

void t.test('a flush that changes nothing still moves the applied id and the sidecar', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  let harness = await new Harness(directory.path).open()
  await harness.flush({ index: 7, term: 3 }, bytes('s'))
  await harness.close()
  harness = await new Harness(directory.path).open()
  t.same(harness.opened?.durable, { index: 7, term: 3 })
  t.equal(harness.machine.revision, 1)
  await harness.close()
})

void t.test('a failed flush ends the machine', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  const files = new FileTableDirectory(directory.path)
  const runner = () => new StepRunner(files, next => env.defer(next))
  const harness = await new Harness(
    directory.path,
    undefined,
    new RowStore({ env, directory: () => files, runner })
  ).open()
  const log = new Records()
  await harness.apply(log.commands([put('a', '1')]))
  files.create = () => {
    throw Object.assign(new Error('ENOSPC: no space left on device, open'), { code: 'ENOSPC' })
  }
  await t.rejects(harness.flush(log.last), { code: 'NO_SPACE', fate: 'unknown' })
  await t.rejects(harness.apply(log.commands([put('b', '1')])), { code: 'NO_SPACE' })
  await t.rejects(harness.get('a'), { code: 'NO_SPACE' })
  await t.rejects(harness.all({}), { code: 'NO_SPACE' })
  await harness.close()
})

void t.test('a flush is built over several turns, and commands are applied meanwhile', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  // Each look at the clock finds that a millisecond has passed.
  let now = 0
  let turns = 0
  const after = (ms: number, turn: () => void) => (turns++, env.after(ms, turn))
  const slow = { ...env, now: () => ++now, after }
  const machine = new KvMachine(createStateFiles(directory.path), slow)
  await promised(done => machine.open(done))
  const log = new Records()
  const apply = (commands: Command[]) => promised(done => machine.apply([log.commands(commands)], done))
  await apply(Array.from({ length: 1000 }, (_, at) => put(`k${at}`, 'v')))
  const upTo = log.last
  turns = 0
  let flushed = false
  const flush = promised<void>(done => machine.flush(upTo, bytes(''), done)).then(() => (flushed = true))
  await apply([put('k1', 'w'), del('k2')])
  t.notOk(flushed, 'an apply is answered before the flush ends')
  await flush
  t.ok(turns >= 10, `${turns} turns`)
  await promised<void>(done => machine.close(done))
  const harness = await new Harness(directory.path).open()
  t.equal((await harness.get('k1'))?.value, 'v', 'the generation was frozen before')
  t.equal((await harness.get('k2'))?.value, 'v')
  await harness.close()
})

void t.test('a flush pauses between its turns, until many commands are waiting for it', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  let now = 0
  let rests = 0
  const after = (ms: number, turn: () => void) => (rests++, env.after(ms, turn))
  const slow = { ...env, now: () => ++now, after }
  const options = { tableBytesMax: 1_000_000, cleanCacheBytesMax: 1_000_000 }
  const machine = new KvMachine(createStateFiles(directory.path), slow, options)
  await promised(done => machine.open(done))
  const log = new Records()
  const apply = (commands: Command[]) => promised(done => machine.apply([log.commands(commands)], done))
  await apply(Array.from({ length: 1000 }, (_, at) => put(`k${at}`, 'v')))
  rests = 0
  const flush = promised<void>(done => machine.flush(log.last, bytes(''), done))
  await apply([put('large', 'v'.repeat(600_000))])
  const before = rests
  await flush
  t.ok(rests <= before + 1, `${rests - before} rests after half of what may gather had gathered`)
  await promised<void>(done => machine.close(done))
})

void t.test('a flush skips pauses that take too long, as on a node with limited CPU time', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  let now = 0
  let rests = 0
  const after = (ms: number, turn: () => void) => {
    rests++
    now += 100
    return env.after(ms, turn)
  }
  const machine = new KvMachine(createStateFiles(directory.path), { ...env, now: () => ++now, after })
  await promised(done => machine.open(done))
  const log = new Records()
  const puts = Array.from({ length: 1000 }, (_, at) => put(`k${at}`, 'v'))
  await promised(done => machine.apply([log.commands(puts)], done))
  rests = 0
  await promised<void>(done => machine.flush(log.last, bytes(''), done))
  t.equal(rests, 1)
  await promised<void>(done => machine.close(done))
})

void t.test('every read of a corrupt row fails', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  const log = new Records()
  let harness = await new Harness(directory.path).open()
  await harness.apply(log.commands([put('a', 'sound'), put('b', 'x'.repeat(5000)), put('c', 'sound')]))
  await harness.flush(log.last)
  await harness.close()
  const tables = readdirSync(directory.path).filter(name => name.endsWith('.table'))
  const table = join(directory.path, tables.find(name => readFileSync(join(directory.path, name)).includes('xxxx'))!)
  const spoiled = readFileSync(table)
  spoiled[spoiled.indexOf('xxxx')]! ^= 4
  writeFileSync(table, spoiled)
  const reads: [string, (harness: Harness) => Promise<unknown>][] = [
    ['a get', harness => harness.get('b')],
    ['a scan', harness => harness.all({})],
    ['a scan for keys', harness => harness.all({ keysOnly: true })],
    ['an apply', harness => harness.apply(log.commands([put('b', '1')]))]
  ]
  for (const [name, read] of reads) {
    harness = await new Harness(directory.path).open()
    await t.rejects(read(harness), { code: 'CORRUPT' }, name)
    await harness.close()
  }
  harness = await new Harness(directory.path).open()
  await t.rejects(harness.apply(log.commands([put('a', '1'), put('b', '1')])), { code: 'CORRUPT' })
  await t.rejects(harness.apply(log.commands([put('a', '1')])), { code: 'CORRUPT' }, 'nothing is applied any more')
  await t.rejects(
    harness.get('a'),
    { code: 'UNAVAILABLE' },
    'a late read does not report the corruption to the next run'
  )
  await harness.close()
})

void t.test('memory is limited while 200,000 keys are written', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  const tableBytesMax = 4_194_304
  const cleanCacheBytesMax = 2_097_152
  const harness = await new Harness(directory.path, { tableBytesMax, cleanCacheBytesMax }).open()
  const log = new Records()
  let flushing: Promise<void> | null = null
  let flushes = 0
  let unflushedMax = 0
  for (let from = 0; from < 200_000; from += 1000) {
    const commands = Array.from({ length: 1000 }, (_, at) => put(`key/${from + at}`, `value ${from + at}`))
    await harness.apply(log.commands(commands))
    unflushedMax = Math.max(unflushedMax, harness.machine.unflushedBytes)
    if (flushing === null && harness.machine.unflushedBytes >= tableBytesMax) {
      flushes++
      flushing = harness.flush(log.last).then(() => {
        flushing = null
        return undefined
      })
    }
  }
  await flushing
  t.ok(flushes >= 10, `${flushes} flushes`)
  t.ok(unflushedMax <= 2 * tableBytesMax + 1_000_000, `at most ${unflushedMax} bytes unflushed`)
  t.same(await harness.ask({ op: 'count', from: bytes('key/'), to: bytes('key0') }), [200_001, 200_000])
  let fromDisk = 0
  const { store } = harness
  const get = store.get.bind(store)
  store.get = key => {
    fromDisk++
    return get(key)
  }
  for (let at = 0; at < 200_000; at += 500) t.equal((await harness.get(`key/${at}`))?.value, `value ${at}`)
  t.ok(fromDisk >= 300, `${fromDisk} of 400 entries were no longer in the cache`)
  await harness.close()
})

void t.test('commands wait for free memory only while a flush is running', { timeout: 10_000 }, async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  const harness = await new Harness(directory.path, { tableBytesMax: 1000, cleanCacheBytesMax: 1000 }).open()
  const log = new Records()
  const big = () => harness.apply(log.commands([put('a', 'v'.repeat(2000))]))
  await big()
  await big()
  t.pass('without a flush there is no wait')
  const order: string[] = []
  const flush = harness.flush(log.last).then(() => order.push('flushed'))
  await big().then(() => order.push('applied'))
  await Promise.all([flush, big().then(() => order.push('applied after the flush'))])
  t.same(order, ['applied', 'flushed', 'applied after the flush'])
  await harness.close()
})

type Action =
  | { readonly kind: 'apply'; readonly records: readonly (readonly Command[])[] }
  | { readonly kind: 'flush'; readonly wait: boolean }
  | { readonly kind: 'crash' }
  | { readonly kind: 'scan'; readonly from: string; readonly to: string | null; readonly reverse: boolean }
  | { readonly kind: 'page' }
  | { readonly kind: 'ask'; readonly keys: readonly string[] }

const recordsArbitrary = fc.array(fc.array(anyCommandArbitrary, { minLength: 1, maxLength: 5 }), {
  minLength: 1,
  maxLength: 3
})
const actionArbitrary: fc.Arbitrary<Action> = fc.oneof(
  { weight: 6, arbitrary: fc.record({ kind: fc.constant('apply' as const), records: recordsArbitrary }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('flush' as const), wait: fc.boolean() }) },
  { weight: 1, arbitrary: fc.constant({ kind: 'crash' as const }) },
  {
    weight: 2,
    arbitrary: fc.record({
      kind: fc.constant('scan' as const),
      from: fc.oneof(fc.constant(''), keyArbitrary),
      to: fc.option(keyArbitrary),
      reverse: fc.boolean()
    })
  },
  { weight: 3, arbitrary: fc.constant({ kind: 'page' as const }) },
  {
    weight: 2,
    arbitrary: fc.record({ kind: fc.constant('ask' as const), keys: fc.array(keyArbitrary, { maxLength: 5 }) })
  }
)

/** The machine beside the model, and whatever the actions leave open. */
class Pair {
  readonly #path: string
  readonly #records = new Records()
  /** All that was ever applied, what was answered, and how the model stood after it. */
  readonly #log: { readonly batch: CommandBatch; readonly answered: unknown; readonly revision: number }[] = []
  #harness: Harness
  #model = new Model()
  #flushing: Promise<unknown> = Promise.resolve()
  #scans: { readonly source: Source; readonly revision: number; expected: Plain[] }[] = []

  constructor(path: string) {
    this.#path = path
    this.#harness = this.#newHarness()
  }

  open(): Promise<unknown> {
    return this.#harness.open()
  }

  async take(action: Action): Promise<void> {
    switch (action.kind) {
      case 'apply':
        return this.#apply(action.records)
      case 'flush':
        return this.#flush(action.wait)
      case 'crash':
        return this.#crash()
      case 'scan':
        return this.#scan(action)
      case 'page':
        return this.#page()
      case 'ask':
        return this.#ask(action.keys)
    }
  }

  /** Reads the open scans to their ends and compares the whole state. */
  async end(): Promise<void> {
    while (this.#scans.length > 0) await this.#page()
    assert.equal(this.#harness.machine.openScans, 0)
    assert.deepEqual(await this.#harness.all({}, 100), this.#model.range('', null))
    await this.#flushing
    assert.deepEqual(await this.#harness.all({ reverse: true }, 100), this.#model.range('', null).toReversed())
    await this.#harness.close()
  }

  #newHarness(): Harness {
    return new Harness(this.#path, { tableBytesMax: 1_000_000, cleanCacheBytesMax: 1500 })
  }

  async #apply(records: readonly (readonly Command[])[]): Promise<void> {
    const batches = this.#records.cut(records.map(commands => commands.map(packCommand)))
    const outcomes = await this.#harness.apply(...batches)
    for (const [at, batch] of batches.entries()) {
      const answered = said(batch, outcomes[at]!)
      assert.deepEqual(
        answered,
        records[at]!.map(command => this.#model.execute(command))
      )
      this.#log.push({ batch, answered, revision: this.#model.revision })
    }
  }

  async #flush(wait: boolean): Promise<void> {
    await this.#flushing
    const upTo = this.#records.last
    this.#flushing = this.#harness.flush(upTo, bytes(String(upTo.index))).catch((error: unknown) => {
      if (!(error instanceof StrettoError) || error.code !== 'STOPPED') throw error
    })
    if (wait) await this.#flushing
  }

  async #crash(): Promise<void> {
    this.#scans = []
    await Promise.all([this.#flushing, this.#harness.close()])
    this.#harness = this.#newHarness()
    await this.#harness.open()
    const { durable, sidecar } = this.#harness.opened!
    assert.equal(sidecar === null ? '0' : text(sidecar), String(durable.index))
    const revision = this.#log[durable.index - 1]?.revision ?? 1
    assert.equal(this.#harness.machine.revision, revision)
    assert.deepEqual(await this.#harness.all({}, 100), this.#model.range('', null, revision))
    for (const { batch, answered } of this.#log.slice(durable.index)) {
      const [outcomes] = await this.#harness.apply(batch)
      assert.deepEqual(said(batch, outcomes!), answered)
    }
  }

  #scan({ from, to, reverse }: { readonly from: string; readonly to: string | null; readonly reverse: boolean }): void {
    const source = this.#harness.scan({ from: bytes(from), to: to === null ? null : bytes(to), reverse })
    const expected = this.#model.range(from, to)
    this.#scans.push({ source, revision: this.#model.revision, expected: reverse ? expected.toReversed() : expected })
  }

  async #page(): Promise<void> {
    const scan = this.#scans.shift()
    if (scan === undefined) return
    const page = await promised<ScanPage>(done => scan.source.page(60, done))
    const [revision, ...entries] = unpack(page.bytes) as readonly MsgpackValue[]
    assert.equal(revision, scan.revision)
    assert.deepEqual(entries.map(plain), scan.expected.slice(0, entries.length))
    scan.expected = scan.expected.slice(entries.length)
    assert.equal(page.last, scan.expected.length === 0)
    if (!page.last) this.#scans.push(scan)
  }

  async #ask(keys: readonly string[]): Promise<void> {
    const gets = keys.map(key => ({ op: 'get' as const, key: bytes(key), atRevision: 0 }))
    const [revision, count, ...entries] = await this.#harness.ask(
      { op: 'count', from: bytes('a'), to: bytes('b') },
      ...gets
    )
    assert.equal(revision, this.#model.revision)
    assert.equal(count, this.#model.range('a', 'b').length)
    assert.deepEqual(
      entries.map(plain),
      keys.map(key => this.#model.get(key))
    )
  }
}

void t.test('it equals the model across flushes, restarts, scans and queries', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  let number = 0
  const property = fc.asyncProperty(fc.array(actionArbitrary, { maxLength: 40, size: 'max' }), async actions => {
    const pair = new Pair(`${directory.path}/${number++}`)
    await pair.open()
    for (const action of actions) await pair.take(action)
    await pair.end()
  })
  await fc.assert(property, { numRuns: runs })
  t.pass(`${runs} runs`)
})

void t.test('machines with the same log give the same results, regardless of batches and flushes', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  let number = 0
  const step = fc.record({
    records: recordsArbitrary,
    together: fc.boolean(),
    flush: fc.constantFrom('no', 'start', 'wait')
  })
  const property = fc.asyncProperty(fc.array(step, { maxLength: 12, size: 'max' }), async steps => {
    const log = new Records()
    const one = await new Harness(`${directory.path}/${number++}`).open()
    const other = await new Harness(`${directory.path}/${number++}`, {
      tableBytesMax: 500,
      cleanCacheBytesMax: 200
    }).open()
    let flushing: Promise<void> = Promise.resolve()
    for (const { records, together, flush } of steps) {
      const batches = log.cut(records.map(commands => commands.map(packCommand)))
      const expected = await one.apply(...batches)
      const found = []
      if (together) found.push(...(await other.apply(...batches)))
      else for (const batch of batches) found.push(...(await other.apply(batch)))
      assert.deepEqual(digests(found), digests(expected))
      if (flush === 'no') continue
      await flushing
      flushing = other.flush(log.last)
      if (flush === 'wait') await flushing
    }
    await flushing
    assert.deepEqual(await other.all({}, 200), await one.all({}))
    assert.equal(other.machine.revision, one.machine.revision)
    await Promise.all([one.close(), other.close()])
  })
  await fc.assert(property, { numRuns: Math.ceil(runs / 2) })
  t.pass()
})
