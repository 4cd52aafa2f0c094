// The most recent blocks of the log in memory: limited in bytes, and always including those that are not durable yet.
import fc from 'fast-check'
import { t } from 'tap'
import { memoryOfBlock } from '../../../lib/protocol/block.ts'
import { type Block, type ChainedLogId, lastIndexOf } from '../../../lib/raft/types.ts'
import { blockKey, LogBlockIndex } from '../../../lib/storage/log/block-index.ts'
import { initialLogStart } from '../../../lib/storage/log/create-log.ts'
import { RecentBlocks } from '../../../lib/storage/log/recent-blocks.ts'
import { countReachable } from '../../helpers/collect-garbage.ts'
import { block, bootstrapResult, chainOf, endOf } from '../../helpers/log/log-blocks.ts'

const base = initialLogStart(bootstrapResult)

t.test('finds the block of each entry, up to the requested bytes', async t => {
  const recent = new RecentBlocks()
  t.equal(recent.from(1, 100), null)
  const blocks = chainOf(base, 1, 200)
  for (const block of blocks) recent.push(block)
  for (const [at, block] of blocks.entries()) {
    for (let index = block.first; index <= lastIndexOf(block); index++) {
      t.equal(recent.from(index, 1)?.[0], block)
      t.equal(recent.from(index, block.bytes.length)?.length, 1)
      const two = block.bytes.length + (blocks[at + 1]?.bytes.length ?? 0)
      t.equal(recent.from(index, two)?.length, at === 199 ? 1 : 2)
    }
  }
  t.equal(recent.from(lastIndexOf(blocks[199]!) + 1, 1), null)
  t.equal(recent.from(0, 1), null)
})

t.test('drops the oldest blocks above its limit, but only durable ones', async t => {
  const blocks = chainOf(base, 1, 30)
  const index = new RecentBlocks()
  for (const block of blocks) index.push(block)
  index.trim(5_000, 0)
  t.equal(index.from(1, 1)?.[0], blocks[0])
  index.trim(5_000, lastIndexOf(blocks[9]!))
  t.equal(index.from(lastIndexOf(blocks[9]!), 1), null)
  t.equal(index.from(blocks[10]!.first, 1)?.[0], blocks[10])
  index.trim(5_000, lastIndexOf(blocks[29]!))
  t.ok(index.bytes <= 5_000 && index.bytes > 0)
  t.equal(index.from(lastIndexOf(blocks[29]!), 1)?.[0], blocks[29])
})

t.test('a dropped block is garbage collected', async t => {
  const index = new RecentBlocks()
  const large: WeakRef<object>[] = []
  const push = (previous: ChainedLogId, bodyBytes: number): ChainedLogId => {
    const next = block(previous, 1, 1, bodyBytes)
    if (bodyBytes > 1_000) large.push(new WeakRef(next))
    index.push(next)
    return endOf(next)
  }
  // One among eleven: the array is not shortened for so few.
  let last = push(base, 5_000)
  for (let at = 0; at < 10; at++) last = push(last, 1)
  t.equal(await countReachable(large), 1)
  index.trim(1_000, last.index)
  t.equal(index.from(last.index, 1)?.length, 1)
  t.equal(await countReachable(large), 0)
})

t.test('the block index behaves like an array', async t => {
  const action = fc.tuple(fc.constantFrom('push', 'push', 'push', 'cut', 'drop'), fc.nat(400))
  const property = fc.property(fc.array(action, { maxLength: 120, size: 'max' }), actions => {
    const index = new LogBlockIndex(base)
    const recent = new RecentBlocks()
    let model: Block[] = []
    let start = { index: base.index, term: base.term, chain: base.chain }
    for (const [kind, number] of actions) {
      if (kind === 'push') {
        for (let more = 0; more <= number; more++) {
          const last = model.at(-1)
          const next = block(
            last === undefined ? start : endOf(last),
            1 + Math.floor(model.length / 7),
            1 + (number % 3),
            1
          )
          model.push(next)
          index.push(blockKey(next))
          recent.push(next)
        }
      } else {
        const at = number % (model.length + 1)
        const ends = at === 0 ? start : endOf(model[at - 1]!)
        if (kind === 'cut') {
          model = model.slice(0, at)
          index.truncateAfter(ends.index)
          recent.truncateAfter(ends.index)
        } else {
          model = model.slice(at)
          start = ends
          index.dropThrough(ends)
          recent.trim(0, ends.index)
        }
      }
      let bytes = 0
      for (const {
        bytes: { length }
      } of model)
        bytes += length
      if (index.bytes !== bytes || index.end - index.firstRow !== model.length) return false
      if (recent.bytes !== model.reduce((sum, each) => sum + memoryOfBlock(each), 0)) return false
      const probe = model[number % Math.max(1, model.length)]
      if (probe === undefined) continue
      if (recent.from(probe.first, 1)?.[0] !== probe) return false
      const row = index.rowOf(lastIndexOf(probe))
      if (index.infoOf(row).chain !== probe.chain || index.termAt(probe.first) !== probe.term) return false
      if (index.beforeOf(row).chain !== probe.previousChain) return false
    }
    return true
  })
  fc.assert(property, { numRuns: 40 })
  t.pass()
})
