// The log on LevelDB: it passes the suite, and survives a crash at any write, failed writes and foreign directories.
import { t } from 'tap'
import type { Persist } from '../../../lib/raft/interface.ts'
import {
  type Block,
  type ChainedLogId,
  type HardState,
  type LogStart,
  lastIndexOf,
  type Membership
} from '../../../lib/raft/types.ts'
import { latinTextOf } from '../../../lib/sim/latin-text.ts'
import { blockKey } from '../../../lib/storage/log/block-index.ts'
import { createLog, initialLogStart } from '../../../lib/storage/log/create-log.ts'
import { LevelLog } from '../../../lib/storage/log/level-log.ts'
import type { OpenedLog } from '../../../lib/storage/log/log.ts'
import { type MetadataStore, openMetadata } from '../../../lib/storage/log/metadata/metadata-store.ts'
import type { AppliedState } from '../../../lib/storage/log/recovery.ts'
import { type CorruptBlock, scrub } from '../../../lib/storage/log/scrub.ts'
import { CrashDisk } from '../../helpers/log/crash-disk.ts'
import {
  block,
  bootstrapResult,
  call,
  chainOf,
  endOf,
  identity,
  membership,
  membershipBlock,
  persist
} from '../../helpers/log/log-blocks.ts'
import { fileParts, mountLog, openMetadataOf, temporaryDirectory } from '../../helpers/log/log-restarts.ts'
import { SimDiskHarness } from '../../helpers/log/sim-disk-harness.ts'
import { logSuite } from '../../helpers/suites/log.ts'
import { realEnv } from '../../helpers/time/real-time.ts'

const base = initialLogStart(bootstrapResult)
const runs = Number(process.env['FC_RUNS'] ?? 25)

const n2 = { key: 'n2.00000000000000bb', id: 'n2', incarnation: '00000000000000bb', address: 'h:2' }
/** Another voter can send what this node lacks. */
const pair: Membership = {
  ...base.membership,
  voters: [...base.membership.voters, n2.key],
  members: [...base.membership.members, n2]
}

t.test('on LevelDB', async t => {
  logSuite(
    t,
    async hotBytesMax => {
      const { directory, remove } = temporaryDirectory()
      return { mount: () => mountLog(fileParts(directory), null, hotBytesMax), end: async () => remove() }
    },
    base,
    runs
  )
})

t.test('on a simulated disk', async t => {
  logSuite(
    t,
    async hotBytesMax => {
      const disk = new CrashDisk(1)
      return { mount: () => mountLog(disk.mount(), null, hotBytesMax), end: async () => undefined }
    },
    base,
    runs * 4
  )
})

/** What is done in one turn: writes that are not awaited one by one. */
type Turn = readonly (Partial<Persist> | { readonly rebase: LogStart })[]

interface Point {
  readonly base: number
  readonly tail: ChainedLogId
  readonly hard: HardState
}

const vote = 'n1.00000000000000aa'

