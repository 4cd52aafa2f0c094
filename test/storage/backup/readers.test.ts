// The readers of names, listings and lineage accept what the writers produce, and never misread or
// crash on anything else.
import fc from 'fast-check'
import { t } from 'tap'
import { claimGeneration, readBackupHead, readLineage } from '../../../lib/backup/objects/lineage.ts'
import {
  headName,
  logName,
  ownerName,
  partName,
  readLogNames,
  readStateNames,
  secondLayoutOf,
  stateDirectory
} from '../../../lib/backup/objects/object-names.ts'
import { readListPage } from '../../../lib/backup/stores/s3-store.ts'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { UsageError } from '../../../lib/base/errors/usage-error.ts'
import { realEnv } from '../../../lib/base/process/real-env.ts'
import { MemoryBucket } from '../../helpers/sim/object-store.ts'

const generation = { cluster: 'a'.repeat(32), number: 3 }
const count = fc.oneof(fc.nat(30_000), fc.integer({ min: 0, max: 10 ** 15 - 1 }))
const chain = fc.nat(2 ** 32 - 1)
const logArb = fc
  .record({
    first: count,
    length: fc.nat(200_000),
    time: count,
    slackMs: count,
    previousChain: chain,
    chain,
    bytes: count
  })
  .map(({ length, ...log }) => ({ ...log, index: log.first + length }))

/** The text with one character replaced, or cut short. */
const corruption = (text: string) =>
  fc
    .tuple(fc.nat(text.length - 1), fc.string({ maxLength: 2 }), fc.boolean())
    .map(([at, insert, isCut]) => text.slice(0, at) + (isCut ? '' : insert + text.slice(at + 1)))

t.test('the name of an object of the log is read back, and a listing from any earlier index finds it', async t => {
  fc.assert(
    fc.property(logArb, count, (log, from) => {
      const name = logName(generation, log)
      const { logPrefix, logsAfter } = secondLayoutOf(generation)
      const [read] = readLogNames([name])
      const isSame = Object.entries({ ...log, name }).every(
        ([field, value]) => read![field as keyof typeof read] === value
      )
      return isSame && name.startsWith(logPrefix) && (from >= log.index || name > logsAfter(from))
    })
  )
  t.pass()
})

t.test('a full backup is complete only with all of its parts', async t => {
  const directory = stateDirectory(generation, { index: 7, time: 8, revision: 9, chain: 10, bytes: 11 }, 12)
  const parts = [0, 1, 2, 3].map(number => directory + partName(number, number === 3))
  t.strictSame(readStateNames(parts), [
    { index: 7, time: 8, revision: 9, chain: 10, bytes: 11, parts, isComplete: true }
  ])
  fc.assert(
    fc.property(fc.subarray(parts, { maxLength: 3 }), some =>
      readStateNames(some).every(({ isComplete }) => !isComplete)
    )
  )
  fc.assert(
    fc.property(corruption(parts[3]!), name =>
      readStateNames([name]).every(({ index, time }) => Number.isInteger(index + time))
    )
  )
})

t.test('no beginning of a listing is a page', async t => {
  const bucket = new MemoryBucket()
  bucket.pageKeys = 3
  for (const name of ['a b', 'b/1', 'c&<', 'd']) bucket.objects.set(name, new Uint8Array())
  const text = Buffer.from(bucket.answer({ method: 'GET', key: '', query: { delimiter: '/' } }).bytes)
    .toString()
    .replace('>c&<<', '>c&amp;&#60;<')
  t.strictSame(readListPage(text), { keys: ['a b', 'b/', 'c&<'], token: 'c&<' })
  for (let length = 0; length < text.length; length++)
    if (readListPage(text.slice(0, length)) !== null) t.fail(`${length} characters`)
  fc.assert(fc.property(corruption(text), corrupt => void readListPage(corrupt)))
})

t.test('a corrupt record or head is refused, or still has valid fields', async t => {
  const bucket = new MemoryBucket()
  const store = bucket.reader(realEnv())
  const parent = { cluster: 'b'.repeat(32), generation: 2, index: 5 }
  await claimGeneration(store, generation.number, { cluster: generation.cluster, parent, revision: 6, time: 7 })
  t.match(await readLineage(store), [{ ...generation, parent, revision: 6, time: 7, record: 'complete' }])
  for (const name of [ownerName(generation.number), headName(generation)]) {
    const sound = bucket.objects.get(name)!
    const contents = fc.oneof(corruption(Buffer.from(sound).toString()), fc.json())
    await fc.assert(
      fc.asyncProperty(contents, async content => {
        bucket.objects.set(name, Buffer.from(content))
        try {
          const [lineage, head] = [await readLineage(store), await readBackupHead(store, generation)]
          return (
            lineage.length === 1 && [lineage[0]!.revision, head!.promised, head!.revision].every(Number.isSafeInteger)
          )
        } catch (error) {
          return error instanceof UsageError || (error instanceof StrettoError && error.code === 'CORRUPT')
        }
      })
    )
    bucket.objects.set(name, sound)
  }
})

t.test('objects without their record are not an empty place', async t => {
  const firstLayout = `${generation.cluster}/log/${['1', '2', '3'].map(digit => digit.padStart(16, '0')).join('-')}`
  const log = logName(generation, { first: 1, index: 2, time: 3, slackMs: 0, previousChain: 4, chain: 5, bytes: 6 })
  for (const name of [firstLayout, log]) {
    const bucket = new MemoryBucket()
    bucket.objects.set(name, new Uint8Array())
    t.match(await readLineage(bucket.reader(realEnv())), [{ cluster: generation.cluster, record: 'missing' }])
  }
})
