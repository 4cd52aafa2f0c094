// A corrupt block of the history costs the rows in it: the log can still be compacted, and other revisions be read.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { FileTableDirectory } from '../../../lib/storage/files/file-table-directory.ts'
import { StepRunner } from '../../../lib/storage/lsm/step-runner.ts'
import { historyKey } from '../../../lib/storage/rows/row-format.ts'
import { RowStore } from '../../../lib/storage/rows/row-store.ts'
import { env, Harness, promised, put, Records, temporaryDirectory } from './harness.ts'

/** Flips a bit in the first byte of this text, in each table that contains it outside of its index. */
function corruption(directory: string, part: Buffer): number {
  let count = 0
  for (const name of readdirSync(directory).filter(each => each.endsWith('.table'))) {
    const path = join(directory, name)
    const bytes = readFileSync(path)
    const at = bytes.indexOf(part)
    if (at < 0) continue
    bytes[at]! ^= 1
    writeFileSync(path, bytes)
    count++
  }
  return count
}

t.test('the log is compacted although a part of the history is corrupt', async t => {
  const { path, remove } = temporaryDirectory()
  t.teardown(remove)
  const keys = Array.from({ length: 300 }, (_, at) => `${'key'.repeat(30)}/${String(at).padStart(3, '0')}`)
  const log = new Records()
  const before = await new Harness(path).open()
  for (const value of ['1', '2', '3']) {
    await before.apply(log.commands(keys.map(key => put(key, value))))
    await before.flush(log.last)
  }
  await before.close()
  const [corrupt, sound] = [keys[150]!, keys[10]!]
  t.ok(corruption(path, historyKey(corrupt, 0).subarray(0, -8)) > 0)
  const after = await new Harness(path).open()
  await promised<void>(done => after.machine.prepareCompaction(log.last.index, done))
  after.machine.compacted(log.last.index)
  t.equal((await after.get(corrupt))?.value, '3', 'its entry is in another block')
  await after.apply(log.commands([put(sound, '4')]))
  await after.flush(log.last)
  t.equal((await after.get(sound))?.value, '4')
  await after.close()
})

t.test('the log is not compacted while the history cannot be read for a moment', async t => {
  const { path, remove } = temporaryDirectory()
  t.teardown(remove)
  const log = new Records()
  const before = await new Harness(path).open()
  for (const value of ['1', '2', '3']) {
    await before.apply(log.commands([put('a', value), put('b', 'x'.repeat(10_000))]))
    await before.flush(log.last)
  }
  await before.close()
  const files = new FileTableDirectory(path)
  const open = files.open.bind(files)
  let isBusy = false
  files.open = name => {
    const file = open(name)
    const read: typeof file.read = (into, offset) => {
      if (isBusy) throw Object.assign(new Error('ENOMEM: not enough memory, read'), { code: 'ENOMEM' })
      return file.read(into, offset)
    }
    return { size: file.size, read, close: () => file.close() }
  }
  const runner = () => new StepRunner(files, next => env.defer(next))
  const store = new RowStore({ env, directory: () => files, runner, cacheBytesMax: 0 })
  const after = await new Harness(path, undefined, store).open()
  const leave = () => promised<void>(done => after.machine.prepareCompaction(log.last.index, done))
  isBusy = true
  await t.rejects(leave(), { code: 'UNAVAILABLE' })
  isBusy = false
  await leave()
  await after.close()
})
