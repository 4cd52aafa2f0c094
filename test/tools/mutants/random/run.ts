// Plants a random sample of mechanical mutants in a copy of the clone, and runs the tests that reach each of them.
import { execFileSync } from 'node:child_process'
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { relativePath, visiblePathsUnder } from '../../../helpers/portable-paths.ts'
import { runSeed } from '../../../helpers/seeds.ts'
import { parseCommandLine, refuse } from '../../command-line.ts'
import type * as Bundle from '../../runner/bundle.ts'
import { root } from '../../runner/compile.ts'
import { draw, instrument, type RandomMutant, switches } from './sample.ts'
import { runTrial, type Trial, type TrialSettings } from './trial.ts'

const usage = `npm run mutants:random -- SOURCE... [options]
  SOURCE        files of lib/ whose paths begin like this; FILE:LINE or FILE:LINE:COLUMN for the mutants there
  --count N     the size of the sample (40)
  --seed N      which sample (1)
  --tests PATH  only test files whose paths begin like this; may be repeated (all)
  --after FILE  counts as found what this output of an earlier run has found; may be repeated
  --list        prints the sample and runs nothing`

const { values, positionals } = parseCommandLine('npm run mutants:random', {
  allowPositionals: true,
  options: {
    count: { type: 'string', default: '40' },
    seed: { type: 'string', default: '1' },
    tests: { type: 'string', multiple: true, default: ['test/'] },
    after: { type: 'string', multiple: true, default: [] },
    list: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false }
  }
})

/** These read the text of the sources or the history, which the copy does not keep. */
const unsuitable = /^test\/(check|system\/compat)\//
/** The limit for a test without a mutant. */
const patientMs = 600_000

/** With a mutant, a test hangs if it takes this long, compared with its time without. */
function hangMs(usualMs = 0): number {
  return 3 * usualMs + 5_000
}

function orRefuse<T>(read: () => T): T {
  try {
    return read()
  } catch (error) {
    return refuse((error as Error).message)
  }
}

function filesAt(directory: string, suffix: string, paths: readonly string[]): string[] {
  const all = visiblePathsUnder(join(root, directory))
    .map(name => `${directory}/${name}`)
    .filter(file => file.endsWith(suffix))
  const unknown = paths.find(path => !all.some(file => file.startsWith(path)))
  if (unknown !== undefined) refuse(`no file of ${directory}/ begins with ${unknown}`)
  return all.filter(file => paths.some(path => file.startsWith(path))).toSorted()
}

/** Tests start the built program and its threads, so the copy is built with the switches. */
function buildCopy(sources: readonly { name: string; content: string }[], mutants: readonly RandomMutant[]): string {
  const directory = mkdtempSync(join(tmpdir(), 'stretto-mutants-'))
  process.on('exit', () => rmSync(directory, { recursive: true, force: true, maxRetries: 5 }))
  const filter = (path: string): boolean => !/^(node_modules|\.git|\.tap)$/.test(relativePath(root, path))
  cpSync(root, directory, { recursive: true, filter })
  symlinkSync(join(root, 'node_modules'), join(directory, 'node_modules'))
  for (const { name, content } of sources) writeFileSync(join(directory, name), switches(mutants) + content)
  execFileSync(process.execPath, ['bin/build/build.mjs'], { cwd: directory, stdio: 'inherit' })
  return directory
}

type TestFile = Pick<TrialSettings, 'program' | 'directory' | 'file'>

/** Runs a file without a mutant. For each mutant, `reached` has the tests that execute its code. */
async function survey(testFile: TestFile): Promise<Trial & { readonly reached: ReadonlyMap<string, string[]> }> {
  const REACHED = join(testFile.directory, 'reached')
  writeFileSync(REACHED, '')
  const trial = await runTrial({ ...testFile, tests: null, variables: { REACHED }, limitMs: () => patientMs })
  const reached = new Map<string, string[]>()
  for (const [, id, test] of readFileSync(REACHED, 'utf8').matchAll(/^(\d+)\t(.*)$/gm))
    reached.set(id!, [...(reached.get(id!) ?? []), test!])
  return { ...trial, reached }
}

