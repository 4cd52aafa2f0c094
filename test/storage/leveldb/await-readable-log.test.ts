// LevelDB opens a log only once the disk can read it to the end.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { t } from 'tap'
import { awaitReadableLog } from '../../../lib/storage/leveldb/await-readable-log.ts'

t.test('a log opens once the disk can read it, and at last although it cannot', async t => {
  const directory = mkdtempSync(join(tmpdir(), 'stretto-readable-'))
  t.teardown(() => rmSync(directory, { recursive: true }))
  await awaitReadableLog(join(directory, 'none'))
  writeFileSync(join(directory, '000003.log'), 'records')
  await awaitReadableLog(directory)
  const attempts = async (failures: number): Promise<number> => {
    let count = 0
    const read = (): Promise<void> => {
      return ++count > failures ? Promise.resolve() : Promise.reject(Object.assign(new Error('lost'), { code: 'EIO' }))
    }
    await awaitReadableLog(directory, read, 1)
    return count
  }
  t.equal(await attempts(3), 4)
  t.equal(await attempts(100), 10)
})
