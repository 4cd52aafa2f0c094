// The log in memory, which tests of a node's parts use, behaves like the real one.
import { t } from 'tap'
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