/** The test that notices the mutant, or null. */
async function detect(testFile: TestFile, id: string, reaching: string[], usual: Trial): Promise<string | null> {
  // Code that runs outside of the tests, as when a module is loaded, can affect each of them.
  const tests = reaching.includes('') ? null : [...new Set(reaching)]
  for (let { testMs } = usual; ; ) {
    const limitMs = (test: string): number => hangMs(testMs.get(test))
    const { outcome, test } = await runTrial({ ...testFile, tests, variables: { MUTANT: id }, limitMs })
    if (outcome === 'passed') return null
    // A test may also fail or hang because the machine has become busy, or because it needs the tests before it.
    const control = await runTrial({ ...testFile, tests: [test], variables: {}, limitMs: () => patientMs })
    if (control.outcome !== 'passed') return null
    const controlMs = control.testMs.get(test) ?? 0
    if (outcome === 'hung' && 2 * controlMs < limitMs(test)) return `${test} (hung)`
    if (outcome === 'failed') {
      const again = await runTrial({ ...testFile, tests: [test], variables: { MUTANT: id }, limitMs })
      return again.outcome === 'passed' ? null : `${test} (failed)`
    }
    testMs = new Map([...testMs, [test, controlMs]])
  }
}

async function run(): Promise<boolean> {
  const [count, seed] = [Number(values.count), Number(values.seed)]
  if (!Number.isSafeInteger(count) || count < 1 || !Number.isSafeInteger(seed))
    refuse('--count and --seed take whole numbers, and --count at least 1')
  const earlier = values.after.map(file => orRefuse(() => readFileSync(file, 'utf8'))).join('\n')
  const paths = positionals.map(source => source.split(':')[0]!)
  const { sources, mutants: all } = await instrument(filesAt('lib', '.ts', paths))
  const wanted = positionals.map(source => (source.includes(':') ? `${source}:` : source))
  const candidates = all.filter(({ location }) => wanted.some(start => `${location}:`.startsWith(start)))
  if (candidates.length === 0) refuse(`${positionals.join(' ')} has no mutants`)
  const mutants = draw(candidates, count, seed)
  console.log(`${mutants.length} of ${candidates.length} mutants, with seed ${seed} and TEST_SEED=${runSeed}`)
  if (values.list) {
    for (const { location, change } of mutants) console.log(`${location}  ${change}`)
    return true
  }

  // Simulations and real processes take longest, so they get only the mutants that the other files have left.
  const isSlow = (file: string): boolean => /^test\/(bench|sim|system)\//.test(file)
  const files = filesAt('test', '.test.ts', values.tests)
    .filter(file => !unsuitable.test(file))
    .toSorted((a, b) => Number(isSlow(a)) - Number(isSlow(b)))
  process.env['TEST_SEED'] = String(runSeed)
  await import('../../runner/build-if-changed.ts')
  const directory = buildCopy(sources, mutants)
  const { bundle } = (await import(pathToFileURL(join(directory, 'test/tools/runner/bundle.ts')).href)) as typeof Bundle
  const program = await bundle(files)

  const alive = new Set(mutants.filter(({ location, change }) => !earlier.includes(`found ${location}  ${change}\n`)))
  const everReached = new Set<RandomMutant>()
  for (const file of files) {
    if (alive.size === 0) break
    const begunAt = performance.now()
    const usual = await survey({ program, directory, file })
    if (usual.outcome !== 'passed') {
      console.log(`left out: ${file} has ${usual.outcome} without a mutant in '${usual.test}'`)
      continue
    }
    for (const mutant of alive) {
      const reaching = usual.reached.get(mutant.id)
      if (reaching === undefined) continue
      everReached.add(mutant)
      const test = await detect({ program, directory, file }, mutant.id, reaching, usual)
      if (test === null) continue
      alive.delete(mutant)
      console.log(`found ${mutant.location}  ${mutant.change}\n    by ${file} > ${test}`)
    }
    console.log(`${alive.size} left after ${file} (${Math.round((performance.now() - begunAt) / 1000)} s)`)
  }
  for (const mutant of alive)
    console.log(`${everReached.has(mutant) ? 'SURVIVED' : 'NOT REACHED'} ${mutant.location}  ${mutant.change}`)
  console.log(`found ${mutants.length - alive.size} of ${mutants.length}`)
  return alive.size === 0
}

if (values.help) console.log(usage)
else if (positionals.length === 0) refuse('name the sources to mutate; --help has the options')
else process.exitCode = (await run()) ? 0 : 1
