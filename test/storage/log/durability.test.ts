// What the log and the files of a data directory report as written survives a power failure in the same moment.
import { t } from 'tap'
import type { Done, Env } from '../../../lib/base/env.ts'
import type { FileSystem } from '../../../lib/base/process/file-system.ts'
import type { Persist } from '../../../lib/raft/interface.ts'
import type { LogStart } from '../../../lib/raft/types.ts'
import { AtomicStateFile } from '../../../lib/storage/files/atomic-state-file.ts'
import { blockBound, blockKey, blocksEnd } from '../../../lib/storage/log/block-index.ts'
import { initialLogStart } from '../../../lib/storage/log/create-log.ts'
import { FileDirectory } from '../../../lib/storage/log/directory.ts'
import type { LevelLog } from '../../../lib/storage/log/level-log.ts'
import { FileSlots } from '../../../lib/storage/log/metadata/file-slots.ts'
import { block, bootstrapResult, chainOf, endOf, persist } from '../../helpers/log/log-blocks.ts'
import { SimDiskHarness, synced } from '../../helpers/log/sim-disk-harness.ts'

const base = initialLogStart(bootstrapResult)
const vote = 'n2.00000000000000bb'

/** The ways in which a run gets its log. */
const starts: Record<string, (harness: SimDiskHarness) => void> = {
  'the first start': () => {},
  'a restart': harness => {
    const { log } = harness.openLog()
    harness.call<void>(done => log.close(done))
  },
  'a killed process and a power failure': harness => {
    for (const powerCut of [false, true]) {
      harness.openLog()
      harness.crash(powerCut)
    }
  }
}

interface Run {
  readonly log: LevelLog
  readonly write: (change: Partial<Persist>) => void
  readonly harness: SimDiskHarness
}

/** Each returns as soon as its last change is reported. `count` is the number of blocks that it concerns. */
const changes: Record<string, (run: Run, count: number) => void> = {
  append: ({ write }, count) => write({ blocks: chainOf(base, 1, count) }),
  'append of large blocks': ({ write }, count) => write({ blocks: chainOf(base, 1, count, Math.ceil(6e5 / count)) }),
  'group commit': ({ log, write }, count) => {
    for (const each of chainOf(base, 1, count)) log.write(persist({ blocks: [each] }), () => {})
    write({ blocks: [block(log.tail, 1)] })
  },
  truncation: ({ write }, count) => {
    write({ blocks: chainOf(base, 1, count) })
    write({ truncateAfter: 0 })
  },
  replacement: ({ write }, count) => {
    write({ blocks: chainOf(base, 1, count) })
    write({ hardState: { term: 2, vote }, truncateAfter: 0, blocks: [block(base, 2)] })
  },
  compaction: ({ log, write, harness }, count) => {
    write({ blocks: chainOf(base, 1, count) })
    harness.call<void>(done => log.advanceBase({ ...base, ...log.tail }, done))
  },
  snapshot: ({ log, write, harness }, count) => {
    write({ blocks: chainOf(base, 1, count) })
    harness.call<void>(done => log.advanceBase({ ...base, index: 1, term: 2, chain: 7, state: 2 }, done))
  },
  'snapshot whose recent log replaces the end': (run, count) => installWithLog(run, count, { ...base, state: 2 }),
  'snapshot whose recent log follows another base': (run, count) =>
    installWithLog(run, count, { ...base, index: 1, term: 2, chain: 7, state: 2 })
}

/** The metadata names the old end as acknowledged by then, so the log must lower that before it removes the blocks. */
function installWithLog({ log, write, harness }: Run, count: number, start: LogStart): void {
  write({ blocks: chainOf(base, 1, count) })
  harness.time.run(100)
  harness.call<void>(done => log.advanceBase(start, done, [block(start, 2)]))
}

for (const [start, prepare] of Object.entries(starts)) {
  const begin = (): Run => {
    const harness = new SimDiskHarness(1)
    prepare(harness)
    const { log } = harness.openLog()
    return { log, harness, write: change => harness.call<void>(done => log.write(persist(change), done)) }
  }

  t.test(`after ${start}, each term and vote is durable when it is reported`, async t => {
    const hardStates = [1, 2].flatMap(term => [null, vote].map(vote => ({ term, vote })))
    for (const [last, expected] of hardStates.entries()) {
      const { harness, write } = begin()
      for (const hardState of hardStates.slice(0, last + 1)) write({ hardState })
      t.strictSame(harness.disk.slots.durable, harness.disk.slots.cached, 'both slots are synced')
      harness.loseAll()
      t.same(harness.openLog().opened.restored.hardState, expected)
    }
  })

  t.test(`after ${start}, a change of the log is durable when it is reported, whatever its size`, async t => {
    for (const [name, change] of Object.entries(changes)) {
      for (const count of [1, 63, 64, 1_100]) {
        const run = begin()
        change(run, count)
        const reported = { base: run.log.base.index, tail: run.log.tail.chain, warnings: [] }
        run.harness.loseAll()
        const { base, tail, warnings } = run.harness.openLog().opened
        t.strictSame({ base: base.index, tail: tail.chain, warnings }, reported, `${name}, ${count} blocks`)
      }
    }
  })
}

t.test('a new log is durable before it is opened', async t => {
  const harness = new SimDiskHarness(1)
  harness.log()
  harness.loseAll()
  t.strictSame([...harness.disk.names], ['state-1'])
  t.same(harness.openLog().opened.base, base)
})

