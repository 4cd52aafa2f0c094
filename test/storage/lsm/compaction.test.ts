// A compaction holds up neither writes nor the disk, and a closed tree leaves no tables that nothing needs.
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { toPromise } from '../../../lib/base/process/to-promise.ts'
import type { TableDirectory } from '../../../lib/storage/lsm/table-directory.ts'
import { contentOf, createHarness, digest, expected, type Harness, read, withOperations } from './harness.ts'

const mebibyte = 1_048_576
const value = 'v'.repeat(40_000)
const nameOf = (at: number): string => `key ${String(at).padStart(6, '0')}`

/** The disk without its waits, which these tests do not need. `appended` is called with the size of each write. */
function unsynced(appended: (bytes: number) => void = () => {}): (directory: TableDirectory) => TableDirectory {
  return directory =>
    withOperations(directory, {
      sync: () => {},
      create: name => {
        const file = directory.create(name)
        return {
          append: bytes => {
            appended(bytes.length)
            file.append(bytes)
          },
          sync: () => {},
          close: () => file.close()
        }
      }
    })
}

/** A state of several partitions, each with newer rows. */
async function fill(harness: Harness): Promise<void> {
  await harness.write(Array.from({ length: 1_000 }, (_, at) => [nameOf(at), value]))
  await compact(harness)
  await harness.write(Array.from({ length: 100 }, (_, at) => [nameOf(at * 10), 'new']))
}

function compact({ tree }: Harness): Promise<void> {
  return toPromise(done => tree.compact(done))
}

function bytesOnDisk({ path }: Harness): number {
  return readdirSync(path).reduce((sum, name) => sum + statSync(join(path, name)).size, 0)
}

t.test('a compaction takes little space while a view keeps the old tables, and ends when it is closed', async t => {
  const harness = createHarness(unsynced())
  t.teardown(() => harness.end())
  await fill(harness)
  const before = bytesOnDisk(harness)
  const rows = digest(expected(harness.model))
  const view = harness.tree.view()
  let isOver = false
  const compaction = compact(harness).then(() => {
    isOver = true
  })
  let most = 0
  for (let write = 0; write < 40; write++) {
    await harness.write([[nameOf(write), 'newer']])
    most = Math.max(most, bytesOnDisk(harness))
  }
  t.ok(most < before + 24 * mebibyte, `${most} bytes on disk, ${before} before`)
  t.notOk(isOver)
  t.equal(digest(read(view)), rows)
  view.close()
  await compaction
  t.ok(bytesOnDisk(harness) < before + mebibyte)
  t.equal(contentOf(harness.tree), digest(expected(harness.model)))
})

t.test('no write waits until a compaction has merged the whole state', async t => {
  let written = 0
  const harness = createHarness(
    unsynced(bytes => {
      written += bytes
    })
  )
  t.teardown(() => harness.end())
  await fill(harness)
  // Merges of all partitions are due at once.
  const half = [...harness.model.keys()].filter((_, at) => at % 2 > 0)
  await harness.write(half.map((name): [string, null] => [name, null]))
  const progress = { isOver: false }
  const compaction = compact(harness).then(() => {
    progress.isOver = true
  })
  let most = 0
  let writes = 0
  for (; writes < 100 && !progress.isOver; writes++) {
    const before = written
    await harness.write([[nameOf(0), `${writes}`]])
    most = Math.max(most, written - before)
  }
  t.ok(progress.isOver, `over after ${writes} writes`)
  t.ok(most < 12 * mebibyte, `a write has waited for ${most} bytes`)
  await compaction
})

t.test('when a tree is closed, only the tables that it or an open view needs stay', async t => {
  const harness = createHarness(unsynced())
  t.teardown(() => harness.end())
  await harness.write(Array.from({ length: 100 }, (_, at) => [nameOf(at), value]))
  const rows = digest(expected(harness.model))
  const view = harness.tree.view()
  await harness.write([...harness.model.keys()].map((name): [string, null] => [name, null]))
  await harness.write([['other', 'row']])
  await compact(harness)
  await toPromise(done => harness.tree.close(done))
  t.equal(digest(read(view)), rows, 'the view can still be read')
  view.close()
  t.ok(bytesOnDisk(harness) < 100_000, `${bytesOnDisk(harness)} bytes on disk`)
  await harness.reopen()
  t.equal(contentOf(harness.tree), digest([['other', 'row']]))
})

t.test('a view that is closed after the next opening removes nothing that is in use', async t => {
  const harness = createHarness(unsynced())
  t.teardown(() => harness.end())
  await harness.write([['a', '1']])
  const view = harness.tree.view()
  await harness.write([['b', '2']])
  await compact(harness)
  await harness.reopen()
  await harness.write([['c', '3']])
  const names = readdirSync(harness.path)
  view.close()
  t.same(readdirSync(harness.path), names)
  await harness.reopen()
  t.equal(contentOf(harness.tree), digest(expected(harness.model)))
})

t.test('a merge that is abandoned when the tree is closed leaves nothing on the disk', async t => {
  const harness = createHarness(unsynced())
  t.teardown(() => harness.end())
  await fill(harness)
  const names = readdirSync(harness.path)
  const compaction = t.rejects(compact(harness), { code: 'STOPPED' })
  while (readdirSync(harness.path).length === names.length) await new Promise(resolve => setImmediate(resolve))
  await toPromise(done => harness.tree.close(done))
  await compaction
  t.same(readdirSync(harness.path), names)
  await harness.reopen()
  t.equal(contentOf(harness.tree), digest(expected(harness.model)))
})
