// Which files `npm test` runs, and which of the others continuous integration runs every day.
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { relativePath } from '../../helpers/portable-paths.ts'
import { root } from './compile.ts'
import { readDurations, recordedFile } from './durations.ts'
import { isQuick, strongFiles } from './quick-suite.ts'
import { rotation, testFiles } from './suites.ts'

const durations = readDurations(recordedFile)
const files = testFiles()
const quick = files.filter(file => isQuick(file, durations))
const isIn = (directory: string) => (file: string) => file.startsWith(`test/${directory}/`)

t.test('npm test runs the cheap, the new and the strong files', async t => {
  const strong = strongFiles[0]!
  const recorded = new Map([
    ['test/cheap', { seconds: 2, cpuSeconds: 0.5 }],
    ['test/costly', { seconds: 0.5, cpuSeconds: 0.6 }],
    [strong, { seconds: 9, cpuSeconds: 9 }]
  ])
  const candidates = [...recorded.keys(), 'test/new', 'test/system/new']
  t.strictSame(
    candidates.filter(file => isQuick(file, recorded)),
    ['test/cheap', strong, 'test/new']
  )
})

t.test('the strong files exist', async t => {
  t.strictSame(
    strongFiles.filter(file => !files.includes(file)),
    []
  )
})

t.test('every directory of lib/ has tests in npm test', async t => {
  const lib = join(root, 'lib')
  const directories = readdirSync(lib, { recursive: true, withFileTypes: true })
    .filter(entry => entry.isDirectory())
    .map(({ parentPath, name }) => relativePath(lib, join(parentPath, name)))
    // A subdirectory without a counterpart in test/ is tested with its parent.
    .filter(directory => !directory.includes('/') || files.some(isIn(directory)))
  t.ok(directories.includes('raft') && directories.includes('state/kv/indexes'))
  t.strictSame(
    directories.filter(directory => !quick.some(isIn(directory))),
    []
  )
})

t.test(
  'the files of npm test, and all tests of the core, the client, the queue and the adapters, run daily',
  async t => {
    const directories = 'system/guarantees adapters base client queue raft protocol network storage state node'.split(
      ' '
    )
    const daily = [...quick, ...directories.flatMap(directory => files.filter(isIn(directory)))]
    t.strictSame(
      daily.filter(file => rotation.includes(file)),
      []
    )
  }
)
