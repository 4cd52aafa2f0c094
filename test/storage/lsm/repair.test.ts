// Corrupt blocks are replaced by rows from elsewhere, and until then hold up only the merges that need them.
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { isDataLoss } from '../../../lib/base/errors/error-causes.ts'
import { toPromise } from '../../../lib/base/process/to-promise.ts'
import { RowBatch } from '../../../lib/storage/lsm/batch.ts'
import type { PartitionCheck } from '../../../lib/storage/lsm/tree.ts'
import { contentOf, createHarness, digest, expected, type Harness, withOperations } from './harness.ts'

const value = 'v'.repeat(1000)
const nameOf = (at: number): string => `key ${String(at).padStart(6, '0')}`

function rows(from: number, to: number, prefix = ''): [string, string][] {
  return Array.from({ length: to - from }, (_, at) => [nameOf(from + at), `${prefix}${value}`])
}

/** Flips a bit in the first table that holds this text, the newest first. */
function spoil(harness: Harness, text: string): void {
  for (const name of readdirSync(harness.path).toSorted().toReversed()) {
    const path = join(harness.path, name)
    const bytes = readFileSync(path)
    const at = name.endsWith('.table') ? bytes.indexOf(text) : -1
    if (at < 0) continue
    bytes[at + text.length]! ^= 1
    return writeFileSync(path, bytes)
  }
  throw new Error(`no table holds ${text}`)
}

function check(harness: Harness, key: string): Promise<PartitionCheck> {
  return toPromise(done => harness.tree.check(Buffer.from(key), done))
}

/** Checks everything, and replaces what is corrupt by what `model` holds. Gives the number of corrupt ranges. */
async function repairAll(harness: Harness, model: ReadonlyMap<string, string>): Promise<number> {
  let count = 0
  for (let key: Buffer | null = Buffer.alloc(0); key !== null; ) {
    const { ranges, copied, next } = await check(harness, key.toString())
    const replacements = ranges.map(range => {
      const batch = new RowBatch()
      for (const [name, text] of model) {
        const bytes = Buffer.from(name)
        const isBehind = range.to !== null && Buffer.compare(bytes, range.to) >= 0
        if (Buffer.compare(bytes, range.from) >= 0 && !isBehind) batch.put(bytes, Buffer.from(text))
      }
      return { ...range, rows: batch.pack() }
    })
    const start = key
    if (ranges.length > 0 || copied) await toPromise(done => harness.tree.repair(start, replacements, done))
    count += ranges.length
    key = next
  }
  return count
}

t.test('corruption in base tables and in newer ones is repaired in place, and newer rows stay', async t => {
  const harness = createHarness()
  t.teardown(() => harness.end())
  await harness.write(rows(0, 10_000))
  await toPromise(done => harness.tree.compact(done))
  await harness.write(rows(5_000, 5_100, 'second '))
  await harness.write([[nameOf(5_003), null]])
  const model = new Map(harness.model)
  for (const at of [100, 5_050, 9_000]) spoil(harness, nameOf(at))
  await harness.reopen()
  t.throws(() => harness.tree.get(Buffer.from(nameOf(5_050))), { code: 'CORRUPT' })
  // Written after the rows for the repair were read.
  await harness.write([
    [nameOf(100), 'third'],
    [nameOf(5_051), null],
    ['key 000100x', 'new']
  ])
  t.equal(await repairAll(harness, model), 3)
  t.equal(harness.tree.corruption, null)
  t.equal(contentOf(harness.tree), digest(expected(harness.model)))
  await harness.reopen()
  t.equal(contentOf(harness.tree), digest(expected(harness.model)))
  t.equal(await repairAll(harness, harness.model), 0, 'nothing corrupt is left')
})

t.test('a lost table is replaced as a whole', async t => {
  const harness = createHarness()
  t.teardown(() => harness.end())
  await harness.write(rows(0, 10_000))
  await toPromise(done => harness.tree.compact(done))
  const [first] = readdirSync(harness.path).filter(name => name.endsWith('.table'))
  writeFileSync(join(harness.path, first!), '')
  await harness.reopen()
  const readable = harness.tree.rows({ from: null, to: null }, false, { passes: isDataLoss })
  t.ok(readable.next(), 'the other tables can be read')
  readable.close()
  t.equal(await repairAll(harness, harness.model), 1)
  t.equal(contentOf(harness.tree), digest(expected(harness.model)))
})

