// One sector of the disk that is lost costs no more than the rows in it, wherever it is.
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { t } from 'tap'
import { isDataLoss } from '../../../lib/base/errors/error-causes.ts'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { realEnv } from '../../../lib/base/process/real-env.ts'
import { toPromise } from '../../../lib/base/process/to-promise.ts'
import { FileTableDirectory } from '../../../lib/storage/files/file-table-directory.ts'
import { RowBatch } from '../../../lib/storage/lsm/batch.ts'
import { StepRunner } from '../../../lib/storage/lsm/step-runner.ts'
import type { TableDirectory } from '../../../lib/storage/lsm/table-directory.ts'
import { Tree } from '../../../lib/storage/lsm/tree.ts'
import { createHarness, withOperations } from './harness.ts'

const sectorBytes = 4096
/** Keys outside of this range are needed at each start. */
const storedOnce = { from: Buffer.from('b'), to: Buffer.from('y') }
/** Nothing is merged, so that the files stay as they are. */
const idle = { run: () => {}, close: (done: () => void) => done() }

type Rows = ReadonlyMap<string, string>

/** Gives the keys that cannot be read. All others have their values. */
function lostKeys(directory: TableDirectory, rows: Rows): { readonly lost: string[]; readonly reported: boolean } {
  const tree = new Tree({ directory, runner: idle, env: realEnv(), storedOnce })
  const lost: string[] = []
  for (const [key, value] of rows) {
    try {
      if (tree.get(Buffer.from(key))?.toString() !== value) t.fail(`${key} has another value`)
    } catch (error) {
      if (!(error instanceof StrettoError)) throw error
      lost.push(key)
    }
  }
  const vital = tree.rows({ from: storedOnce.to, to: null }, false)
  let count = 0
  while (vital.next()) count++
  vital.close()
  t.equal(count, [...rows.keys()].filter(key => key >= 'y').length, 'a range of rows that are stored twice')
  return { lost, reported: tree.corruption !== null }
}

/** The directory with a disk that refuses to read one sector. */
function refusing(directory: TableDirectory, name: string, sector: number): TableDirectory {
  const open: TableDirectory['open'] = each => {
    const file = directory.open(each)
    if (each !== name) return file
    const read: typeof file.read = (into, offset) => {
      const isHit = offset < (sector + 1) * sectorBytes && offset + into.length > sector * sectorBytes
      if (isHit) throw Object.assign(new Error('EIO: i/o error, read'), { code: 'EIO' })
      return file.read(into, offset)
    }
    return { size: file.size, read, close: () => file.close() }
  }
  return withOperations(directory, {
    open,
    create: n => directory.create(n),
    remove: n => directory.remove(n),
    rename: (a, b) => directory.rename(a, b),
    sync: () => directory.sync()
  })
}

for (const [size, keys] of [
  ['few rows', 5],
  ['many rows', 300]
] as const) {
  t.test(`${size}: each sector of each file`, async t => {
    const path = mkdtempSync(join(tmpdir(), 'stretto-sector-'))
    t.teardown(() => rmSync(path, { recursive: true, force: true }))
    const directory = new FileTableDirectory(path)
    const rows = new Map([['a', 'head']])
    for (let at = 0; at < keys; at++) rows.set(`k${at}`, 'v'.repeat(90)).set(`z${at}`, 'w'.repeat(90))
    const batch = new RowBatch()
    for (const [key, value] of rows) batch.put(Buffer.from(key), Buffer.from(value))
    const env = realEnv()
    const tree = new Tree({ directory, runner: new StepRunner(directory, env.defer), env, storedOnce })
    await toPromise(done => tree.write(batch, true, done))
    await toPromise(done => tree.close(done))
    t.same(lostKeys(directory, rows), { lost: [], reported: false })
    let reports = 0
    for (const name of readdirSync(path)) {
      const file = join(path, name)
      const sound = readFileSync(file)
      for (let sector = 0; sector * sectorBytes < sound.length; sector++) {
        const corrupt = Buffer.from(sound)
        corrupt.subarray(sector * sectorBytes, (sector + 1) * sectorBytes).fill(0xee)
        writeFileSync(file, corrupt)
        const overwritten = lostKeys(directory, rows)
        writeFileSync(file, sound)
        const refused = lostKeys(refusing(directory, name, sector), rows)
        for (const { lost, reported } of [overwritten, refused]) {
          t.ok(
            lost.length <= 90 && lost.every(key => key.startsWith('k')),
            `sector ${sector} of ${name}: ${lost.join()}`
          )
          if (reported) reports++
        }
      }
    }
    t.ok(reports > 0, `${reports} reports`)
  })
}

t.test('a cursor that passes corruption does not pass a table that cannot be opened for a moment', async t => {
  let code: string | null = null
  const harness = createHarness(directory => {
    const open = directory.open.bind(directory)
    directory.open = name => {
      if (code !== null && name.endsWith('.table')) throw Object.assign(new Error(`${code}: open`), { code })
      return open(name)
    }
    return directory
  })
  t.teardown(() => harness.end())
  await harness.write([['a', '1']])
  await harness.reopen()
  const count = (): number => {
    const rows = harness.tree.rows({ from: null, to: Buffer.from('z') }, false, { passes: isDataLoss })
    try {
      let count = 0
      while (rows.next()) count++
      return count
    } finally {
      rows.close()
    }
  }
  code = 'EMFILE'
  t.throws(count, { code: 'UNAVAILABLE' })
  code = 'EIO'
  t.equal(count(), 0, 'a table that the disk refuses to read is lost')
  code = null
  t.equal(count(), 1)
})