/** A story with votes, appends, cuts that are merged with other writes, compaction and an installed snapshot. */
function story(): { readonly turns: Turn[]; readonly points: Point[] } {
  const turns: Turn[] = []
  const points: Point[] = [{ base: 0, tail: end(base), hard: { term: 0, vote: null } }]
  let hard: HardState = { term: 0, vote: null }
  let from = 0
  const say = (tail: ChainedLogId, turn: Turn): void => {
    for (const write of turn) {
      if ('rebase' in write) from = write.rebase.index
      else if (write.hardState) hard = write.hardState
      const blocks = 'rebase' in write ? [] : (write.blocks ?? [])
      const last = blocks.at(-1)
      const cutTo = 'rebase' in write ? null : (write.truncateAfter ?? null)
      const before = points.at(-1)!.tail
      let after = last === undefined ? before : endOf(last)
      if (last === undefined && cutTo !== null) after = tail
      if ('rebase' in write && write.rebase.state > 1) after = end(write.rebase)
      points.push({ base: from, tail: after, hard })
    }
    turns.push(turn)
  }
  const one = chainOf(base, 1, 3)
  say(endOf(one[2]!), [{ hardState: { term: 1, vote }, blocks: [one[0]!] }, { blocks: one.slice(1) }])
  const two = chainOf(endOf(one[2]!), 2, 4)
  say(endOf(two[3]!), [{ hardState: { term: 2, vote: null } }, { blocks: two.slice(0, 2) }, { blocks: two.slice(2) }])
  const three = block(endOf(two[1]!), 3, 2)
  say(endOf(three), [{ hardState: { term: 3, vote }, truncateAfter: lastIndexOf(two[1]!), blocks: [three] }])
  const lost = chainOf(endOf(three), 3, 2)
  const four = block(endOf(three), 4)
  say(endOf(four), [
    { blocks: lost },
    { hardState: { term: 4, vote: null }, truncateAfter: lastIndexOf(three), blocks: [four] }
  ])
  say(endOf(three), [{ truncateAfter: lastIndexOf(three) }])
  const five = chainOf(endOf(three), 5, 3)
  say(endOf(five[2]!), [{ hardState: { term: 5, vote }, blocks: five }])
  say(endOf(five[2]!), [{ rebase: { ...base, ...endOf(two[0]!) } }])
  const six = chainOf(endOf(five[2]!), 5, 2)
  say(endOf(six[1]!), [{ blocks: [six[0]!] }, { rebase: { ...base, ...endOf(five[0]!) } }, { blocks: [six[1]!] }])
  // It lies within the log, which holds another record there, and below the mark.
  const snapshot = { ...base, index: lastIndexOf(six[0]!), term: 6, chain: 66, state: 2 }
  const seven = block(end(snapshot), 7)
  say(endOf(seven), [{ hardState: { term: 7, vote } }, { rebase: snapshot }, { blocks: [seven] }])
  return { turns, points }
}

function end({ index, term, chain }: ChainedLogId): ChainedLogId {
  return { index, term, chain }
}

/** Plays the story until it ends or the disk dies; returns how many of its writes were answered. */
async function play(log: LevelLog, turns: readonly Turn[], death: Promise<void>): Promise<{ answered: number }> {
  const progress = { answered: 0 }
  for (const turn of turns) {
    const writes = turn.map(write =>
      call<void>(done =>
        'rebase' in write ? log.advanceBase(write.rebase, done) : log.write(persist(write), done)
      ).then(() => void progress.answered++)
    )
    const dead = await Promise.race([Promise.all(writes).then(() => false), death.then(() => true)])
    if (dead) break
  }
  return progress
}

function isPoint(points: readonly Point[], opened: OpenedLog, answered: number): boolean {
  const found = JSON.stringify({ base: opened.base.index, tail: end(opened.tail) })
  const { term } = opened.restored.hardState
  const kept = points.slice(answered).some(({ base, tail }) => JSON.stringify({ base, tail }) === found)
  return kept && term >= points[answered]!.hard.term
}

