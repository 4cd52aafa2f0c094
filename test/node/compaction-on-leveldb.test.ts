// Log compaction on the real LevelDB, whose `compactRange` repeats level 0 for as long as a table there overlaps its
// range. Whether such tables arrive in time is a matter of chance, so these tests hold the sweep and read the tables.
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { LogCompaction } from '../../lib/node/apply/log-compaction.ts'
import { Counters } from '../../lib/node/counters.ts'
import { NodeRun } from '../../lib/node/node-run.ts'
import type { ReplicatedMachine } from '../../lib/state/replicated-machine.ts'
import { isLevelTableName, keysWithValues } from '../../lib/storage/leveldb/check-files.ts'
import { blockBound, readBlockKey } from '../../lib/storage/log/block-index.ts'
import type { Level } from '../../lib/storage/log/leveldb.ts'
import type { OpenedLog } from '../../lib/storage/log/log.ts'
import { directoryOf } from '../helpers/cluster/data-directories.ts'
import { call, chainOf, persist } from '../helpers/log/log-blocks.ts'
import { fileParts, mountLog } from '../helpers/log/log-restarts.ts'
import { FakeRaft, quickLimits } from '../helpers/node/fake-node-parts.ts'
import { until } from '../helpers/time/awaited.ts'

const logBytesMax = 20_000
const summary = { afterBlocks: 4, afterBytes: 1_000_000, span: { blocksMax: 2, bytesMax: 1_000_000 } }

/** Opens a log whose first sweep waits before its `compactRange` until the test calls `endSweep`. */
async function open(t: Test, directory: string) {
  const parts = fileParts(directory)
  const level: Level = parts.level()
  const compactRange = level.compactRange.bind(level)
  let endSweep!: (error?: Error) => void
  const held = new Promise<Error | undefined>(resolve => (endSweep = resolve))
  let isHeld = false
  level.compactRange = async (start, end) => {
    isHeld = true
    const error = await held
    if (error !== undefined) throw error
    await compactRange(start, end)
  }
  const log = await mountLog({ ...parts, level: () => level }, null, 1_000_000, { summary })
  await call<OpenedLog>(done => log.open(done))
  let closed: Promise<void> | undefined
  const close = () => (endSweep(), (closed ??= call<void>(done => log.close(done))))
  t.teardown(close)
  const raft = new FakeRaft()
  const compaction = new LogCompaction({
    run: new NodeRun(),
    raft,
    log,
    machine: { version: 1, applied: log.tail, inner: { compacted: () => {} } } as unknown as ReplicatedMachine,
    limits: { ...quickLimits, logBytesMax },
    counters: new Counters(),
    pin: () => Number.POSITIVE_INFINITY,
    compacted: () => {},
    failed: error => t.error(error)
  })
  const write = (blocks: number) =>
    call<void>(done => log.write(persist({ blocks: chainOf(log.tail, 1, blocks, 1000) }), done))
  /** Writes more than the limit of the log, and reports a flush of the state. */
  const overfill = async () => {
    await write(15)
    raft.status.commit = log.tail.index
    compaction.onFlushed(log.tail)
    // Writes are ordered, so the base and the summary are on disk after this one.
    await write(1)
  }
  // With a range that has no keys, LevelDB only turns its write buffer into a table.
  const writeTable = () => compactRange(new Uint8Array(1), new Uint8Array(1))
  const beginSweep = () => overfill().then(() => until('the sweep', () => isHeld))
  return { log, compaction, write, overfill, writeTable, beginSweep, endSweep, close }
}

/** The keys with values in each table of the log. */
function tablesOf(directory: string): Map<string, Buffer[]> {
  const names = readdirSync(join(directory, 'log')).filter(isLevelTableName)
  return new Map(names.map(name => [name, keysWithValues(readFileSync(join(directory, 'log', name)))!]))
}

t.test('no table that is written during a slow sweep overlaps its range, and compaction resumes after it', async t => {
  const directory = directoryOf(t)
  const { log, compaction, write, overfill, writeTable, beginSweep, endSweep } = await open(t, directory)
  await beginSweep()
  const rangeEnd = blockBound(log.base.index + 1)
  await writeTable()
  const earlier = tablesOf(directory)
  for (let round = 0; round < 2; round++) {
    await overfill()
    await writeTable()
  }
  const later = [...tablesOf(directory)].flatMap(([name, keys]) => (earlier.has(name) ? [] : [keys[0]!]))
  t.strictSame(
    later.map(firstKey => Buffer.compare(firstKey, rangeEnd) > 0),
    [true, true]
  )
  t.ok(log.bytes > 3 * logBytesMax)

  endSweep()
  await until('the end of the sweep', () => !log.isSweeping)
  const { summarized } = log
  compaction.compactIfDue()
  t.ok(log.bytes <= logBytesMax)
  t.ok(log.summarized > summarized)
  await write(1)
  await until('the end of the next sweep', () => !log.isSweeping)
  const blocks = [...tablesOf(directory).values()].flat().flatMap(key => readBlockKey(key)?.first ?? [])
  t.equal(Math.min(...blocks), log.base.index + 1, 'no table has a compacted block')
})

t.test('a failed sweep stops the log, and compaction resumes when the node has opened it again', async t => {
  const directory = directoryOf(t)
  const first = await open(t, directory)
  const failure = new Promise<Error>(resolve => first.log.onFailure(resolve))
  await first.beginSweep()
  await first.overfill()
  first.endSweep(new Error('the disk has failed'))
  t.match((await failure).message, 'the disk has failed')
  t.equal(first.log.isSweeping, false)
  await first.close()

  const { log, overfill } = await open(t, directory)
  await overfill()
  t.ok(log.base.index > first.log.tail.index)
})
