// LevelDB deletes a write-ahead file that it could not open. Its writes must survive that.
import { readdirSync, rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { createLogDatabase, withLogDatabase } from '../../../lib/storage/leveldb/create-database.ts'
import { guardReplay } from '../../../lib/storage/leveldb/guard-replay.ts'
import { directoryOf } from '../../helpers/cluster/data-directories.ts'

const cases = [
  { isSkipped: true, hasTextLog: true, message: /^IO error: .*\.log: / },
  { isSkipped: true, hasTextLog: false, message: /Too many open files$/ },
  { isSkipped: false, hasTextLog: false, message: /Too many open files$/ }
]

for (const { isSkipped, hasTextLog, message } of cases) {
  const name = `a file is ${isSkipped ? 'skipped' : 'replayed'} ${hasTextLog ? 'with' : 'without'} a text log`
  t.test(`the next opening has all writes if ${name}`, async t => {
    const path = directoryOf(t)
    const [changed, deleted] = [Buffer.of(1), Buffer.of(2)]
    await withLogDatabase(path, level => level.batch().put(changed, Buffer.of(1)).put(deleted, Buffer.of(1)).write())
    await withLogDatabase(path, level => level.batch().put(changed, Buffer.of(2)).del(deleted).write())
    const open = async () => {
      const database = createLogDatabase(path)
      await database.open()
      return database
    }
    const openWithFault = async () => {
      for (const file of readdirSync(path).filter(each => isSkipped && each.endsWith('.log'))) {
        rmSync(join(path, file))
        symlinkSync('nowhere', join(path, file))
      }
      const database = await open()
      if (!hasTextLog) rmSync(join(path, 'LOG'))
      return database
    }
    for (const attempt of ['first', 'second']) await t.rejects(guardReplay(path, openWithFault), { message }, attempt)
    const database = await guardReplay(path, open)
    const values = await database.getMany([changed, deleted])
    await database.close()
    t.strictSame([values[0]?.[0], values[1]], [2, undefined])
  })
}
