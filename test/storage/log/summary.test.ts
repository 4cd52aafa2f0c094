// An old log: a start reads its summary instead of all keys, and finds every block and all corruption nevertheless.
import { type Test, t } from 'tap'
import { type Block, type ChainedLogId, type Index, type LogId, lastIndexOf } from '../../../lib/raft/types.ts'
import { withLogDatabase } from '../../../lib/storage/leveldb/create-database.ts'
import { blockKey, summaryKey } from '../../../lib/storage/log/block-index.ts'
import { initialLogStart } from '../../../lib/storage/log/create-log.ts'
import type { LevelLog } from '../../../lib/storage/log/level-log.ts'
import type { Level } from '../../../lib/storage/log/leveldb.ts'
import { type OpenedLog, readLogId } from '../../../lib/storage/log/log.ts'
import { type CorruptBlock, scrub } from '../../../lib/storage/log/scrub.ts'
import { bootstrapResult, call, chainOf, endOf, membershipBlock, persist } from '../../helpers/log/log-blocks.ts'
import { fileParts, mountLog, temporaryDirectory } from '../../helpers/log/log-restarts.ts'
import { realEnv } from '../../helpers/time/real-time.ts'

const base = initialLogStart(bootstrapResult)
const summary = { afterBlocks: 20, afterBytes: 1_000_000, span: { blocksMax: 16, bytesMax: 1_000_000 } }

/** 301 blocks in two terms. The one in the middle makes another node the voter. */
function history(bodyBytes = 20): Block[] {
  const early = chainOf(base, 1, 150, bodyBytes)
  const change = membershipBlock(endOf(early.at(-1)!), 1, 7)
  return [...early, change, ...chainOf(endOf(change), 2, 150, bodyBytes)]
}

const blocks = history()
const tail = endOf(blocks.at(-1)!)

class OldLog {
  readonly directory: string
  /** The number of keys that the last start has read. */
  keysRead = 0

  constructor(t: Test) {
    const { directory, remove } = temporaryDirectory()
    this.directory = directory
    t.teardown(remove)
  }

  /** @param settles - False for a log as earlier releases write it. */
  async fill(content = blocks, settles = true): Promise<this> {
    await this.use(base, async log => {
      await call<void>(done => log.write(persist({ blocks: content }), done))
      if (settles) log.settle(log.tail.index)
    })
    return this
  }

  /** Opens the log beside a state that ends at `state`. */
  async use(state: LogId, work: (log: LevelLog, opened: OpenedLog) => Promise<unknown>): Promise<void> {
    const parts = fileParts(this.directory)
    const level = (): Level => this.#counted(parts.level())
    const log = await mountLog({ ...parts, level }, (_, done) => done(null, state), 1, { summary })
    this.keysRead = 0
    const opened = await call<OpenedLog>(done => log.open(done))
    try {
      await work(log, opened)
    } finally {
      await call<void>(done => log.close(done))
    }
  }

  change<T>(work: Parameters<typeof withLogDatabase<T>>[1]): Promise<T> {
    return withLogDatabase(`${this.directory}/log`, work)
  }

  #counted(level: Level): Level {
    const keys = level.keys.bind(level)
    level.keys = range => {
      const cursor = keys(range)
      const nextv = cursor.nextv.bind(cursor)
      cursor.nextv = async size => {
        const page = await nextv(size)
        this.keysRead += page.length
        return page
      }
      return cursor
    }
    return level
  }
}

async function read(log: LevelLog, from: Index, bytesMax: number): Promise<readonly Block[]> {
  return (await call<readonly Block[] | null>(done => log.readFromDisk(from, bytesMax, done)))!
}

async function chainsIn(log: LevelLog): Promise<number[]> {
  const found: Block[] = []
  for (let from = log.base.index + 1; from <= log.tail.index; from = lastIndexOf(found.at(-1)!) + 1)
    found.push(...(await read(log, from, 3_000)))
  return chainsOf(found)
}

function chainsOf(some: readonly Block[]): number[] {
  return some.map(({ chain }) => chain)
}

function scrubbed(log: LevelLog): Promise<CorruptBlock | null> {
  const pace = { bytesMax: 2_000, restMs: 0 }
  return new Promise(resolve => scrub(log, { from: 1, upTo: log.unverified }, realEnv, resolve, () => {}, pace))
}