t.test('after a crash at any write, the log is trusted and has all acknowledged entries', async t => {
  const { turns, points } = story()
  const whole = new CrashDisk(0)
  const log = await mountLog(whole.mount(), null, 1)
  const opening = whole.effects
  await call<OpenedLog>(done => log.open(done))
  await play(log, turns, new Promise(() => undefined))
  await call<void>(done => log.close(done))
  t.ok(whole.effects > 25, `${whole.effects} writes`)
  let later = 0
  for (let dieAt = 1; dieAt <= whole.effects; dieAt++) {
    for (let seed = 0; seed < 6; seed++) {
      const disk = new CrashDisk(dieAt * 100 + seed)
      disk.dieAt = dieAt
      const death = disk.death()
      const progress = { answered: 0 }
      const living = (async () => {
        const log = await mountLog(disk.mount(), null, 1)
        await call<OpenedLog>(done => log.open(done))
        Object.assign(progress, await play(log, turns, death))
      })()
      await Promise.race([death, living])
      await new Promise(resolve => setImmediate(resolve))
      if (dieAt > opening) await Promise.race([living, new Promise(resolve => setImmediate(resolve))])
      disk.crash()
      const where = `died at write ${dieAt}, seed ${seed}`
      const next = await mountLog(disk.mount(), null, 1)
      const opened = await call<OpenedLog>(done => next.open(done))
      if (opened.warnings.length > 0) t.fail(`${where}: ${opened.warnings.join('; ')}`)
      if (!opened.restored.logIntact) t.fail(`${where}: not trusted`)
      if (!isPoint(points, opened, progress.answered)) {
        t.fail(`${where}: opened at ${JSON.stringify(opened.tail)} after ${progress.answered} answers`)
      }
      if (!disk.disk.names.has(`state-${opened.base.state}`) && opened.base.state === 1) t.fail(`${where}: no state`)
      later += opened.tail.index > points[progress.answered]!.tail.index ? 1 : 0
      await call<void>(done => next.write(persist({ blocks: [block(next.tail, 9)] }), done))
      await call<void>(done => next.close(done))
      const last = await mountLog(disk.mount(), null, 1)
      const again = await call<OpenedLog>(done => last.open(done))
      if (again.tail.term !== 9 || !again.restored.logIntact) t.fail(`${where}: the reopened log is not sound`)
      await call<void>(done => last.close(done))
    }
  }
  t.ok(later > 0, 'some writes survived without having been answered')
})

t.test('a failed write closes the log, and the next opening has what is on disk', async t => {
  const { turns, points } = story()
  for (let failAt = 7; failAt <= 26; failAt++) {
    const disk = new CrashDisk(failAt)
    const log = await mountLog(disk.mount(), null, 1)
    await call<OpenedLog>(done => log.open(done))
    disk.failAt = failAt
    let answered = 0
    let refused = 0
    for (const turn of turns) {
      const writes = turn.map(write =>
        call<void>(done =>
          'rebase' in write ? log.advanceBase(write.rebase, done) : log.write(persist(write), done)
        ).then(
          () => void answered++,
          (error: Error & { code: string; fate: string }) => {
            refused++
            t.match(error, { code: 'UNAVAILABLE', fate: 'unknown', message: /cannot be written: (IO error|EIO)/ })
          }
        )
      )
      await Promise.all(writes)
    }
    t.ok(refused > 0, `write ${failAt} was refused`)
    const { blocks } = disk
    await t.rejects(
      call<void>(done => log.write(persist({ blocks: [block(log.tail, 9)] }), done)),
      { code: 'UNAVAILABLE' }
    )
    await call<void>(done => log.close(done))
    t.equal(disk.blocks, blocks, 'the log is not written after it')
    const boot = (await openMetadataOf(disk.mount())).metadata.bootNumber
    t.ok(boot >= 2)
    const next = await mountLog(disk.mount(), null, 1)
    const opened = await call<OpenedLog>(done => next.open(done))
    t.equal(opened.restored.logIntact, true)
    t.ok(isPoint(points, opened, answered))
    await call<void>(done => next.close(done))
  }
})

// An idle leader once continued with a closed log until the next write, whose caller then did not learn its fate.
t.test('a failed write of the last acknowledged id closes the log, although no request waits for it', async t => {
  const harness = new SimDiskHarness(1)
  const { log } = harness.openLog()
  const told: Error[] = []
  log.onFailure(error => told.push(error))
  harness.call<void>(done => log.write(persist({ blocks: [block(log.tail, 1)] }), done))
  // From here on only the mark of what was written is under way.
  harness.disk.settings.ioErrorChance = 1
  harness.time.run(100)
  t.match(told, [{ code: 'UNAVAILABLE', fate: 'unknown', message: /the metadata of this node cannot be written/ }])
  t.equal(told.length, 1)
  const refused = harness.outcome<void>(done => log.write(persist({ blocks: [block(log.tail, 1)] }), done))
  t.equal(refused.error, told[0])
})

