// A start refuses damaged files without changing what the tools need, and says what to do.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, readdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { inspectDirectory } from '../../../lib/offline/inspect.ts'
import { repairDirectory } from '../../../lib/offline/repair.ts'
import { baseKey } from '../../../lib/storage/log/block-index.ts'
import { changeLog } from '../../helpers/cluster/corrupt-log.ts'
import { copyOf, directoryOf, filledDirectory, pictureOf, runNode } from '../../helpers/cluster/data-directories.ts'
import { awaited } from '../../helpers/time/awaited.ts'

const intact = join(directoryOf(t), 'n1')
const options = await filledDirectory(intact, 1)
const earlierMetadata = readFileSync(join(intact, 'memory'))
await runNode(options, client => client.put('last', 'written'))

const start = (dataDir: string) => runNode({ ...options, dataDir }, async () => {})

t.test('a start without CURRENT changes nothing', async t => {
  const directory = copyOf(t, intact)
  rmSync(join(directory, 'log', 'CURRENT'))
  const before = pictureOf(directory)
  await t.rejects(start(directory), { code: 'CORRUPT', message: /log\/CURRENT is missing: .*stretto repair/ })
  t.strictSame(pictureOf(directory), before)
})

t.test('files that another process has locked are not judged', async t => {
  const directory = copyOf(t, intact)
  const program =
    "new (require('level').Level)(process.argv[1]).open().then(() => console.log()); process.stdin.resume()"
  const holder = spawn(process.execPath, ['-e', program, join(directory, 'log')])
  try {
    await awaited('the lock of the other process', once(holder.stdout, 'data'))
    rmSync(join(directory, 'log', 'CURRENT'))
    await t.rejects(start(directory), { fault: 'locked', message: /^the data directory is in use by another process$/ })
  } finally {
    holder.kill()
    await once(holder, 'close')
  }
})

t.test('a start and the tools refuse metadata that are older than the log', async t => {
  const directory = copyOf(t, intact)
  writeFileSync(join(directory, 'memory'), earlierMetadata)
  const outdated = /the file memory is older than the log/
  t.match(await inspectDirectory(directory), { needsRepair: true, trusted: false, findings: [outdated] })
  t.match((await repairDirectory(directory)).unmendable, [/members replace.*stretto recover/])
  await t.rejects(start(directory), { fault: 'amnesia', message: outdated })
})

t.test('each refusal names a remedy', async t => {
  const other = join(directoryOf(t), 'other')
  await filledDirectory(other, 1)
  const cutTable = (log: string): void => {
    const table = join(log, readdirSync(log).findLast(name => name.endsWith('.ldb'))!)
    truncateSync(table, statSync(table).size >> 1)
  }
  const cases: readonly (readonly [damage: (directory: string) => unknown, message: RegExp])[] = [
    [directory => cutTable(join(directory, 'log')), /\.ldb: .*stretto repair/],
    [directory => rmSync(join(directory, 'log'), { recursive: true }), /lost its base record: .*stretto repair/],
    [
      directory => changeLog(directory, level => level.put(baseKey(), new Uint8Array(99))),
      /base record .*stretto repair/
    ],
    [directory => truncateSync(join(directory, 'memory')), /is lost .*members replace.*stretto recover/],
    [
      directory => copyFileSync(join(other, 'memory'), join(directory, 'memory')),
      /different cluster .*replace the member/
    ]
  ]
  for (const [damage, message] of cases) {
    const directory = copyOf(t, intact)
    await damage(directory)
    await t.rejects(start(directory), { message })
  }
})
