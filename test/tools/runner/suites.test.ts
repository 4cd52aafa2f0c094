// Which jobs `npm test`, `.ci/run` and `.ci/run --all` have.
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { t } from 'tap'
import { root } from './compile.ts'
import { deferredPaths, isAt, jobsOf, partOf, quickPaths, requiredSystemPaths, testFiles } from './suites.ts'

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
  const empty = [...quickPaths, ...requiredSystemPaths, ...deferredPaths].filter(
    path => !files.some(file => isAt(file, [path]))
  )
  const named = everything.flatMap(job => job.match(/(?:\.ci|test)\/[\w./-]+/g) ?? [])
  t.strictSame([...empty, ...named.filter(file => !existsSync(join(root, file)))], [])
})

t.test('each file in .ci/jobs/ runs, and the scripts of .ci/ name files that exist', async t => {
  const textOf = (path: string): string => readFileSync(join(root, path), 'utf8')
  const filesIn = (directory: string): string[] =>
    readdirSync(join(root, directory), { withFileTypes: true })
      .filter(entry => entry.isFile())
      .map(({ name }) => `${directory}/${name}`)
  const commands = new Set([...everything, textOf('.ci/documents')].join(' ').split(/\s+/))
  const unused = filesIn('.ci/jobs').filter(file => !commands.has(file))
  t.strictSame(unused, [])
  // Most jobs run only before a release, which is late to find a page that has moved.
  const named = ['.ci', '.ci/jobs', '.ci/support', '.github/workflows'].flatMap(filesIn).flatMap(script => {
    const text = textOf(script)
    const imports = [...text.matchAll(/^import .* from '(\..+)'$/gm)].map(([, path]) => join(dirname(script), path!))
    return [...imports, ...(text.match(/(?<![\w./-])(?:\.ci|docs|examples|test)\/[\w./-]*\w/g) ?? [])]
  })
  const missing = named.filter(file => !existsSync(join(root, file)))
  t.ok(named.length > 100)
  t.strictSame(missing, [])
})