t.test('overwritten blocks that reappear are detected (ABA), and a truncation causes no alarm', async t => {
  const disk = new CrashDisk(3)
  const log = await mountLog(disk.mount())
  await call<OpenedLog>(done => log.open(done))
  const shared = chainOf(base, 1, 3)
  const old = chainOf(endOf(shared[2]!), 2, 3)
  await call<void>(done => log.write(persist({ blocks: [...shared, ...old] }), done))
  const before = disk.disk.log.durable.clone()
  let end = endOf(shared[2]!)
  const fresh = old.map(({ count }) => {
    const next = block(end, 3, count)
    end = endOf(next)
    return next
  })
  await call<void>(done => log.write(persist({ truncateAfter: lastIndexOf(shared[2]!), blocks: fresh }), done))
  await call<void>(done => log.close(done))
  const whole = disk.disk.log.durable.clone()

  disk.disk.log.durable = before
  const other = await mountLog(disk.mount())
  const corrupt = await call<OpenedLog>(done => other.open(done))
  t.equal(corrupt.tail.index, lastIndexOf(fresh[2]!), 'as long as promised')
  t.equal(corrupt.tail.term, 2)
  t.equal(corrupt.restored.logIntact, false)
  t.match(corrupt.warnings, [/another record at \d+ than was acknowledged/])
  t.match(corrupt.restored.acknowledged, { term: 3, index: lastIndexOf(fresh[2]!) }, 'the mark stays')
  await call<void>(done => other.close(done))

  const index = lastIndexOf(fresh[2]!) + 5
  const applied = { term: 3, index, membership: { index, membership: pair } }
  const ahead = await mountLog(disk.mount(), (_, done) => done(null, applied))
  const behind = await call<OpenedLog>(done => ahead.open(done))
  t.match(behind.restored.acknowledged, { term: 3, index }, 'only entries that were on this disk are in its state')
  await call<void>(done => ahead.close(done))

  disk.disk.log.durable = whole
  const cut = await mountLog(disk.mount())
  await call<OpenedLog>(done => cut.open(done))
  await call<void>(done => cut.write(persist({ truncateAfter: lastIndexOf(shared[2]!) }), done))
  await call<void>(done => cut.close(done))
  const shorter = await mountLog(disk.mount())
  const opened = await call<OpenedLog>(done => shorter.open(done))
  t.equal(opened.tail.index, lastIndexOf(shared[2]!))
  t.equal(opened.restored.logIntact, true)
  await call<void>(done => shorter.close(done))
})

t.test('a single overwritten block that reappears below the flushed state is detected by its term', async t => {
  const disk = new CrashDisk(14)
  const log = await mountLog(disk.mount())
  await call<OpenedLog>(done => log.open(done))
  const writes = async (...changes: Partial<Persist>[]): Promise<void> => {
    for (const change of changes) await call<void>(done => log.write(persist(change), done))
  }
  const shared = chainOf(base, 1, 3)
  const old = block(endOf(shared[2]!), 2)
  // The later leader has a record of an earlier term where this node has one of a later term.
  const fresh = block(endOf(shared[2]!), 1)
  const rest = chainOf(endOf(fresh), 3, 4)
  await writes({ blocks: shared }, { blocks: [old] }, { truncateAfter: lastIndexOf(shared[2]!), blocks: [fresh] })
  await writes(...rest.map(next => ({ blocks: [next] })))
  const mark = endOf(rest[3]!)
  // Another voter can send the rest.
  const grown = { index: 1, membership: { ...membership, voters: [...membership.voters, 'n2.00000000000000aa'] } }
  const stateOf = (_: LogStart, done: (error: null, state: AppliedState) => void): void =>
    done(null, { ...mark, membership: grown })
  await call<void>(done => log.close(done))
  t.match(
    disk.disk.injectBitRot('log-undo', () => 0),
    { from: old.first, to: lastIndexOf(old) }
  )

  const next = await mountLog(disk.mount(), stateOf, 1)
  const opened = await call<OpenedLog>(done => next.open(done))
  t.equal(opened.restored.logIntact, false)
  t.match(opened.warnings[0], /the block that begins at 8 does not continue 7@2: the log is cut off before it/)
  t.match(opened.tail, endOf(old), 'what is left was sound once')
  t.match(opened.restored.acknowledged, mark, 'the mark stays')
  await call<void>(done =>
    next.write(persist({ truncateAfter: lastIndexOf(shared[2]!), blocks: [fresh, ...rest] }), done)
  )
  const read = await call<readonly Block[] | null>(done => next.readFromDisk(old.first, 10_000, done))
  t.same(
    read!.map(each => each.chain),
    [fresh, ...rest].map(each => each.chain)
  )
  await call<void>(done => next.close(done))
})

