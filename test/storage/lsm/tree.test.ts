// The tree holds what was written last, in order, through merges, restarts, corruption and a full disk.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import fc from 'fast-check'
import { t } from 'tap'
import { realEnv } from '../../../lib/base/process/real-env.ts'
import { toPromise } from '../../../lib/base/process/to-promise.ts'
import { FileTableDirectory } from '../../../lib/storage/files/file-table-directory.ts'
import { RowBatch } from '../../../lib/storage/lsm/batch.ts'
import type { TableDirectory } from '../../../lib/storage/lsm/table-directory.ts'
import { Tree } from '../../../lib/storage/lsm/tree.ts'
import { contentOf, createHarness, digest, expected, type Harness, read, withOperations } from './harness.ts'

const key = fc.integer({ min: 0, max: 60 }).map(number => `k${number}`)
const change = fc.tuple(key, fc.option(fc.string({ maxLength: 12 }), { nil: null, freq: 4 }))
const step = fc.oneof(
  {
    weight: 8,
    arbitrary: fc.record({ rows: fc.array(change, { maxLength: 30, size: 'max' }), synced: fc.constant(true) })
  },
  { weight: 1, arbitrary: fc.constant('compact' as const) },
  { weight: 1, arbitrary: fc.constant('reopen' as const) }
)

t.test('reads, ranges and views give the same as a sorted map', async t => {
  await fc.assert(
    fc.asyncProperty(
      fc.array(step, { maxLength: 25, size: 'max' }),
      fc.option(key),
      fc.option(key),
      async (steps, from, to) => {
        const harness = createHarness()
        const range = { from: from ?? undefined, to: to ?? undefined }
        const views: { readonly view: ReturnType<Harness['tree']['view']>; readonly rows: [string, string][] }[] = []
        try {
          for (const each of steps) {
            if (each === 'compact') await toPromise(done => harness.tree.compact(done))
            else if (each === 'reopen') {
              for (const { view } of views.splice(0)) view.close()
              await harness.reopen()
            } else {
              views.push({ view: harness.tree.view(), rows: expected(harness.model) })
              await harness.write(each.rows, each.synced)
            }
            const view = harness.tree.view()
            t.same(read(view, range), expected(harness.model, range))
            t.same(read(view, { ...range, reverse: true }), expected(harness.model, { ...range, reverse: true }))
            view.close()
            for (const name of ['k1', 'k30', 'none'])
              t.equal(harness.tree.get(Buffer.from(name))?.toString(), harness.model.get(name))
          }
          for (const { view, rows } of views) t.same(read(view), rows, 'a view stays as it was')
        } finally {
          for (const { view } of views) view.close()
          await harness.end()
        }
      }
    ),
    { numRuns: 25 }
  )
})

/** About 12 MB in 40,000 keys, rewritten in part, so that there are partitions and runs. */
async function fill(harness: Harness): Promise<void> {
  const value = 'v'.repeat(280)
  for (let round = 0; round < 4; round++) {
    const rows = Array.from({ length: 20_000 }, (_, at): [string, string] => {
      return [`key/${(at * 7 + round * 5000) % 40_000}`, `${round} ${value}`]
    })
    await harness.write(rows)
  }
}

t.test('a merge frees the space of deleted rows and keeps all others', async t => {
  const harness = createHarness()
  t.teardown(() => harness.end())
  await fill(harness)
  await toPromise(done => harness.tree.compact(done))
  const before = harness.tree.bytes
  t.ok(readdirSync(harness.path).length > 2, 'the state has several tables')
  t.equal(contentOf(harness.tree), digest(expected(harness.model)))
  const most = [...harness.model.keys()].filter((_, at) => at % 10 > 0)
  await harness.write(most.map((name): [string, null] => [name, null]))
  await toPromise(done => harness.tree.compact(done))
  t.ok(harness.tree.bytes < before / 5, `${harness.tree.bytes} of ${before} bytes are left`)
  t.equal(contentOf(harness.tree), digest(expected(harness.model)))
})

t.test('a flipped bit makes only the rows in its block unreadable, or changes nothing and is reported', async t => {
  const harness = createHarness()
  t.teardown(() => harness.end())
  await fill(harness)
  await toPromise(done => harness.tree.close(done))
  const rows = digest(expected(harness.model))
  const unmerged = (): Tree => {
    // Nothing is merged, so that the files stay as they are.
    const runner = { run: () => {}, close: (done: () => void) => done() }
    return new Tree({ directory: new FileTableDirectory(harness.path), runner, env: realEnv() })
  }
  unmerged()
  const names = readdirSync(harness.path)
  const found = { errors: 0, reported: 0 }
  for (let at = 0; at < 60; at++) {
    const path = join(harness.path, names[at % names.length]!)
    const whole = readFileSync(path)
    const spoiled = Buffer.from(whole)
    // Half of them at the end, where the index, the filter and the footer are.
    const position = at % 2 === 0 ? Math.floor((at / 60) * whole.length) : Math.max(0, whole.length - 1 - at * 7)
    spoiled[position]! ^= 1 << (at % 8)
    writeFileSync(path, spoiled)
    try {
      const tree = unmerged()
      t.equal(contentOf(tree), rows)
      if (tree.corruption !== null) found.reported++
    } catch (error) {
      t.match(error, { code: 'CORRUPT' })
      found.errors++
    }
    writeFileSync(path, whole)
  }
  t.ok(found.errors > 10 && found.reported > 10, `${found.errors} errors, ${found.reported} reported`)
})

