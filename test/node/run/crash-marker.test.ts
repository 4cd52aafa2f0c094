// The file that reveals a crash soon after a start.
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { t } from 'tap'
import { CrashMarker } from '../../../lib/node/run/crash-marker.ts'
import { withLogDatabase } from '../../../lib/storage/leveldb/create-database.ts'
import { eventually } from '../../helpers/time/real-time.ts'
import { VirtualTime } from '../../helpers/time/virtual-time.ts'

t.test('the marker stays while the state is being opened, however long that takes', async t => {
  const directory = mkdtempSync(join(tmpdir(), 'stretto-marker-'))
  t.teardown(() => rmSync(directory, { recursive: true, force: true }))
  const time = new VirtualTime()
  const marker = new CrashMarker(time.env('n1'), directory)
  t.notOk(await marker.begin())
  time.run(600_000)
  t.ok(await new CrashMarker(time.env('n1'), directory).begin(), 'a crash during a conversion is detected')
  marker.opened()
  time.run(9_000)
  t.ok(existsSync(join(directory, 'starting')))
  time.run(2_000)
  t.ok(await eventually(() => !existsSync(join(directory, 'starting'))))
})

t.test('a log that has crashed the previous run is checked before LevelDB reads it', async t => {
  const directory = mkdtempSync(join(tmpdir(), 'stretto-marker-'))
  t.teardown(() => rmSync(directory, { recursive: true, force: true }))
  const log = join(directory, 'log')
  await withLogDatabase(log, level =>
    level.batch(
      Array.from({ length: 100 }, (_, at) => ({ type: 'put', key: Buffer.from([at]), value: Buffer.alloc(100) }))
    )
  )
  // Opening moves the rows to a table.
  await withLogDatabase(log, async () => {})
  const start = async (): Promise<{ readonly marker: CrashMarker; readonly corruption: string | null }> => {
    const marker = new CrashMarker(new VirtualTime().env('n1'), directory)
    await marker.begin()
    return { marker, corruption: await marker.corruptionOfLog() }
  }
  t.equal((await start()).corruption, null)
  t.equal((await start()).corruption, null, 'it is sound')
  const table = join(log, readdirSync(log).find(name => name.endsWith('.ldb'))!)
  const sound = readFileSync(table)
  writeFileSync(table, Buffer.from(sound).fill(0, 0, 4096))
  const { marker, corruption } = await start()
  t.match(corruption, /^log\/\d+\.ldb: \d of \d blocks are corrupt/)
  await marker.end()
  t.match((await start()).corruption, /corrupt/, 'until it is repaired')
  writeFileSync(table, sound)
  const repaired = await start()
  t.equal(repaired.corruption, null)
  await repaired.marker.logOpened()
  t.equal((await start()).corruption, null, 'a later crash does not concern the log')
  await repaired.marker.end()
  writeFileSync(table, Buffer.from(sound).fill(0, 0, 4096))
  const ended = await new Promise<(then: () => void) => void>(resolve => repaired.marker.whileReadingLog(resolve))
  t.match((await start()).corruption, /corrupt/, 'except during a first read of old keys')
  await new Promise<void>(resolve => ended(resolve))
  t.notOk(existsSync(join(directory, 'starting')))
})