t.test('a block that a start has rejected does not return after a power failure', async t => {
  const harness = new SimDiskHarness(1)
  harness.log()
  const afterGap = block(endOf(block(base, 1)), 1)
  harness.wait(harness.level().batch([{ type: 'put', key: blockKey(afterGap), value: afterGap.bytes }], synced))
  harness.crash(false)
  harness.openLog()
  harness.loseAll()
  const keys = harness.level().keys({ gte: blockBound(0), lt: blocksEnd() })
  t.strictSame(harness.wait(keys.all()), [])
})

interface Process {
  readonly fileSystem: FileSystem
  readonly env: Env
}

/** Each system call of this process is an event of its own, so that it can end between any two. */
function startProcess({ disk, time }: SimDiskHarness, platform: NodeJS.Platform, failingSync = 0): Process {
  const env = time.env('n1')
  let syncs = 0
  const get = (target: FileSystem, name: keyof FileSystem): unknown => {
    const member: unknown = name === 'platform' ? platform : Reflect.get(target, name)
    if (typeof member !== 'function') return member
    if (name === 'accessSync') return member.bind(target)
    if (name.endsWith('sync') && ++syncs === failingSync)
      return (_fd: number, done: Done) => env.after(1, () => done(new Error('the sync has failed')))
    return (...args: unknown[]) => env.after(1, () => void Reflect.apply(member, target, args))
  }
  return { env, fileSystem: new Proxy(disk.mount(env).fileSystem, { get }) }
}

/** Something on a disk that holds a number, which is 0 at first and rises by one with each write. */
interface Counter {
  readonly read: (process: Process, done: Done<number>) => void
  readonly write: (process: Process, value: number, done: Done) => void
  /** A node acts on what it reads, so a read must make that durable. */
  readonly syncsReads: boolean
}

const counters: Record<string, Counter> = {
  'a metadata slot': {
    read: ({ fileSystem }, done) =>
      new FileSlots('memory', fileSystem).read((error, [slot]) => done(error, slot?.[0] ?? 0)),
    write: ({ fileSystem }, value, done) => {
      const slots = new FileSlots('memory', fileSystem)
      slots.read(error => (error ? done(error) : slots.write(0, Uint8Array.of(value), done)))
    },
    syncsReads: true
  },
  'a state file': {
    read: ({ fileSystem, env }, done) =>
      new AtomicStateFile('state-1/machine', fileSystem, env).load((error, bytes) => done(error, bytes?.[0] ?? 0)),
    write: ({ fileSystem, env }, value, done) =>
      new AtomicStateFile('state-1/machine', fileSystem, env).save([Uint8Array.of(value)], done),
    syncsReads: true
  },
  'the name of a directory': {
    read: ({ fileSystem }, done) =>
      new FileDirectory('.', fileSystem).list((error, names) =>
        done(error, ['state-1', 'a state-1', 'b state-1', 'b'].indexOf(names.join(' ')))
      ),
    write: ({ fileSystem }, value, done) => {
      const directory = new FileDirectory('.', fileSystem)
      if (value === 1) directory.create('a', done)
      else if (value === 2) directory.rename('a', 'b', done)
      else directory.remove('state-1', done)
    },
    syncsReads: false
  }
}

for (const platform of ['linux', 'darwin'] as const) {
  for (const [name, { read, write, syncsReads }] of Object.entries(counters)) {
    const diskBefore = (value: number, seed: number): SimDiskHarness => {
      const harness = new SimDiskHarness(seed)
      harness.disk.mount(harness.time.env('n1')).stateFile('state-1')
      for (let old = 1; old < value; old++)
        harness.call<void>(done => write(startProcess(harness, platform), old, done))
      return harness
    }
    const valueOn = (harness: SimDiskHarness): number =>
      harness.call(done => read(startProcess(harness, platform), done))

    /** Ends the process after this many events of a write, and then cuts the power. */
    const interrupt = (value: number, events: number, powerCut: boolean, seed: number) => {
      const harness = diskBefore(value, seed)
      let isReported = false
      let left = events
      write(startProcess(harness, platform), value, error => (isReported = error === null))
      harness.time.until(() => isReported || left-- === 0)
      const allowed = isReported ? [value] : [value - 1, value]
      if (powerCut && seed === 0) harness.loseAll()
      else harness.crash(powerCut)
      const first = valueOn(harness)
      harness.loseAll()
      return { allowed, first, second: valueOn(harness) }
    }

    t.test(`on ${platform}, ${name} is old or new after a crash at any call, and new once reported`, async t => {
      const eventsMax = 20
      for (const value of [1, 2, 3]) {
        const outcomes = Array.from({ length: eventsMax }, (_, events) =>
          [0, 1, 2].flatMap(seed => [false, true].map(powerCut => interrupt(value, events, powerCut, seed)))
        ).flat()
        const wrong = outcomes.filter(
          ({ allowed, first, second }) => !allowed.includes(first) || !(syncsReads ? [first] : allowed).includes(second)
        )
        t.strictSame(wrong, [])
        t.strictSame(outcomes.at(-1)!.allowed, [value], 'the last crash comes after the end of the write')
      }
    })

    t.test(`on ${platform}, ${name} is either durable or reported as failed if a sync fails`, async t => {
      for (const value of [1, 2, 3]) {
        for (const failingSync of [1, 2, 3]) {
          const harness = diskBefore(value, 1)
          const { error } = harness.outcome<void>(done =>
            write(startProcess(harness, platform, failingSync), value, done)
          )
          harness.loseAll()
          if (error === null && failingSync > 1) t.equal(valueOn(harness), value)
          else t.equal(error?.message, 'the sync has failed')
        }
      }
    })
  }
}