t.test('a table whose corruption a copy has made good is replaced in all parts that read it', async t => {
  const harness = createHarness(undefined, { from: Buffer.from('key '), to: Buffer.from('kez') })
  t.teardown(() => harness.end())
  await harness.write(rows(0, 10_000))
  await toPromise(done => harness.tree.compact(done))
  const long = value.repeat(5)
  await harness.write([
    ['head', long],
    [nameOf(1), long],
    [nameOf(9_999), long]
  ])
  spoil(harness, `head${long}`)
  await harness.reopen()
  t.equal(harness.tree.get(Buffer.from('head'))?.toString(), long)
  t.match(harness.tree.corruption, { code: 'CORRUPT' })
  t.equal(await repairAll(harness, harness.model), 0)
  t.equal(harness.tree.corruption, null)
  t.equal(contentOf(harness.tree), digest(expected(harness.model)))
})

t.test('disk space is freed although one table is corrupt', async t => {
  const harness = createHarness()
  t.teardown(() => harness.end())
  await harness.write(rows(0, 25_000))
  await toPromise(done => harness.tree.compact(done))
  const before = harness.tree.bytes
  spoil(harness, nameOf(12_000))
  await harness.reopen()
  const deleted = [...harness.model.keys()]
  await harness.write(deleted.map((name): [string, null] => [name, null]))
  await t.rejects(
    toPromise(done => harness.tree.compact(done)),
    { code: 'CORRUPT', message: /the block at byte \d+ in \d+\.table/ }
  )
  const onDisk = (): number => {
    return readdirSync(harness.path).reduce((sum, name) => sum + statSync(join(harness.path, name)).size, 0)
  }
  t.ok(harness.tree.bytes < before / 3, `${harness.tree.bytes} of ${before} bytes are left`)
  await harness.write([['other', 'row']])
  t.ok(onDisk() < before / 3)
  t.match(harness.tree.corruption, { code: 'CORRUPT' })
})

t.test('writes do not wait for the end of a long check', async t => {
  const harness = createHarness()
  t.teardown(() => harness.end())
  let checks = 0
  const checkAgain = (): void => {
    if (checks++ < 1_000) harness.tree.check(Buffer.alloc(0), checkAgain)
  }
  checkAgain()
  for (let at = 0; at < 30; at++) await harness.write([[nameOf(at), value]])
  t.ok(checks < 1_000, `${checks} checks`)
  t.equal(contentOf(harness.tree), digest(expected(harness.model)))
})

t.test('corruption that is gone at the next check delays nothing', async t => {
  const harness = createHarness()
  t.teardown(() => harness.end())
  await harness.write(rows(0, 100))
  spoil(harness, nameOf(50))
  await harness.reopen()
  t.equal((await check(harness, '')).ranges.length, 1)
  t.match(harness.tree.corruption, { code: 'CORRUPT' })
  spoil(harness, nameOf(50))
  t.equal((await check(harness, '')).ranges.length, 0)
  t.equal(harness.tree.corruption, null)
  await toPromise(done => harness.tree.compact(done))
})

t.test('a table that cannot be opened at present is not corrupt, one with a lost sector is', async t => {
  let refusal: string | null = null
  const harness = createHarness(directory =>
    withOperations(directory, {
      open: name => {
        const file = directory.open(name)
        const read: typeof file.read = (into, offset) => {
          if (refusal !== null) throw Object.assign(new Error('refused'), { code: refusal })
          return file.read(into, offset)
        }
        return { size: file.size, read, close: () => file.close() }
      }
    })
  )
  t.teardown(() => harness.end())
  await harness.write(rows(0, 100))
  refusal = 'EMFILE'
  await t.rejects(check(harness, ''), { code: 'UNAVAILABLE' })
  t.equal(harness.tree.corruption, null)
  refusal = 'EIO'
  t.equal((await check(harness, '')).ranges.length, 1)
  t.match(harness.tree.corruption, { message: /refused/ })
})
