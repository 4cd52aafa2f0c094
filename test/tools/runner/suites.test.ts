// Which jobs `npm test`, `.ci/run` and `.ci/run --all` have.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { root } from './compile.ts'
import { isAt, jobsOf, partOf, quickPaths, requiredSystemPaths, testFiles } from './suites.ts'

const selections = [
  { ci: false, all: false },
  { ci: true, all: false },
  { ci: true, all: true }
]
const everything = jobsOf({ ci: true, all: true })

t.test('its path decides where a new file runs', async t => {
  const runsOf = (path: string): boolean[] =>
    selections.map(selection => jobsOf(selection, [`test/${path}.test.ts`]).includes(`test/${path}.test.ts`))
  t.strictSame(runsOf('raft/new'), [true, true, true])
  for (const path of ['new/new', 'server/auth/new', 'sim/schedules-new', 'system/compat/new', 'system/package/new'])
    t.strictSame(runsOf(path), [false, true, true], path)
  for (const path of ['bench/new', 'system/new', 'system/compat/earlier/new'])
    t.strictSame(runsOf(path), [false, false, true], path)
})

t.test('each command has the jobs of the one before it, and no job twice', async t => {
  let before: string[] = []
  for (const jobs of selections.map(selection => jobsOf(selection))) {
    t.strictSame([...new Set([...jobs, ...before])], jobs)
    before = jobs
  }
})

t.test('each job is in exactly one part', async t => {
  t.strictSame([1, 2, 3].flatMap(part => partOf(everything, part, 3)).toSorted(), everything.toSorted())
})

t.test('the paths and the commands name files that exist', async t => {
  const files = testFiles()
  const empty = [...quickPaths, ...requiredSystemPaths].filter(path => !files.some(file => isAt(file, [path])))
  const named = everything.flatMap(job => job.match(/(?:\.ci|test)\/[\w./-]+/g) ?? [])
  t.strictSame([...empty, ...named.filter(file => !existsSync(join(root, file)))], [])
})