t.test('corruption found by a merge is reported, and all other rows can be read and written', async t => {
  const harness = createHarness()
  t.teardown(() => harness.end())
  const value = 'v'.repeat(1000)
  await harness.write(Array.from({ length: 20 }, (_, at) => [`old ${String(at).padStart(2, '0')}`, value]))
  t.equal(harness.tree.corruption, null)
  const path = join(harness.path, readdirSync(harness.path).find(name => name.endsWith('.table'))!)
  const spoiled = readFileSync(path)
  spoiled[100]! ^= 1
  writeFileSync(path, spoiled)
  let tablesMost = 0
  for (let write = 0; write < 50; write++) {
    await harness.write(['a', 'b', 'c', 'd'].map(name => [`new ${name}${write}`, value]))
    tablesMost = Math.max(tablesMost, readdirSync(harness.path).length)
  }
  t.match(harness.tree.corruption, { code: 'CORRUPT', message: /^the state is corrupt: the block at byte 0/ })
  await t.rejects(
    toPromise(done => harness.tree.compact(done)),
    { code: 'CORRUPT' }
  )
  t.ok(tablesMost < 25, `at most ${tablesMost} files`)
  t.throws(() => harness.tree.get(Buffer.from('old 00')), { code: 'CORRUPT' })
  for (const [name, expected] of harness.model) {
    if (name >= 'old 10' || name < 'old') t.equal(harness.tree.get(Buffer.from(name))?.toString(), expected)
  }
})

t.test('on a full disk a write fails as a whole, merges wait, and deletes succeed with little space', async t => {
  let room = Number.POSITIVE_INFINITY
  const limited = (directory: TableDirectory): TableDirectory =>
    withOperations(directory, {
      remove: name => {
        const file = directory.open(name)
        room += file.size
        file.close()
        directory.remove(name)
      },
      create: name => {
        const file = directory.create(name)
        return {
          append: bytes => {
            if (bytes.length > room) throw Object.assign(new Error('no space left on device'), { code: 'ENOSPC' })
            room -= bytes.length
            file.append(bytes)
          },
          sync: () => file.sync(),
          close: () => file.close()
        }
      }
    })
  const harness = createHarness(limited)
  t.teardown(() => harness.end())
  await fill(harness)
  room = 500_000
  await t.rejects(
    (async () => {
      for (;;) await fill(harness)
    })(),
    { code: 'ENOSPC' }
  )
  t.equal(contentOf(harness.tree), digest(expected(harness.model)))
  room = 2_000_000
  await harness.write([...harness.model.keys()].map((name): [string, null] => [name, null]))
  await toPromise(done => harness.tree.compact(done))
  t.equal(contentOf(harness.tree), digest([]))
  t.ok(room > 10_000_000, `${room} bytes are free again`)
  await fill(harness)
  t.equal(contentOf(harness.tree), digest(expected(harness.model)))
})

t.test('after a failed disk read, the next one succeeds', async t => {
  let refuses = false
  const harness = createHarness(directory =>
    withOperations(directory, {
      open(name) {
        const file = directory.open(name)
        const read: typeof file.read = (into, offset) => {
          if (refuses) throw Object.assign(new Error('EIO: i/o error, read'), { code: 'EIO' })
          return file.read(into, offset)
        }
        return { size: file.size, read, close: () => file.close() }
      }
    })
  )
  t.teardown(() => harness.end())
  await harness.write([['a', '1']])
  refuses = true
  t.throws(() => harness.tree.get(Buffer.from('a')), { code: 'UNAVAILABLE', message: /cannot be read: EIO/ })
  refuses = false
  t.equal(String(harness.tree.get(Buffer.from('a'))), '1')
})

t.test('a pending write is answered when the tree is closed', async t => {
  const harness = createHarness()
  const batch = new RowBatch()
  batch.put(Buffer.from('k'), Buffer.from('v'))
  const written = toPromise(done => harness.tree.write(batch, true, done))
  await Promise.all([t.rejects(written, { code: 'STOPPED' }), harness.end()])
})
