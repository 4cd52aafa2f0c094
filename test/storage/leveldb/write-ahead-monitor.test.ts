// Whatever a clean-up does to LevelDB's write-ahead file, the next check or the stop makes all writes durable again.
import { copyFileSync, cpSync, readdirSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import fc from 'fast-check'
import { type Test, t } from 'tap'
import {
  createLogDatabase,
  logWriteBufferBytes,
  withLogDatabase
} from '../../../lib/storage/leveldb/create-database.ts'
import { WriteAheadMonitor } from '../../../lib/storage/leveldb/write-ahead-monitor.ts'
import { directoryOf } from '../../helpers/cluster/data-directories.ts'

const cleanUps = {
  delete: (file: string) => rmSync(file),
  truncate: (file: string) => truncateSync(file),
  rotate: (file: string) => {
    renameSync(file, `${file}.1`)
    writeFileSync(file, '')
  },
  replace: (file: string) => {
    renameSync(file, `${file}.1`)
    copyFileSync(`${file}.1`, file)
  }
}

const keysIn = (path: string) =>
  withLogDatabase(path, async level => (await level.keys().all()).map(key => Buffer.from(key).toString()))

async function startMonitor(t: Test) {
  const path = join(directoryOf(t), 'log')
  const database = createLogDatabase(path)
  await database.open()
  const [warnings, keys]: [string[], string[]] = [[], []]
  let checked: (error: Error | null) => void
  let fire = (): void => monitor.start(error => checked(error))
  const after = (_: number, call: () => void) => {
    fire = call
    checked(null)
    return () => {}
  }
  const monitor = new WriteAheadMonitor({ env: { now: () => 0, after }, database, warn: line => warnings.push(line) })
  const check = () =>
    new Promise<Error | null>(resolve => {
      checked = resolve
      fire()
    })
  await check()
  const write = (bytes = 1): Promise<void> => {
    keys.push(`key${1000 + keys.length}`)
    return database.put(Buffer.from(keys.at(-1)!), Buffer.alloc(bytes))
  }
  const cleanUp = (how: keyof typeof cleanUps): void => {
    for (const name of readdirSync(path)) if (name.endsWith('.log')) cleanUps[how](join(path, name))
  }
  const flush = () => database.compactRange(Buffer.of(1), Buffer.of(1))
  const stop = () => monitor.stop().then(() => database.close())
  return { path, database, warnings, keys, check, write, cleanUp, flush, stop }
}

for (const how of ['delete', 'truncate', 'rotate', 'replace'] as const) {
  for (const writesOn of [true, false]) {
    t.test(`one check saves all writes for a crash: ${how}, ${writesOn ? 'busy' : 'idle'}`, async t => {
      const { path, warnings, keys, check, write, cleanUp, stop } = await startMonitor(t)
      await write()
      await check()
      cleanUp(how)
      if (writesOn) await write()
      t.equal(await check(), null)
      await write()
      cpSync(path, `${path}-crashed`, { recursive: true })
      await stop()
      t.strictSame(await keysIn(`${path}-crashed`), keys)
      t.match(warnings, ['was deleted or emptied'])
      t.equal(warnings.length, 1)
    })
  }
}

t.test('a stop keeps all writes after any history, and only a clean-up causes a warning', async t => {
  const step = fc.constantFrom('write', 'write', 'write', 'check', 'flush', 'delete', 'truncate', 'rotate')
  const property = fc.asyncProperty(fc.array(step), async steps => {
    const run = await startMonitor(t)
    for (const each of steps) {
      if (each === 'write' || each === 'check' || each === 'flush') await run[each]()
      else run.cleanUp(each)
    }
    await run.stop()
    const isComplete = (await keysIn(run.path)).join() === run.keys.join()
    return isComplete && run.warnings.length <= steps.filter(each => each in cleanUps).length
  })
  await t.resolves(fc.assert(property, { numRuns: 30, examples: [[['write', 'truncate']], [['flush', 'check']]] }))
})

t.test('a stop waits for the flush that LevelDB has begun for a deleted file', async t => {
  const { path, keys, write, cleanUp, stop } = await startMonitor(t)
  await write(4 * logWriteBufferBytes)
  cleanUp('delete')
  await write()
  await stop()
  t.strictSame(await keysIn(path), keys)
})

t.test('a copy that has taken the place of the directory is reported, and stays unchanged', async t => {
  const { path, check, write, stop } = await startMonitor(t)
  await write()
  renameSync(path, `${path}-old`)
  cpSync(`${path}-old`, path, { recursive: true })
  const names = readdirSync(path)
  t.match(await check(), { message: /the manifest in .* has vanished/ })
  await stop()
  t.strictSame(readdirSync(path), names)
})

t.test('a flush that has no effect fails the log, and the stop reports the loss', async t => {
  const { database, warnings, check, cleanUp, stop } = await startMonitor(t)
  database.compactRange = async () => {}
  cleanUp('delete')
  t.match(await check(), { message: /no new write-ahead file appears/ })
  await stop()
  t.match(warnings[1], 'could not be saved again')
})