t.test('the log of the only voter stays as it is if acknowledged entries follow a missing block', async t => {
  const disk = new CrashDisk(15)
  const log = await mountLog(disk.mount())
  await call<OpenedLog>(done => log.open(done))
  const blocks = chainOf(base, 1, 9)
  const next = membershipBlock(endOf(blocks[8]!), 1, 2)
  await call<void>(done => log.write(persist({ blocks }), done))
  await call<void>(done => log.close(done))
  const { durable } = disk.disk.log
  durable.delete(latinTextOf(blockKey(blocks[2]!)))
  const keys = [...durable.keys()]
  const flushed = endOf(blocks[5]!)
  const reopened = await mountLog(disk.mount(), (_, done) => done(null, flushed))
  await t.rejects(
    call<OpenedLog>(done => reopened.open(done)),
    { fault: 'corrupt', message: /^the records from 4 to 6 are missing.* no other voter .* stretto recover.*$/ }
  )
  t.same([...disk.disk.log.durable.keys()], keys, 'nothing is deleted')

  // The latest membership counts, also if it follows the corruption.
  const key = blockKey(next)
  durable.set(latinTextOf(key), { key, value: next.bytes })
  const member = await mountLog(disk.mount(), (_, done) => done(null, flushed))
  const opened = await call<OpenedLog>(done => member.open(done))
  t.equal(opened.restored.logIntact, false, 'the leader sends the rest')
  t.match(opened.tail, endOf(blocks[1]!))
  await call<void>(done => member.close(done))
})

t.test('the leader repairs an untrusted log, which is trusted when the core says so', async t => {
  const disk = new CrashDisk(4)
  const log = await mountLog(disk.mount())
  await call<OpenedLog>(done => log.open(done))
  const blocks = chainOf(base, 1, 8)
  await call<void>(done => log.write(persist({ blocks }), done))
  await call<void>(done => log.close(done))
  const { durable } = disk.disk.log
  durable.delete([...durable.keys()][3]!)
  const hole = await mountLog(disk.mount())
  const opened = await call<OpenedLog>(done => hole.open(done))
  t.equal(opened.restored.logIntact, false)
  t.match(opened.warnings, [/the records from 4 to 6 are missing: the log is cut off/, /but 15@1 was acknowledged/])
  t.match(opened.tail, endOf(blocks[1]!))
  await call<void>(done => hole.write(persist({ blocks: blocks.slice(2, 4) }), done))
  await call<void>(done => hole.close(done))
  const still = await mountLog(disk.mount())
  const later = await call<OpenedLog>(done => still.open(done))
  t.equal(later.restored.logIntact, false, 'still shorter than promised')
  t.equal(later.warnings.length, 1, 'but whole')
  await call<void>(done => still.write(persist({ blocks: [block(still.tail, 2)], markIntact: true }), done))
  await call<void>(done => still.close(done))
  const well = await mountLog(disk.mount())
  t.equal((await call<OpenedLog>(done => well.open(done))).restored.logIntact, true)
  await call<void>(done => well.close(done))
})

