// The objects of a generation are checked against their names and against each other.
import { t } from 'tap'
import { byPosition, listLogs, readLogObject } from '../../lib/backup/objects/catalog.ts'
import { claimGeneration, type Restorable, writeBackupHead } from '../../lib/backup/objects/lineage.ts'
import {
  type LogObject,
  logName,
  partName,
  type StateObject,
  stateDirectory
} from '../../lib/backup/objects/object-names.ts'
import { usualPace } from '../../lib/backup/pace.ts'
import { blocksOfGeneration } from '../../lib/backup/restore/read-objects.ts'
import { logLimitsAfter } from '../../lib/backup/upload/generation-writer.ts'
import { surveyGeneration } from '../../lib/backup/upload/survey.ts'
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
const complete = { kind: 'complete' } as const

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
  const { store, put } = await emptyGeneration()
  const read = async (logs: readonly LogObject[], chain: number | null = start.chain): Promise<number[]> => {
    const state: StateObject = { ...start, chain, time: 1, revision: 0, bytes: 1, parts: [], isComplete: true }
    const firsts: number[] = []
    for await (const each of blocksOfGeneration(store, { state, logs, index: logs.at(-1)!.index }))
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
  t.match((await surveyGeneration(store, upgraded, complete)).end, { index, chain, stateIndex: start.index })
})

/** A full backup, an object for each block, and a head that reports the first two of them. */
async function writtenGeneration() {
  const parts = await emptyGeneration()
  const { bucket, store, generation, put } = parts
  const putState = ({ index, chain }: Pick<StateObject, 'index' | 'chain'>): string => {
    const name = stateDirectory(generation, { index, chain, time: 1, revision: 0, bytes: 1 }, 0) + partName(0, true)
    bucket.objects.set(name, new Uint8Array(1))
    return name
  }
  putState(start)
  const logs = blocks.map(block => put([block]))
  const at = (log: number, stateIndex = start.index): Restorable => {
    const { index, chain } = logs[log]!
    return { index, chain, time: 1, stateIndex }
  }
  const head = { nonce: 1, isClosed: false, revision: 0, promised: at(1).index, restorable: at(1) }
  await writeBackupHead(store, generation, head)
  const quickly = (restorable: Restorable | null, number = generation.number) =>
    surveyGeneration(store, generation, { kind: 'quick', known: { generation: { ...generation, number }, restorable } })
  return { ...parts, logs, putState, at, quickly }
}

t.test('a quick survey lists only what follows the known position, or else that of the head', async t => {
  const { bucket, store, generation, logs, at, quickly } = await writtenGeneration()
  bucket.objects.delete(logs[1]!.name)
  t.match(await quickly(null), { end: at(3), objects: 2 })
  t.match(await quickly(at(2)), { end: at(3), objects: 1 })
  t.match(await quickly(at(2), 2), { end: at(3), objects: 2 }, 'a position in another generation says nothing')
  t.match(await quickly(at(0)), { end: at(0) }, 'a known gap overrules the head')
  t.match(await surveyGeneration(store, generation, complete), { end: at(0), promised: at(1).index })
})

t.test('a quick survey finds a new full backup, and does not replace a lost one with an older one', async t => {
  const { bucket, logs, putState, at, quickly } = await writtenGeneration()
  const newer = putState(logs[2]!)
  const stateIndex = logs[2]!.index
  t.match(await quickly(null), { end: at(3, stateIndex), objects: 1 })
  t.match(await quickly(at(3)), { end: at(3, stateIndex), objects: 0 })
  bucket.objects.delete(newer)
  t.match(await quickly(at(3, stateIndex)), { end: null, trusted: at(3, stateIndex), objects: 0 })
})

t.test('an ephemeral cluster makes a full backup after less log, unless its state is large', async t => {
  const MiB = 1_048_576
  const limitsOf = (isEphemeral: boolean): number[][] =>
    [2, 100, 1_000].map(size => {
      const { objects, bytes } = logLimitsAfter(size * MiB, usualPace, isEphemeral)
      return [objects, bytes / MiB]
    })
  t.strictSame(limitsOf(true), [
    [1_000, 16],
    [6_400, 100],
    [43_200, 1_000]
  ])
  t.strictSame(limitsOf(false), [
    [43_200, 64],
    [43_200, 100],
    [43_200, 1_000]
  ])
})
