// The simulated disk: it behaves like LevelDB, and loses only what a real disk may lose.
import fc from 'fast-check'
import { t } from 'tap'
import { Random } from '../../lib/base/random.ts'
import { DirectoryImage } from '../../lib/sim/disk/directory-image.ts'
import { SimDisk } from '../../lib/sim/disk/disk.ts'
import { SimulatedDrive } from '../../lib/sim/disk/disk-settings.ts'
import type { SimLevel } from '../../lib/sim/disk/sim-level.ts'
import { SimTableDirectory } from '../../lib/sim/disk/sim-table-directory.ts'
import { toStateError } from '../../lib/storage/files/compat/state-database.ts'
import { initialLogStart } from '../../lib/storage/log/create-log.ts'
import { toOpenError, writeError } from '../../lib/storage/log/errors.ts'
import type { MetadataSlots } from '../../lib/storage/log/metadata/format.ts'
import { RowBatch } from '../../lib/storage/lsm/batch.ts'
import { bootstrapResult } from '../helpers/log/log-blocks.ts'
import { mountLog, simParts } from '../helpers/log/log-restarts.ts'
import { key, keysIn, put, SimDiskHarness, synced, unsynced } from '../helpers/log/sim-disk-harness.ts'
import { logSuite } from '../helpers/suites/log.ts'
import { machineSuite } from '../helpers/suites/machine.ts'
import { hurried } from '../helpers/time/auto-advancing-time.ts'
import { VirtualTime } from '../helpers/time/virtual-time.ts'
import { kvRig } from '../state/kv/harness.ts'

const runs = Number(process.env['FC_RUNS'] ?? 60)
const seeds = Array.from({ length: 40 }, (_, seed) => seed)
const everything = { gte: new Uint8Array(0), lt: new Uint8Array(4).fill(255) }

/** The different sets of keys that the next opening finds, over all seeds. */
function endings(story: (harness: SimDiskHarness) => readonly string[]): string[] {
  const found = new Set(seeds.map(seed => story(new SimDiskHarness(seed)).join(' ')))
  return [...found].toSorted()
}

t.test('a power failure loses any unsynced writes, a killed process none', async t => {
  const story = (powerCut: boolean) => (harness: SimDiskHarness) => {
    const level = harness.level()
    harness.wait(level.batch(put('a'), unsynced))
    harness.wait(level.batch(put('b'), synced))
    harness.wait(level.batch(put('c', 'd'), unsynced))
    harness.wait(level.batch(put('e'), unsynced))
    harness.crash(powerCut)
    return keysIn(harness, harness.level())
  }
  t.same(
    endings(story(true)),
    ['a b', 'a b c d', 'a b c d e', 'a b e', 'b', 'b c d', 'b c d e', 'b e'],
    'a sync also covers earlier writes, unless they are in an older file'
  )
  t.same(endings(story(false)), ['a b c d e'])
})

t.test('unsynced writes in an older file never replace newer values', async t => {
  const story = (harness: SimDiskHarness): string[] => {
    const level = harness.level()
    harness.wait(level.batch([...put('a'), { type: 'put', key: key('b'), value: key('old') }], unsynced))
    harness.wait(level.batch(put('b'), synced))
    harness.crash(true)
    const next = harness.level()
    t.same(harness.wait(next.get(key('b'))), key('value of b'))
    return keysIn(harness, next)
  }
  t.same(endings(story), ['a b', 'b'])
})

t.test('a write in progress at a crash is complete or absent', async t => {
  const story = (powerCut: boolean) => (harness: SimDiskHarness) => {
    const level = harness.level()
    level.batch(put('a', 'b'), synced)
    level.batch(put('c', 'd'), synced)
    harness.crash(powerCut)
    return keysIn(harness, harness.level())
  }
  t.same(endings(story(true)), ['', 'a b', 'a b c d', 'c d'])
  t.same(endings(story(false)), ['', 'a b', 'a b c d'], 'they are written in order')
})

