// One flipped bit in a real LevelDB directory: the log is complete, or reports the corruption. It is never shorter
// without a report.
import { copyFileSync, cpSync, readdirSync, readFileSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { Random } from '../../../lib/base/random.ts'
import type { Block } from '../../../lib/raft/types.ts'
import type { OpenedLog } from '../../../lib/storage/log/log.ts'
import { block, call, persist } from '../../helpers/log/log-blocks.ts'
import { fileParts, mountLog, temporaryDirectory } from '../../helpers/log/log-restarts.ts'

const blocksCount = 500

/**
 * A log of 2,000 records in 500 synced writes, all of it in LevelDB's write-ahead file, as a killed process leaves it.
 */
async function fill(): Promise<{ directory: string; blocks: Block[] }> {
  const live = temporaryDirectory()
  const { directory, remove } = temporaryDirectory()
  t.teardown(live.remove)
  t.teardown(remove)
  const log = await mountLog(fileParts(live.directory))
  await call<OpenedLog>(done => log.open(done))
  const blocks: Block[] = []
  for (let number = 0; number < blocksCount; number++) {
    const next = block(log.tail, 1 + Math.floor(number / 100), 4, 60)
    blocks.push(next)
    await call<void>(done => log.write(persist({ blocks: [next] }), done))
  }
  await call<void>(done => log.close(done))
  cpSync(live.directory, directory, { recursive: true })
  return { directory, blocks }
}

const filled = fill()

function walOf(directory: string): string {
  const names = readdirSync(join(directory, 'log')).filter(name => name.endsWith('.log'))
  const sizes = names.map(name => ({
    path: join(directory, 'log', name),
    size: statSync(join(directory, 'log', name)).size
  }))
  return sizes.toSorted((a, b) => b.size - a.size)[0]!.path
}

/**
 * Opens a copy that `hurt` has corrupted, and checks that the log reports what is missing and returns no altered block.
 */
async function checkCorrupt(
  t: Test,
  whole: string,
  blocks: readonly Block[],
  about: string,
  hurt: (wal: string) => void
) {
  const { directory, remove } = temporaryDirectory()
  cpSync(whole, directory, { recursive: true })
  hurt(walOf(directory))
  try {
    const log = await mountLog(fileParts(directory))
    const opened = await call<OpenedLog>(done => log.open(done)).catch((error: Error) => error)
    if (opened instanceof Error) {
      t.match(opened, { code: 'CORRUPT' }, `${about}: refuses to open`)
      return 'refused'
    }
    const { logIntact } = opened.restored
    const full = opened.tail.index === blocksCount * 4
    if (logIntact && (!full || opened.tail.chain !== blocks.at(-1)!.chain)) t.fail(`${about}: shorter, and trusted`)
    if (!logIntact && opened.warnings.length === 0) t.fail(`${about}: a corrupt log without a warning`)
    // Whatever is left must be what was written.
    for (let from = 1; from <= opened.tail.index; ) {
      const read = await call<readonly Block[] | null>(done => log.readFromDisk(from, 100_000, done))
      for (const found of read!) {
        if (found.chain !== blocks[(found.first - 1) / 4]!.chain) t.fail(`${about}: another block at ${found.first}`)
        from = found.first + found.count
      }
    }
    await call<void>(done => log.close(done))
    return logIntact ? 'whole' : 'corrupt'
  } finally {
    remove()
  }
}

t.test('a changed bit in the write-ahead file', async t => {
  const { directory, blocks } = await filled
  const random = new Random(5)
  const size = statSync(walOf(directory)).size
  t.ok(size > 150_000, 'the log is in the write-ahead file')
  const outcomes = new Map<string, number>()
  for (let run = 0; run < 24; run++) {
    const bit = run === 0 ? (size - 50) * 8 : random.below(size * 8)
    const outcome = await checkCorrupt(t, directory, blocks, `bit ${bit}`, wal => {
      const bytes = readFileSync(wal)
      bytes[bit >> 3]! ^= 1 << (bit & 7)
      writeFileSync(wal, bytes)
    })
    outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + 1)
  }
  t.ok((outcomes.get('corrupt') ?? 0) > 12, JSON.stringify([...outcomes]))
})

t.test('a missing end or middle of the write-ahead file', async t => {
  const { directory, blocks } = await filled
  const size = statSync(walOf(directory)).size
  for (const keep of [0.2, 0.9, 0.999]) {
    const outcome = await checkCorrupt(t, directory, blocks, `cut to ${keep}`, wal =>
      truncateSync(wal, Math.floor(size * keep))
    )
    t.equal(outcome, 'corrupt')
  }
  const outcome = await checkCorrupt(t, directory, blocks, 'zeros', wal => {
    const bytes = readFileSync(wal)
    bytes.fill(0, Math.floor(size / 2), Math.floor(size / 2) + 4096)
    writeFileSync(wal, bytes)
  })
  t.equal(outcome, 'corrupt')
})

t.test('a changed bit in a table, which LevelDB does not detect', async t => {
  const { directory: inWal, blocks } = await filled
  const { directory, remove } = temporaryDirectory()
  t.teardown(remove)
  cpSync(inWal, directory, { recursive: true })
  const log = await mountLog(fileParts(directory))
  await call<OpenedLog>(done => log.open(done))
  await call<void>(done => log.close(done))
  const tables = readdirSync(join(directory, 'log')).filter(name => name.endsWith('.ldb'))
  const sizes = tables.map(name => ({ name, size: statSync(join(directory, 'log', name)).size }))
  const { name, size } = sizes.toSorted((a, b) => b.size - a.size)[0]!
  const table = join(directory, 'log', name)
  const sound = `${table}.sound`
  copyFileSync(table, sound)
  const random = new Random(6)
  let seen = 0
  for (let run = 0; run < 10; run++) {
    const bit = random.below(Math.floor(size * 0.9) * 8)
    const outcome = await checkCorrupt(t, directory, blocks, `table bit ${bit}`, wal => {
      const target = join(wal, '..', name)
      const bytes = readFileSync(sound)
      bytes[bit >> 3]! ^= 1 << (bit & 7)
      writeFileSync(target, bytes)
    })
    if (outcome !== 'whole') seen++
  }
  t.ok(seen > 7, `${seen} of 10 were seen`)
})
