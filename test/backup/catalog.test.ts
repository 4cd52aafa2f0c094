// The objects of a generation are checked against their names and against each other.
import { t } from 'tap'
import { byPosition, listLogs, readLogObject } from '../../lib/backup/objects/catalog.ts'
import { claimGeneration } from '../../lib/backup/objects/lineage.ts'
import { type LogObject, logName, type StateObject } from '../../lib/backup/objects/object-names.ts'
import { blocksOfGeneration } from '../../lib/backup/restore/read-objects.ts'
import { surveyGeneration } from '../../lib/backup/upload/generation-writer.ts'
import { concatBytes } from '../../lib/base/bytes.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { type Block, lastIndexOf } from '../../lib/raft/types.ts'
import { chainOf, endOf } from '../helpers/log/log-blocks.ts'
import { MemoryBucket } from '../helpers/sim/object-store.ts'

const cluster = 'a'.repeat(32)
const start = { index: 10, term: 1, chain: 7 }
const blocks = chainOf(start, 1, 4)
/** The same indexes in another term. */
const otherBlocks = chainOf(start, 2, 4)
const corrupt = { code: 'CORRUPT' }

async function emptyGeneration() {
  const bucket = new MemoryBucket()
  const store = bucket.reader(realEnv())
  const generation = await claimGeneration(store, 1, { cluster, parent: null, revision: 0, time: 1 })
  /** Stores the blocks as one object. `named`: where its name differs from them. */
  const put = (content: readonly Block[], named: Partial<LogObject> = {}): LogObject => {
    const bytes = concatBytes(content.map(each => each.bytes))
    const { first, previousChain } = content[0]!
    const { index, chain } = endOf(content.at(-1)!)
    const facts = { first, previousChain, index, chain, time: 1, slackMs: 0, bytes: bytes.length, ...named }
    const name = named.name ?? logName(generation, facts)
    bucket.objects.set(name, bytes)
    return { ...facts, name }
  }
  return { bucket, store, generation, put }
}

t.test('positions are ordered by their indexes, and then by their times', async t => {
  const [early, late, next] = [
    { index: 1, time: 5, chain: null },
    { index: 1, time: 6, chain: null },
    { index: 2, time: 1, chain: null }
  ]
  t.strictSame([next, late, early].toSorted(byPosition), [early, late, next])
})

t.test('an object is corrupt if it begins or ends otherwise than its name says', async t => {
  const { store, put } = await emptyGeneration()
  t.strictSame((await readLogObject(store, put(blocks))).map(endOf), blocks.map(endOf))
  const unchained = { previousChain: null, chain: null }
  for (const named of [
    { first: start.index },
    { previousChain: start.chain + 1 },
    { chain: otherBlocks.at(-1)!.chain },
    { index: lastIndexOf(blocks.at(-1)!) + 1, ...unchained }
  ])
    await t.rejects(readLogObject(store, put(blocks, named)), corrupt)
  await t.rejects(readLogObject(store, put([blocks[0]!, otherBlocks[1]!])), corrupt)
})

t.test('a restore refuses objects with a gap or of another history, and skips what overlaps', async t => {
  const { store, generation, put } = await emptyGeneration()
  const read = async (logs: readonly LogObject[], chain: number | null = start.chain): Promise<number[]> => {
    const state: StateObject = { ...start, chain, time: 1, revision: 0, bytes: 1, parts: [], isComplete: true }
    const firsts: number[] = []
    for await (const each of blocksOfGeneration(store, { generation, state, logs, index: logs.at(-1)!.index }))
      firsts.push(...each.blocks.map(({ first }) => first))
    return firsts
  }
  t.strictSame(
    await read([put(blocks.slice(0, 3)), put(blocks.slice(1))]),
    blocks.map(({ first }) => first)
  )
  await t.rejects(read([put(blocks.slice(0, 2)), put(otherBlocks.slice(2))]), corrupt)
  await t.rejects(read([put(blocks.slice(1))], null), corrupt)
})

t.test('a log in the first layout is continued with the chain value of its last block', async t => {
  const { bucket, store, generation, put } = await emptyGeneration()
  const numbers = (...each: number[]): string => each.map(number => String(number).padStart(16, '0')).join('-')
  const { index, chain } = endOf(blocks.at(-1)!)
  bucket.objects.set(`${cluster}/state/${numbers(start.index, 1, 0)}-n1/000000-end`, new Uint8Array(1))
  put(blocks, { name: `${cluster}/log/${numbers(start.index + 1, index, 1)}` })
  const upgraded = { ...generation, hasFirstLayout: true }
  t.match(await listLogs(store, upgraded, start.index), [{ index, chain: null }])
  t.match((await surveyGeneration(store, upgraded, false)).end, { index, chain, stateIndex: start.index })
})