t.test('a start reads only the keys after the summary, and restores the same log', async t => {
  const old = await new OldLog(t).fill(blocks, false)
  let whole: OpenedLog | null = null
  await old.use(tail, async (_, opened) => (whole = opened))
  t.equal(old.keysRead, blocks.length, 'the first start after an upgrade reads all keys')
  await old.use(tail, async (log, opened) => {
    t.equal(old.keysRead, 1)
    t.same(opened, whole)
    t.same(opened.restored.terms, [
      { term: 1, index: 1 },
      { term: 2, index: blocks[151]!.first }
    ])
    t.equal(opened.restored.memberships.at(-1)!.index, blocks[150]!.first)
    t.equal(
      log.bytes,
      blocks.reduce((sum, { bytes }) => sum + bytes.length, 0)
    )
    t.same(await chainsIn(log), chainsOf(blocks))
    t.equal(await scrubbed(log), null)
  })
})

t.test('each record of a span is found, and so is the end of each block', async t => {
  const old = await new OldLog(t).fill()
  await old.use(tail, async log => {
    const some = blocks.slice(130, 170)
    t.ok(some.filter(block => log.idAt(lastIndexOf(block)) === null).length > 30, 'the index does not know them')
    for (const block of some) {
      for (let index = block.first; index <= lastIndexOf(block); index++) {
        t.same(chainsOf(await read(log, index, 0)), [block.chain])
        const id = await call<ChainedLogId | null>(done => readLogId(log, index, done))
        t.same(id, index === lastIndexOf(block) ? endOf(block) : null)
      }
    }
  })
})

t.test('a compaction into a span keeps the blocks after it', async t => {
  const old = await new OldLog(t).fill()
  const rest = chainsOf(blocks.slice(41))
  await old.use(tail, async log => {
    t.equal(log.idAt(lastIndexOf(blocks[40]!)), null)
    await call<void>(done => log.advanceBase({ ...base, ...endOf(blocks[40]!) }, done))
    t.same(await chainsIn(log), rest)
  })
  await old.use(tail, async (log, { restored }) => {
    t.equal(old.keysRead, 1)
    t.equal(restored.logIntact, true)
    t.same(await chainsIn(log), rest)
  })
})

t.test('the scrub finds an old block that is corrupt, missing or of another history', async t => {
  const victim = blocks[200]!
  const [stranger] = chainOf({ ...endOf(blocks[199]!), chain: 5 }, 1, 1)
  const faults: Record<string, Parameters<OldLog['change']>[0]> = {
    corrupt: level => level.put(blockKey(victim), victim.bytes.with(40, victim.bytes[40]! ^ 1)),
    missing: level => level.del(blockKey(victim)),
    'of another history': level => level.batch().del(blockKey(victim)).put(blockKey(stranger!), stranger!.bytes).write()
  }
  for (const [name, fault] of Object.entries(faults)) {
    const old = await new OldLog(t).fill()
    await old.change(fault)
    await old.use(tail, async log => {
      const corruption = await scrubbed(log)
      t.match(corruption, { error: { code: 'CORRUPT' } }, name)
      t.ok(
        corruption!.last >= lastIndexOf(victim) && corruption!.last < blocks[217]!.first,
        'it costs at most its span'
      )
      await call<void>(done => log.advanceBase({ ...base, ...log.endBefore(0, 0, corruption!.last) }, done))
      t.equal(await scrubbed(log), null)
    })
  }
})

t.test('a summary that is corrupt, or of another log, is not used', async t => {
  const stored = await (await new OldLog(t).fill(history(21))).change(level => level.get(summaryKey()))
  const own = await (await new OldLog(t).fill()).change(level => level.get(summaryKey()))
  for (const value of [stored!, own!.with(60, own![60]! ^ 1), own!.subarray(0, 3)]) {
    const old = await new OldLog(t).fill()
    await old.change(level => level.put(summaryKey(), value))
    await old.use(tail, async (log, { warnings }) => {
      t.equal(old.keysRead, blocks.length)
      t.same(warnings, [])
      t.same(await chainsIn(log), chainsOf(blocks))
    })
  }
})

t.test('blocks that the state no longer contains are read at the start, in spite of the summary', async t => {
  const old = await new OldLog(t).fill()
  await old.change(level => level.del(blockKey(blocks[200]!)))
  await old.use(endOf(blocks[180]!), async (_, { restored }) => {
    t.equal(restored.logIntact, false)
    t.equal(restored.last.index, lastIndexOf(blocks[199]!))
  })
})

t.test('a corrupt log can be truncated anywhere', async t => {
  const old = await new OldLog(t).fill()
  const other = chainOf(endOf(blocks[40]!), 3, 2)
  await old.use({ index: tail.index, term: 9 }, async (log, { restored }) => {
    t.equal(restored.logIntact, false)
    const change = { truncateAfter: lastIndexOf(blocks[40]!), blocks: other, markIntact: true }
    await call<void>(done => log.write(persist(change), done))
  })
  await old.use(endOf(other[1]!), async (log, { warnings }) => {
    t.same(warnings, [])
    t.same(await chainsIn(log), chainsOf([...blocks.slice(0, 41), ...other]))
  })
})