t.test('closing does not sync, and opening makes everything it finds durable', async t => {
  const story = (opened: boolean) => (harness: SimDiskHarness) => {
    const level = harness.level()
    harness.wait(level.batch(put('a'), unsynced))
    harness.wait(level.close())
    if (opened) harness.level()
    harness.crash(true)
    return keysIn(harness, harness.level())
  }
  t.same(endings(story(false)), ['', 'a'])
  t.same(endings(story(true)), ['a'])
})

t.test('unsynced writes of a killed process can be lost by a later power failure', async t => {
  const story = (harness: SimDiskHarness): string[] => {
    harness.wait(harness.level().batch(put('a'), unsynced))
    harness.crash(false)
    harness.crash(true)
    return keysIn(harness, harness.level())
  }
  t.same(endings(story), ['', 'a'])
})

t.test('writes after a failed append succeed, but may be lost at the next opening', async t => {
  const story = (knob: 'full' | 'ioErrorChance', crash: boolean) => (harness: SimDiskHarness) => {
    const { settings } = harness.disk
    const level = harness.level()
    harness.wait(level.batch(put('a'), synced))
    if (knob === 'full') settings.full = true
    else settings.ioErrorChance = 1
    t.match(harness.error(level.batch(put('b'), synced)), { code: 'LEVEL_IO_ERROR' })
    Object.assign(settings, { full: false, ioErrorChance: 0 })
    harness.wait(level.batch(put('c'), synced))
    harness.wait(level.batch(put('d'), synced))
    t.same(keysIn(harness, level), ['a', 'c', 'd'], 'reads see the successful writes')
    if (crash) harness.crash(false)
    else harness.wait(level.close())
    return keysIn(harness, harness.level())
  }
  t.same(endings(story('full', true)), ['a'], 'after a full disk, nothing later in the file is found')
  t.same(endings(story('full', false)), ['a'], 'closing does not help')
  t.same(endings(story('ioErrorChance', true)), ['a', 'a b c d', 'a c d'])
})

t.test('writes after reopening at the first error are not lost', async t => {
  const story = (harness: SimDiskHarness): string[] => {
    const level = harness.level()
    harness.disk.settings.full = true
    t.ok(harness.error(level.batch(put('a'), synced)))
    harness.wait(level.close())
    harness.disk.settings.full = false
    harness.wait(harness.level().batch(put('b'), synced))
    harness.crash(true)
    return keysIn(harness, harness.level())
  }
  t.same(endings(story), ['b'])
})

t.test('after a failed sync all writes fail until the database is reopened, and the failed one may exist', async t => {
  const story = (harness: SimDiskHarness): string[] => {
    const { settings } = harness.disk
    const level = harness.level()
    harness.wait(level.batch(put('a'), unsynced))
    settings.syncErrorChance = 1
    t.match(harness.error(level.batch(put('b'), synced)), { code: 'LEVEL_IO_ERROR' })
    settings.syncErrorChance = 0
    t.ok(harness.error(level.batch(put('c'), unsynced)))
    t.ok(harness.error(level.batch(put('c'), synced)))
    t.same(keysIn(harness, level), ['a'], 'reads do not see it')
    harness.wait(level.close())
    const next = harness.level()
    harness.wait(next.batch(put('d'), synced))
    return keysIn(harness, next)
  }
  t.same(endings(story), ['a b d', 'a d'])
})

t.test('only one process can open it, and errors have their codes', async t => {
  const harness = new SimDiskHarness(1)
  const level = harness.level()
  t.equal(harness.error(level.open()), null, 'opening an open database succeeds')
  const other = harness.disk.mount(harness.time.env('n1')).log()
  t.match(toOpenError('the log', harness.error(other.open())!), { fault: 'locked' })
  t.ok(harness.error(other.get(key('a'))), 'it is not open')
  harness.wait(level.close())
  t.ok(harness.error(level.get(key('a'))))
  t.equal(harness.error(other.open()), null)
  harness.disk.settings.full = true
  const refused = harness.error(other.batch(put('a'), synced))!
  t.match(writeError('the log', refused), { code: 'NO_SPACE', fate: 'unknown' })
  t.match(toStateError(refused), { code: 'NO_SPACE' })
  harness.wait(other.close())
  const opened = seeds.map(() => {
    const level = harness.disk.mount(harness.time.env('n1')).log()
    const error = harness.error(level.open())
    if (error === null) harness.wait(level.close())
    else t.match(toOpenError('the log', error), { fault: 'io', code: 'NO_SPACE' })
    return error === null
  })
  t.same(new Set(opened), new Set([true, false]), 'a full disk may refuse to open')
  t.ok(harness.disk.faultCounts['full-disk'] > 1)
})

