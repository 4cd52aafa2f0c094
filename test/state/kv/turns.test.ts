// Long work is done in several turns, between which the node answers requests.
import { t } from 'tap'
import { type Command } from '../../../lib/protocol/kv/commands.ts'
import { type MsgpackValue, pack, unpack } from '../../../lib/protocol/msgpack.ts'
import { sweepRows } from '../../../lib/state/kv/table/row-sweep.ts'
import { StateTable } from '../../../lib/state/kv/table/state-table.ts'
import { RowBatch } from '../../../lib/storage/lsm/batch.ts'
import { SimDiskHarness } from '../../helpers/log/sim-disk-harness.ts'
import { HistoryHarness } from '../../helpers/machine/kv-history-model.ts'
import { packReadRequest } from '../../helpers/machine/pack-read-request.ts'
import { bytes, del, increment, plain, put } from './harness.ts'

/** Turns that the work takes when a millisecond passes at each look at the clock, or `msPerLook`. */
function turnsOf(story: HistoryHarness, work: () => void, msPerLook = 1): number {
  let turns = 0
  const { defer, after } = story.env
  const counted = {
    defer: (turn: () => void) => {
      turns++
      defer(turn)
    },
    after: (ms: number, wake: () => void) => {
      turns++
      return after(ms, wake)
    }
  }
  Object.assign(story.env, counted)
  story.msPerLook = msPerLook
  work()
  story.msPerLook = 0
  Object.assign(story.env, { defer, after })
  return turns
}

function turnsOfFlush(records: readonly (readonly Command[])[]): number {
  const story = new HistoryHarness()
  for (const commands of records) story.apply(commands)
  return turnsOf(story, () => story.flush())
}

void t.test('a flush takes several turns for a key that was written often', t => {
  const commands = Array.from({ length: 10_000 }, (_, at) => put('k', String(at)))
  const [few, many] = [turnsOfFlush([commands.slice(0, 10)]), turnsOfFlush([commands, commands, commands, commands])]
  t.ok(many >= few + 4, `${many} turns, ${few} for few versions`)
  t.end()
})

void t.test('a flush takes several turns for the effects of many records', t => {
  const records = Array.from({ length: 400 }, () => [increment('n', 1)])
  const [few, many] = [turnsOfFlush(records.slice(0, 4)), turnsOfFlush(records)]
  t.ok(many >= few + 40, `${many} turns, ${few} for few records`)
  t.end()
})

void t.test('the first range or count takes several turns to pass many deleted keys', t => {
  const keys = Array.from({ length: 5000 }, (_, at) => `k${String(at).padStart(4, '0')}`)
  const range = (story: HistoryHarness, reverse: boolean) => t.match(story.range({ reverse }, 1000), [{ key: 'last' }])
  const readings = {
    count: (story: HistoryHarness) => t.equal(story.count('', null, 0), 1),
    list: (story: HistoryHarness) => range(story, false),
    'list in reverse': (story: HistoryHarness) => range(story, true)
  }
  for (const where of ['in memory', 'on disk']) {
    for (const [name, read] of Object.entries(readings)) {
      const story = new HistoryHarness()
      story.apply([...keys.map(key => put(key, 'v')), put('last', 'v')])
      story.flush()
      story.apply(keys.map(key => del(key)))
      if (where === 'on disk') story.flush()
      const [first, second] = [turnsOf(story, () => read(story)), turnsOf(story, () => read(story))]
      t.ok(first >= 8 && second < 8, `${first} turns to ${name} ${where}, then ${second}`)
    }
  }
  t.end()
})

void t.test('a count takes several turns to pass large values', t => {
  const turnsFor = (valueBytes: number): number => {
    const story = new HistoryHarness()
    for (let at = 0; at < 10; at++) story.apply([put(`k${at}`, 'v'.repeat(valueBytes))])
    story.flush()
    // Each look ends a turn, so that a few values are enough.
    return turnsOf(story, () => t.equal(story.count('', null, 0), 10), 4)
  }
  const [few, many] = [turnsFor(1), turnsFor(1_000_000)]
  t.ok(many >= few + 4, `${many} turns, ${few} for small values`)
  t.end()
})

void t.test('a get of many keys reads each from disk once, and sees the writes that are flushed meanwhile', t => {
  const story = new HistoryHarness()
  const keys = Array.from({ length: 10_000 }, (_, at) => `k${at}`)
  story.apply(keys.slice(1).map(key => put(key, 'old')))
  story.flush()
  const diskReads = t.capture(StateTable.prototype, 'read', Reflect.get(StateTable.prototype, 'read'))
  const question = pack(keys.map(key => packReadRequest({ op: 'get', key: bytes(key), atRevision: 0 })))
  const answers: Uint8Array[] = []
  // Each turn takes a millisecond, so that the disk makes progress beside the query.
  Object.assign(story.env, { defer: (turn: () => void) => void story.env.after(1, turn) })
  story.msPerLook = 1
  story.machine.query(question, (_error, answer) => answers.push(answer))
  story.harness.time.until(() => diskReads.calls.length > 10)
  for (const commands of [[put('k0', 'new'), put('k1', 'first'), del('k2')], [put('k1', 'second')]]) {
    story.apply([...commands, put('k3', 'flushed')])
    story.flush()
  }
  story.apply([put('k3', 'unflushed')])
  t.equal(answers.length, 0, 'the query has outlasted both flushes')
  story.harness.time.until(() => answers.length > 0)
  const [, ...entries] = unpack(answers[0]!) as MsgpackValue[]
  const values = entries.slice(0, 5).map(entry => plain(entry)?.value)
  t.strictSame(values, ['new', 'second', undefined, 'unflushed', 'old'])
  t.ok(diskReads.calls.length < keys.length + 10, `${diskReads.calls.length} reads`)
  t.end()
})

void t.test('a sweep rests while it passes many rows that are deleted already', t => {
  const harness = new SimDiskHarness(1)
  const env = harness.time.env('n1')
  const store = harness.disk.mount(env).state('state-1')
  harness.call<void>(done => store.open(done))
  const [rows, deletions] = [new RowBatch(), new RowBatch()]
  for (let at = 1000; at < 6000; at++) {
    rows.put(bytes(`k${at}`), bytes('v'))
    deletions.del(bytes(`k${at}`))
  }
  rows.put(bytes('last'), bytes('v'))
  for (const batch of [rows, deletions]) harness.call<void>(done => store.write(batch, true, done))
  let slices = 0
  const whenFree = (go: () => void): void => {
    slices++
    go()
  }
  const failed = (error: Error): void => void t.fail(error.message)
  const seen: string[] = []
  const decide = (key: Buffer): boolean => {
    seen.push(key.toString())
    return false
  }
  const range = { from: bytes('a'), to: bytes('z') }
  harness.call<void>(done => sweepRows({ store, env, whenFree, failed }, range, decide, done))
  t.same(seen, ['last'])
  t.ok(slices >= 5, `${slices} slices`)
  t.end()
})