t.test('an untrusted log stays so after a restart, even if it has come further than it was known to be', async t => {
  for (const [about, count] of [
    ['to the last known acknowledged id', 8],
    ['further', 9]
  ] as const) {
    const disk = new CrashDisk(4)
    const log = await mountLog(disk.mount())
    await call<OpenedLog>(done => log.open(done))
    const blocks = chainOf(base, 1, 9)
    await call<void>(done => log.write(persist({ blocks: blocks.slice(0, 8) }), done))
    await call<void>(done => log.close(done))
    const { durable } = disk.disk.log
    durable.delete([...durable.keys()][3]!)
    const hole = await mountLog(disk.mount())
    await call<OpenedLog>(done => hole.open(done))
    await call<void>(done => hole.write(persist({ blocks: blocks.slice(2, count) }), done))
    await call<void>(done => hole.close(done))
    const later = await mountLog(disk.mount())
    const opened = await call<OpenedLog>(done => later.open(done))
    t.equal(opened.restored.logIntact, false, about)
    t.match(opened.warnings, [/^the log was corrupt, and no leader has completed it up to \d+@1$/])
    await call<void>(done => later.write(persist({ blocks: [], markIntact: true }), done))
    await call<void>(done => later.close(done))
    const well = await mountLog(disk.mount())
    t.equal((await call<OpenedLog>(done => well.open(done))).restored.logIntact, true)
    await call<void>(done => well.close(done))
  }
})

t.test('corrupt entries that were never acknowledged are truncated and reported, and the rest is trusted', async t => {
  const disk = new CrashDisk(5)
  const log = await mountLog(disk.mount())
  await call<OpenedLog>(done => log.open(done))
  const blocks = chainOf(base, 1, 4)
  await call<void>(done => log.write(persist({ blocks: blocks.slice(0, 2) }), done))
  await call<void>(done => log.close(done))
  const slots = [...disk.disk.slots.durable] as const
  const next = await mountLog(disk.mount())
  await call<OpenedLog>(done => next.open(done))
  await call<void>(done => next.write(persist({ blocks: blocks.slice(2) }), done))
  await call<void>(done => next.close(done))
  Object.assign(disk.disk.slots.durable, slots)
  Object.assign(disk.disk.slots.cached, slots)
  const { log: database } = disk.disk
  database.durable.delete([...database.durable.keys()][3]!)
  const short = await mountLog(disk.mount())
  const opened = await call<OpenedLog>(done => short.open(done))
  t.equal(opened.restored.logIntact, true)
  t.equal(opened.warnings.length, 1)
  t.match(opened.tail, endOf(blocks[1]!))
  t.equal(database.durable.size, 3, 'what followed is deleted')
  await call<void>(done => short.close(done))
})

t.test('an intact block of another log is refused', async t => {
  const disk = new CrashDisk(12)
  const log = await mountLog(disk.mount())
  await call<OpenedLog>(done => log.open(done))
  const blocks = chainOf(base, 1, 3)
  await call<void>(done => log.write(persist({ blocks }), done))
  await call<void>(done => log.close(done))
  const stranger = block({ ...endOf(blocks[1]!), chain: 12345 }, 1, blocks[2]!.count)
  const { durable } = disk.disk.log
  durable.delete([...durable.keys()][3]!)
  const key = blockKey(stranger)
  durable.set(latinTextOf(key), { key, value: stranger.bytes })
  const next = await mountLog(disk.mount())
  const opened = await call<OpenedLog>(done => next.open(done))
  t.equal(opened.restored.logIntact, false)
  t.match(opened.warnings[0], /the block that begins at 4 does not continue 3@1/)
  t.match(opened.tail, endOf(blocks[1]!))
  await call<void>(done => next.close(done))
})