t.test('calls of a crashed process never return', async t => {
  const harness = new SimDiskHarness(2)
  const level = harness.level()
  const ended: string[] = []
  const hear = (name: string, answer: PromiseLike<unknown>): void => {
    answer.then(
      () => ended.push(name),
      () => ended.push(name)
    )
  }
  hear('batch', level.batch(put('a'), synced))
  hear('get', level.get(key('a')))
  harness.crash(false)
  hear('late', level.batch(put('b'), synced))
  harness.time.run(1000)
  t.same(ended, [])
  t.notOk(keysIn(harness, harness.level()).includes('b'))
})

t.test('calls take as long as the settings say, and wait while the disk hangs', async t => {
  const harness = new SimDiskHarness(3, {
    writeMsMin: 1,
    writeMsMax: 2,
    syncMsMin: 5,
    syncMsMax: 6,
    readMsMin: 3,
    readMsMax: 4
  })
  const level = harness.level()
  const took = (start: () => PromiseLike<unknown>): number => {
    const before = harness.time.now
    harness.wait(start())
    return harness.time.now - before
  }
  const within = (ms: number, min: number, max: number): void => {
    t.ok(ms >= min && ms <= max, `${ms} ms is from ${min} to ${max}`)
  }
  within(
    took(() => level.batch(put('a'), unsynced)),
    1,
    2
  )
  within(
    took(() => level.batch(put('a'), synced)),
    6,
    8
  )
  within(
    took(() => level.get(key('a'))),
    3,
    4
  )
  harness.disk.settings.slowFactor = 10
  within(
    took(() => level.batch(put('a'), synced)),
    60,
    80
  )
  harness.disk.settings.slowFactor = 1
  const answer = level.batch(put('a'), synced)
  harness.disk.settings.hungUntil = harness.time.now + 500
  const until = harness.disk.settings.hungUntil
  harness.wait(answer)
  t.equal(harness.time.now, until)
  within(
    took(() => level.get(key('a'))),
    3,
    4
  )
  t.same([harness.disk.faultCounts['slow-disk'], harness.disk.faultCounts['hung-disk']], [1, 1])
})

t.test('batches and iterators behave like those of LevelDB', async t => {
  const harness = new SimDiskHarness(4)
  const level = harness.level()
  const bytes = key('mine')
  const written = level.batch(
    [
      { type: 'put', key: key('b'), value: bytes },
      { type: 'put', key: key('a'), value: bytes },
      { type: 'put', key: key('c'), value: bytes },
      { type: 'del', key: key('a') }
    ],
    synced
  )
  bytes.fill(0)
  harness.wait(written)
  t.same(harness.wait(level.get(key('b'))), key('mine'), 'bytes are copied')
  const cursor = level.iterator({ ...everything, highWaterMarkBytes: 1 })
  harness.wait(level.batch([...put('d'), { type: 'del', key: key('b') }], synced))
  t.same(harness.wait(cursor.nextv(10)), [[key('b'), key('mine')]], 'limited in bytes')
  t.same(harness.wait(cursor.nextv(10)), [[key('c'), key('mine')]], 'a snapshot from the creation of the iterator')
  t.same(harness.wait(cursor.nextv(10)), [])
  harness.wait(cursor.close())
  t.same(harness.wait(level.getMany([key('d'), key('b'), key('c')])), [key('value of d'), undefined, key('mine')])
})

