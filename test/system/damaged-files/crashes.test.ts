// No kill or power failure leaves files of LevelDB that a start refuses. The test traces the real LevelDB, and builds
// what a crash after each of its system calls can leave.
import { mkdirSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { t } from 'tap'
import { checkLevelFiles, findOmission, isLevelTableName } from '../../../lib/storage/leveldb/check-files.ts'
import { directoryOf } from '../../helpers/cluster/data-directories.ts'
import type { SystemCall } from '../../helpers/strace/system-calls.ts'
import { canTrace, Tracer } from '../../helpers/strace/tracer.ts'

const skip = !canTrace() && 'strace is not installed, or may not trace'

interface TracedFile {
  bytes: Buffer
  syncedBytes: number
}

type Listing = ReadonlyMap<string, TracedFile>

/** What a crash keeps of a file. A file system may also store the new length without the content. */
const remains: readonly ((file: TracedFile) => Buffer)[] = [
  ({ bytes }) => bytes,
  ({ bytes, syncedBytes }) => bytes.subarray(0, syncedBytes),
  ({ bytes, syncedBytes }) => bytes.subarray(0, (syncedBytes + bytes.length) >> 1),
  ({ bytes, syncedBytes }) => Buffer.from(bytes).fill(0, syncedBytes)
]

/** Yields the files after each possible crash. Of the unsynced changes of names, it keeps any number in order. */
function* crashesOf(calls: readonly SystemCall[], directory: string): Generator<readonly [string, Buffer][]> {
  let listings: Listing[] = [new Map()]
  for (const { kind, path, target, flags, bytes } of calls) {
    const name = basename(path)
    const files = new Map(listings.at(-1))
    if (kind === 'sync' && path === directory) listings = [files]
    if (dirname(path) !== directory || /^LO(G|CK)/.test(name)) continue
    const file = files.get(name)!
    if (kind === 'write') file.bytes = Buffer.concat([file.bytes, bytes])
    else if (kind === 'sync') file.syncedBytes = file.bytes.length
    else if (kind !== 'open' || flags.includes('O_CREAT')) {
      files.delete(name)
      if (kind === 'open') files.set(name, { bytes: Buffer.alloc(0), syncedBytes: 0 })
      if (kind === 'rename') files.set(basename(target), file)
      listings.push(files)
    }
    // Only the first and the last write to a table or log file change how it is judged, and another call is near both.
    if (kind === 'write' && !name.startsWith('MANIFEST')) continue
    for (const listing of listings)
      for (const keep of remains) yield [...listing].map(([name, file]) => [name, keep(file)])
  }
}

t.test('a crash after any system call of LevelDB leaves no omitted table', { skip }, async t => {
  const home = realpathSync(directoryOf(t))
  const [traced, crashed] = [join(home, 'traced'), join(home, 'crashed')]
  const tracer = new Tracer(t)
  const program = fileURLToPath(new URL('../../helpers/strace/use-level.ts', import.meta.url))
  await tracer.start(['--import', 'tsx', program, traced]).ended()
  const seen = new Set<string>()
  const refused: string[] = []
  let withUnlistedTables = 0
  for (const files of crashesOf(await tracer.finish(), traced)) {
    const picture = files
      .map(([name, bytes]) => `${name} ${bytes.length} ${bytes.subarray(-8).toString('hex')}`)
      .join(', ')
    if (seen.has(picture)) continue
    seen.add(picture)
    rmSync(crashed, { recursive: true, force: true })
    mkdirSync(crashed)
    for (const [name, bytes] of files) writeFileSync(join(crashed, name), bytes)
    const omission = await findOmission(crashed)
    if (omission !== null) refused.push(`${omission}: ${picture}`)
    if ((await checkLevelFiles(crashed)).unused.some(isLevelTableName)) withUnlistedTables++
  }
  t.strictSame(refused, [])
  t.ok(withUnlistedTables > 0, `${withUnlistedTables} of ${seen.size} directories have unlisted tables`)
})