t.test('the only voter does not wait for a leader that could send what its log has lost', async t => {
  const disk = new CrashDisk(7)
  const log = await mountLog(disk.mount())
  await call<OpenedLog>(done => log.open(done))
  const [first, second] = chainOf(base, 1, 2)
  await call<void>(done => log.write(persist({ blocks: [first!] }), done))
  const before = disk.disk.log.durable.clone()
  await call<void>(done => log.write(persist({ blocks: [second!] }), done))
  await call<void>(done => log.close(done))
  disk.disk.log.durable = before
  const shorter = await mountLog(disk.mount(), (_, done) => done(null, { term: 1, index: 1 }))
  await t.rejects(
    call<OpenedLog>(done => shorter.open(done)),
    { fault: 'corrupt', message: /^the log ends at .* but .* was acknowledged, and no other voter .* stretto recover$/ }
  )
})

t.test('the state on disk must end within the log', async t => {
  const disk = new CrashDisk(6)
  const log = await mountLog(disk.mount())
  await call<OpenedLog>(done => log.open(done))
  const blocks = chainOf(base, 1, 6)
  await call<void>(done => log.write(persist({ blocks }), done))
  await call<void>(done => log.advanceBase({ ...base, ...endOf(blocks[1]!), membership: pair }, done))
  await call<void>(done => log.close(done))
  const open = async (index: number, term: number): Promise<OpenedLog> => {
    const reopened = await mountLog(disk.mount(), (asked, done) => {
      t.equal(asked.index, 3)
      done(null, { index, term })
    })
    const opened = await call<OpenedLog>(done => reopened.open(done))
    await call<void>(done => reopened.close(done))
    return opened
  }
  t.equal((await open(5, 1)).restored.logIntact, true)
  t.match((await open(2, 1)).warnings, [/the state contains only 2@1, but the log begins after 3@1/])
  t.match((await open(5, 2)).warnings, [/the state contains 5@2, but the log holds another record there/])
  t.match((await open(99, 1)).warnings, [/the state contains 99@1, but the log ends at 12@1/])
})

t.test('old blocks are not read when the log opens, but by the scrubber', async t => {
  const disk = new CrashDisk(8)
  const log = await mountLog(disk.mount())
  await call<OpenedLog>(done => log.open(done))
  const blocks = chainOf(base, 1, 9)
  await call<void>(done => log.write(persist({ blocks }), done))
  await call<void>(done => log.close(done))
  const last = lastIndexOf(blocks[8]!)
  const scrubbed = async (): Promise<{ opened: OpenedLog; found: CorruptBlock | null; read: number }> => {
    const reopened = await mountLog(disk.mount(), (_, done) => done(null, { index: last, term: 1 }), 1)
    const opened = await call<OpenedLog>(done => reopened.open(done))
    t.equal(reopened.unverified, lastIndexOf(blocks[7]!))
    let read = 0
    const found = await new Promise<CorruptBlock | null>(resolve => {
      scrub(reopened, { from: 1, upTo: reopened.unverified }, realEnv, resolve, bytes => (read += bytes), {
        bytesMax: 200,
        restMs: 0
      })
    })
    await call<void>(done => reopened.close(done))
    return { opened, found, read }
  }
  const sound = await scrubbed()
  t.equal(sound.found, null)
  t.equal(
    sound.read,
    blocks.slice(0, 8).reduce((sum, { bytes }) => sum + bytes.length, 0)
  )
  const [, row] = [...disk.disk.log.durable.entries()].find(([, { key }]) => key[0] === 2 && key[10] === 4)!
  const altered = new Uint8Array(row.value)
  altered[40]! ^= 4
  disk.disk.log.alter(latinTextOf(row.key), altered)
  const { opened, found, read } = await scrubbed()
  t.equal(opened.restored.logIntact, true)
  t.match(found, { last: 6, error: { message: 'the block of the records 4 to 6 is corrupt on disk' } })
  const before = blocks.filter(each => lastIndexOf(each) < 4)
  t.equal(
    read,
    before.reduce((sum, { bytes }) => sum + bytes.length, 0),
    'up to the corruption'
  )
})