t.test('iterators return the same entries as a sorted array', async t => {
  const names = fc.string({ unit: fc.constantFrom('a', 'b', '\0', 'ÿ'), maxLength: 3 })
  const property = fc.property(
    fc.array(fc.tuple(fc.boolean(), names), { maxLength: 200, size: 'max' }),
    names,
    names,
    fc.integer({ min: 1, max: 7 }),
    (changes, gte, lt, size) => {
      const harness = new SimDiskHarness(5)
      const level = harness.level()
      const model = new Set<string>()
      const latin = (name: string): Uint8Array => Buffer.from(name, 'latin1')
      const operations = changes.map(([isPut, name]) => {
        if (isPut) model.add(name)
        else model.delete(name)
        return isPut
          ? ({ type: 'put', key: latin(name), value: latin(name) } as const)
          : ({ type: 'del', key: latin(name) } as const)
      })
      harness.wait(level.batch(operations, synced))
      const expected = [...model].filter(name => name >= gte && name < lt).toSorted()
      const range = { gte: latin(gte), lt: latin(lt), highWaterMarkBytes: 20 }
      const cursor = level.iterator(range)
      const found: string[] = []
      for (;;) {
        const entries = harness.wait(cursor.nextv(size))
        if (entries.length === 0) break
        for (const [name] of entries) found.push(Buffer.from(name).toString('latin1'))
      }
      return found.join('|') === expected.join('|')
    }
  )
  fc.assert(property, { numRuns: runs })
  t.pass(`${runs} databases`)
})

type Step =
  | { readonly kind: 'write'; readonly sync: boolean; readonly keys: number; readonly wait: boolean }
  | { readonly kind: 'wait'; readonly ms: number }
  | { readonly kind: 'reopen' | 'kill' | 'cut' }
  | { readonly kind: 'errors'; readonly io: number; readonly sync: number; readonly full: boolean }

const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 8,
    arbitrary: fc.record({
      kind: fc.constant('write' as const),
      sync: fc.boolean(),
      keys: fc.integer({ min: 1, max: 3 }),
      wait: fc.boolean()
    })
  },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('wait' as const), ms: fc.integer({ min: 0, max: 3 }) }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constantFrom('reopen' as const, 'kill' as const, 'cut' as const) }) },
  {
    weight: 1,
    arbitrary: fc.record({
      kind: fc.constant('errors' as const),
      io: fc.constantFrom(0, 0.3),
      sync: fc.constantFrom(0, 0.3),
      full: fc.boolean()
    })
  }
)

/** The keys of one write, and whether it must still exist. */
interface Written {
  readonly keys: readonly string[]
  /** Synced and successful, without an earlier error since the database was opened. */
  kept: boolean
}

class Comparison {
  readonly #harness: SimDiskHarness
  #level: SimLevel
  readonly #written: Written[] = []
  #sound = true
  #number = 0

  constructor(seed: number) {
    this.#harness = new SimDiskHarness(seed)
    this.#level = this.#harness.level()
  }

  take(step: Step): void {
    const harness = this.#harness
    const { settings } = harness.disk
    if (step.kind === 'write') this.#write(step)
    else if (step.kind === 'wait') harness.time.run(step.ms)
    else if (step.kind === 'errors') {
      Object.assign(settings, { ioErrorChance: step.io, syncErrorChance: step.sync, full: step.full })
    } else {
      if (step.kind === 'reopen') harness.wait(this.#level.close())
      else harness.crash(step.kind === 'cut')
      Object.assign(settings, { ioErrorChance: 0, syncErrorChance: 0, full: false })
      this.#sound = true
      this.#level = harness.level()
      this.#check()
    }
  }

  #write({ sync, keys, wait }: Extract<Step, { kind: 'write' }>): void {
    const number = this.#number++
    const written: Written = { keys: Array.from({ length: keys }, (_, at) => `${number}-${at}`), kept: false }
    this.#written.push(written)
    const answer = this.#level.batch(put(...written.keys), sync ? synced : unsynced)
    const sound = (): boolean => this.#sound
    answer.then(
      () => {
        if (sync && sound()) written.kept = true
      },
      () => {
        this.#sound = false
      }
    )
    if (wait) this.#harness.error(answer)
  }

