// The log in memory for simulations: it passes the suite, and a crash loses what a disk might lose.
import { t } from 'tap'
import { Random } from '../../../lib/base/random.ts'
import { initialLogStart } from '../../../lib/storage/log/create-log.ts'
import type { OpenedLog } from '../../../lib/storage/log/log.ts'
import { InMemoryLog, LogImage } from '../../helpers/log/in-memory-log.ts'
import { block, bootstrapResult, call, chainOf, endOf, persist } from '../../helpers/log/log-blocks.ts'
import { logSuite } from '../../helpers/suites/log.ts'
import { realEnv } from '../../helpers/time/real-time.ts'
import { VirtualTime } from '../../helpers/time/virtual-time.ts'

const base = initialLogStart(bootstrapResult)

logSuite(
  t,
  async hotBytesMax => {
    const image = new LogImage(base)
    const env = { ...realEnv, after: (_: number, wake: () => void) => cancellable(wake) }
    return {
      mount: async () => new InMemoryLog({ image, env, hotBytesMax }),
      end: async () => undefined
    }
  },
  base,
  Number(process.env['FC_RUNS'] ?? 150)
)

function cancellable(wake: () => void): () => void {
  const immediate = setImmediate(wake)
  return () => clearImmediate(immediate)
}

t.test(
  'a crash keeps durable writes and the first of the others; a truncation only together with its block',
  async t => {
    const random = new Random(7)
    const lengths = new Set<number>()
    for (let run = 0; run < 200; run++) {
      const time = new VirtualTime(run)
      const image = new LogImage(base)
      const mount = (): InMemoryLog => new InMemoryLog({ image, env: time.env('n1'), delayMs: () => 5 })
      const log = mount()
      let opened: OpenedLog | null = null
      log.open((_, result) => (opened = result))
      time.until(() => opened !== null)
      const blocks = chainOf(base, 1, 4)
      let written = 0
      log.write(persist({ hardState: { term: 1, vote: null }, blocks }), () => written++)
      time.until(() => written === 1)
      const cut = endOf(blocks[1]!)
      const fresh = [block(cut, 2), block(endOf(block(cut, 2)), 2)]
      log.write(
        persist({ hardState: { term: 2, vote: 'n1.00000000000000aa' }, truncateAfter: cut.index, blocks: fresh }),
        () => written++
      )
      log.crash(below => random.below(below))
      time.run(1000)
      t.equal(written, 1, 'a dead log answers nothing')
      const next = mount()
      next.open((_, result) => (opened = result))
      opened = null
      time.until(() => opened !== null)
      const { restored, tail } = opened!
      t.equal(restored.logIntact, true)
      t.ok(restored.hardState.term === 2 || tail.term === 1, 'term and vote come first')
      const allowed = [endOf(blocks[3]!), endOf(fresh[0]!), endOf(fresh[1]!)].map(
        ({ index, term }) => `${index}@${term}`
      )
      t.ok(allowed.includes(`${tail.index}@${tail.term}`))
      lengths.add(tail.index * 10 + tail.term)
    }
    t.equal(lengths.size, 3, 'each outcome has been seen')
  }
)

t.test('a corrupt log is not trusted, and a truncation does not lower the mark', async t => {
  const image = new LogImage(base)
  const first = new InMemoryLog({ image, env: realEnv })
  await call<OpenedLog>(done => first.open(done))
  const blocks = chainOf(base, 1, 5)
  await call<void>(done => first.write(persist({ blocks }), done))
  await call<void>(done => first.close(done))
  image.blocks.splice(3)
  const second = new InMemoryLog({ image, env: realEnv })
  const opened = await call<OpenedLog>(done => second.open(done))
  t.equal(opened.restored.logIntact, false)
  t.match(opened.warnings, [/the log ends at 6@1, but 9@1 was acknowledged/])
  await call<void>(done => second.write(persist({ truncateAfter: 1, blocks: [] }), done))
  t.equal(image.acknowledged.index, 9)
  const fresh = block(endOf(blocks[0]!), 2)
  await call<void>(done => second.write(persist({ blocks: [fresh] }), done))
  t.match(image.acknowledged, { index: 2, term: 2 }, 'a later term is more than was promised')
})

t.test('a read from disk returns no truncated entries, although they are still on disk', async t => {
  const time = new VirtualTime(1)
  const image = new LogImage(base)
  let delay = 1
  const mount = (): InMemoryLog => new InMemoryLog({ image, env: time.env('n1'), delayMs: () => delay })
  const before = mount()
  before.open(error => t.equal(error, null))
  time.run(10)
  const first = block(before.tail, 1)
  before.write(persist({ blocks: [first, block(endOf(first), 1)] }), () => {})
  time.run(10)
  const log = mount()
  log.open(error => t.equal(error, null))
  time.run(10)
  delay = 5
  log.write(persist({ truncateAfter: 1, blocks: [block(endOf(first), 2)] }), () => {})
  delay = 1
  let read: unknown = null
  log.readFromDisk(1, 1000, (_, blocks) => {
    read = blocks
  })
  time.run(2)
  t.same(read, [first])
})