t.test('state directories that the base record does not name are removed', async t => {
  const disk = new CrashDisk(9)
  const log = await mountLog(disk.mount())
  t.same([...disk.disk.names], ['state-1'])
  await call<OpenedLog>(done => log.open(done))
  disk.disk.names.add('state-2')
  const snapshot = { ...base, index: 50, term: 3, chain: 9, state: 2 }
  await call<void>(done => log.advanceBase(snapshot, done))
  await call<void>(done => log.close(done))
  for (const name of ['state-3', 'state-x', 'backup']) disk.disk.names.add(name)
  const all = [...disk.disk.names].toSorted()
  const unreadable = await mountLog(disk.mount(), (_, done) =>
    done(new Error('a table is corrupt'), { term: 0, index: 0 })
  )
  await t.rejects(
    call<OpenedLog>(done => unreadable.open(done)),
    { message: /a table is corrupt/ }
  )
  t.same([...disk.disk.names].toSorted(), all, 'the others may be the only copies')
  const next = await mountLog(disk.mount(), (_, done) => done(null, { term: 3, index: 50 }))
  t.match(await call<OpenedLog>(done => next.open(done)), {
    base: { index: 50, state: 2 },
    tail: { index: 50, term: 3 }
  })
  t.same([...disk.disk.names].toSorted(), ['backup', 'state-2', 'state-x'])
  await call<void>(done => next.close(done))
})

t.test('a directory that cannot be opened is refused with one line', async t => {
  const { directory: dataDir, remove } = temporaryDirectory()
  t.teardown(remove)
  const unfounded = await openMetadataOf(fileParts(dataDir))
  t.equal(unfounded.metadata.clusterId, null)
  const { level, directory } = fileParts(dataDir)
  const bare = new LevelLog({ level, metadata: unfounded, directory, env: realEnv, stateOf: null })
  await t.rejects(
    call<OpenedLog>(done => bare.open(done)),
    { fault: 'unfounded', code: 'BAD_REQUEST' }
  )

  const log = await mountLog(fileParts(dataDir))
  await call<OpenedLog>(done => log.open(done))
  const second = await mountLog(fileParts(dataDir))
  await t.rejects(
    call<OpenedLog>(done => second.open(done)),
    { fault: 'locked', message: /in use by another node of this process/ }
  )
  await call<void>(done => log.write(persist({ blocks: [block(log.tail, 1)] }), done))
  await call<void>(done => log.close(done))

  await t.rejects(
    call<MetadataStore>(done => openMetadata(fileParts(dataDir).slots, realEnv, { ...identity, id: 'n2' }, done)),
    { fault: 'foreign-id', message: 'the data directory belongs to node n1, not to n2' }
  )

  const lost = new CrashDisk(1).mount()
  const memory = await openMetadataOf(lost)
  await t.rejects(
    call<void>(done => createLog({ level, metadata: memory, directory }, bootstrapResult, done)),
    { fault: 'amnesia', code: 'CORRUPT' },
    'a log without its memory is not founded again'
  )
  await call<void>(done => memory.save({ clusterId: 'f'.repeat(32) }, done))
  const stranger = new LevelLog({ level, metadata: memory, directory, env: realEnv, stateOf: null })
  await t.rejects(
    call<OpenedLog>(done => stranger.open(done)),
    { fault: 'foreign-cluster', code: 'BAD_REQUEST' }
  )
})

t.test('an interrupted bootstrap continues; the membership is in the base record', async t => {
  const disk = new CrashDisk(2)
  disk.dieAt = 3
  const death = disk.death()
  await Promise.race([death, mountLog(disk.mount())])
  disk.crash()
  const log = await mountLog(disk.mount())
  const { restored } = await call<OpenedLog>(done => log.open(done))
  t.same(restored.memberships, [{ index: 0, membership }])
  const blocks: readonly Block[] = chainOf(log.tail, 1, 2)
  await call<void>(done => log.write(persist({ blocks }), done))
  await call<void>(done => log.close(done))
})