  #check(): void {
    const found = new Set(keysIn(this.#harness, this.#level))
    for (const { keys, kept } of this.#written) {
      const there = keys.filter(name => found.has(name)).length
      if (there !== 0 && there !== keys.length) throw new Error(`half of ${keys.join()} is there`)
      if (kept && there === 0) throw new Error(`${keys.join()} was synced and is gone`)
    }
    // Everything that an opening finds is durable.
    for (const each of this.#written) each.kept = found.has(each.keys[0]!)
  }
}

t.test('after crashes and errors at any point, synced writes exist, and each write is complete or absent', async t => {
  const property = fc.property(fc.nat(), fc.array(step, { maxLength: 40, size: 'max' }), (seed, steps) => {
    const comparison = new Comparison(seed)
    for (const each of [...steps, { kind: 'cut' } as const]) comparison.take(each)
  })
  fc.assert(property, { numRuns: runs * 3 })
  t.pass(`${runs * 3} stories`)
})

t.test('after a power failure a metadata slot is old, new or torn, also if a later sync succeeds', async t => {
  const sector = (fill: number): Uint8Array => new Uint8Array(512).fill(fill)
  const story = (seed: number, fail: boolean): string => {
    const harness = new SimDiskHarness(seed, { tornChance: 0.3 })
    const mount = (): MetadataSlots => harness.disk.mount(harness.time.env('n1')).metadataSlots()
    const slots = mount()
    t.same(
      harness.call(done => slots.read(done)),
      [null, null]
    )
    harness.call<void>(done => slots.write(0, sector(1), done))
    harness.disk.settings.syncErrorChance = fail ? 1 : 0
    const ended = (error: Error | null): void => void t.ok(fail && error !== null, 'no callback after a crash')
    if (fail) harness.outcome<void>(done => slots.write(1, sector(2), error => (ended(error), done(error))))
    else slots.write(1, sector(2), ended)
    harness.disk.settings.syncErrorChance = 0
    if (fail) harness.call<void>(done => slots.write(0, sector(3), done))
    harness.crash(true)
    const [first, second] = harness.call<readonly (Uint8Array | null)[]>(done => mount().read(done))
    t.same(first, sector(fail ? 3 : 1))
    if (second == null) return 'old'
    return second.every(byte => byte === 2) ? 'new' : 'torn'
  }
  for (const fail of [false, true]) {
    t.same(new Set(seeds.map(seed => story(seed, fail))), new Set(['old', 'new', 'torn']))
  }
})

t.test('directories and states survive a crash, until the disk is wiped', async t => {
  const harness = new SimDiskHarness(6)
  const mount = () => harness.disk.mount(harness.time.env('n1'))
  const mounted = mount()
  harness.call<void>(done => mounted.prepare(done))
  harness.call<void>(done => mounted.directory.create('state-1', done))
  const state = mounted.state('state-1')
  harness.call<void>(done => state.open(done))
  const batch = new RowBatch()
  batch.put(key('a'), key('1'))
  harness.call<void>(done => state.write(batch, true, done))
  harness.crash(true)
  const next = mount()
  t.same(
    harness.call(done => next.directory.list(done)),
    ['state-1']
  )
  const again = next.state('state-1')
  harness.call<void>(done => again.open(done))
  t.same(again.get(Buffer.from('a')), key('1'))
  harness.call<void>(done => again.close(done))
  harness.call<void>(done => next.directory.remove('state-1', done))
  const fresh = next.state('state-1')
  harness.call<void>(done => fresh.open(done))
  t.equal(fresh.get(Buffer.from('a')), undefined, 'removed with its directory')
  harness.disk.wipe()
  t.same(
    harness.call(done => mount().directory.list(done)),
    []
  )
  t.equal(harness.disk.faultCounts['wiped-disk'], 1)
})

t.test('reads of a state fail for a while, and those of a lost sector for good', async t => {
  const harness = new SimDiskHarness(8)
  const { disk } = harness
  const directory = new DirectoryImage()
  disk.states.set('state-1', directory)
  const file = directory.create('1.table')
  file.append(new Uint8Array(10_000).fill(7))
  const drive = new SimulatedDrive(disk.settings, disk.faultCounts, harness.random, () => 0)
  const parts = { image: directory, drive, alive: () => true, issued: () => {}, took: () => {} }
  const reader = new SimTableDirectory(parts).open('1.table')
  const readableAt = (): number[] =>
    [0, 4096, 8192].filter(at => {
      try {
        return reader.read(new Uint8Array(100), at) === 100
      } catch (error) {
        t.match(error, { code: 'EIO' })
        return false
      }
    })
  disk.settings.readErrorChance = 1
  t.same(readableAt(), [])
  disk.settings.readErrorChance = 0
  t.same(readableAt(), [0, 4096, 8192])
  t.notOk(disk.hasLostSector)
  t.ok(disk.loseSector(below => (below === 3 ? 1 : 0)))
  t.same(readableAt(), [0, 8192])
  t.ok(disk.hasLostSector)
  t.match(disk.faultCounts, { 'read-error': 4, 'io-error': 0 })
  t.equal(disk.rejectedWrites, 0, 'a node may continue after a failed read')
  file.empty()
  t.notOk(disk.hasLostSector, 'what is written anew can be read')
})

t.test('the saved state of a machine in memory is replaced as a whole, and is lost with its disk', async t => {
  const load = (harness: SimDiskHarness): Uint8Array | null =>
    harness.call(done => harness.disk.mount(harness.time.env('n1')).stateFile('state-1').load(done))
  const story = (harness: SimDiskHarness): string[] => {
    const { disk, time } = harness
    const mounted = disk.mount(time.env('n1'))
    const file = mounted.stateFile('state-1')
    t.equal(load(harness), null)
    const from = time.now
    harness.call<void>(done => file.save([key('first')], done))
    t.ok(time.now > from, 'it takes time')
    let isSaved = false
    file.save([key('second')], () => (isSaved = true))
    let events = harness.below(8)
    time.until(() => isSaved || events-- === 0)
    harness.crash(true)
    return [Buffer.from(load(harness)!).toString()]
  }
  t.same(endings(story), ['first', 'second'])

  const harness = new SimDiskHarness(9, { ioErrorChance: 1 })
  const { disk, time } = harness
  const file = disk.mount(time.env('n1')).stateFile('state-1')
  t.match(harness.outcome<void>(done => file.save([key('a')], done)).error, { code: 'EIO' })
  t.equal(disk.rejectedWrites, 1)
  disk.settings.ioErrorChance = 0
  harness.call<void>(done => file.save([key('b')], done))
  t.same(load(harness), key('b'))
  harness.call<void>(done => disk.mount(time.env('n1')).directory.remove('state-1', done))
  t.equal(load(harness), null, 'removed with its directory')
  harness.call<void>(done =>
    disk
      .mount(time.env('n1'))
      .stateFile('state-1')
      .save([key('c')], done)
  )
  disk.wipe()
  t.equal(load(harness), null)
})

t.test('the same seed and calls give the same results at the same times', async t => {
  const story = (): string => {
    const harness = new SimDiskHarness(7, { ioErrorChance: 0.2, syncErrorChance: 0.1 })
    const told: string[] = []
    for (let run = 0; run < 10; run++) {
      const level = harness.disk.mount(harness.time.env('n1')).log() as SimLevel
      told.push(String(harness.error(level.open())))
      for (let number = 0; number < 10; number++) {
        told.push(`${harness.error(level.batch(put(`${run}${number}`), synced))?.message} ${harness.time.now}`)
      }
      harness.crash(run % 2 === 0)
    }
    return told.join('\n')
  }
  t.equal(story(), story())
})

machineSuite(t, 'the key-value machine on a simulated disk', async () => {
  const time = new VirtualTime(9)
  const disk = new SimDisk({ random: part => new Random(9, part), now: () => time.now })
  const env = hurried(time, 'n1')
  const chance = new Random(9, 'crash')
  return kvRig({
    store: stateName => disk.mount(env).state(stateName),
    env,
    crash: () => {
      disk.settings.powerCut = true
      disk.crash(below => chance.below(below))
    },
    remove: () => {}
  })
})

t.test('the log on a simulated disk', async t => {
  logSuite(
    t,
    async hotBytesMax => {
      const time = new VirtualTime(8)
      const disk = new SimDisk({ random: part => new Random(8, part), now: () => time.now })
      return {
        mount: () => mountLog(simParts(disk, hurried(time, 'n1')), null, hotBytesMax),
        end: async () => undefined
      }
    },
    initialLogStart(bootstrapResult),
    runs
  )
})
