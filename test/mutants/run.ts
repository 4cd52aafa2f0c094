// Plants each mutant in a copy of the sources, and fails if the simulator does not find it.
import { spawn } from 'node:child_process'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { printJson, printLine, printTable } from '../../bin/support/print.ts'
import { planted } from './all.ts'
import { isExpected, type Mutant, type Patch, type Scenario, type SeededRuns } from './mutant.ts'
import { Overlay } from './overlay.ts'
import type { Finding, Report, Task } from './worker.ts'

const usage = `npm run mutants -- [NAME...] [options]
  NAME               only mutants whose names contain it
  --part K/N         every N-th mutant, starting with the K-th
  --budget SECONDS   processor time for each mutant (60)
  --seeds N          seeds for each mutant (400)
  --within SECONDS   time limit for all mutants; lists those that were not decided
  --children N       processes at a time (half the processors, at most 2)
  --json             prints JSON instead of a table`

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    part: { type: 'string', default: '1/1' },
    budget: { type: 'string', default: '60' },
    seeds: { type: 'string', default: '400' },
    within: { type: 'string', default: 'Infinity' },
    children: { type: 'string', default: String(Math.max(1, Math.min(2, availableParallelism() >> 1))) },
    json: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false }
  }
})

const seeds = Number(values.seeds)
const budgetMs = 1000 * Number(values.budget)
/** A process that runs for this many times its budget is killed. */
const hangFactor = 10
/** A third of the time is reserved for the control. */
const end = performance.now() + 1000 * Number(values.within)
const searchEnd = performance.now() + (1000 * Number(values.within) * 2) / 3

interface Result {
  readonly name: string
  readonly invariant: string
  readonly found: boolean
  readonly seed: number | null
  readonly ms: number
  /** Code and text of the first violation; without one, null and the reason. */
  readonly by: string | null
  readonly text: string
}

/** Runs one process. Returns its report, the reason why there is none, or null after the time limit. */
function run(directory: string, task: Task, until: number): Promise<Report | string | null> {
  return new Promise(resolve => {
    const script = join(directory, 'test/mutants/worker.ts')
    const child = spawn(process.execPath, ['--import', 'tsx', script, JSON.stringify(task)], { cwd: directory })
    let [out, err] = ['', '']
    let timedOut = false
    const killAt = Math.min(until, performance.now() + hangFactor * task.budgetMs)
    const timer = setTimeout(() => {
      timedOut = true
      child.kill('SIGKILL')
    }, killAt - performance.now())
    child.stdout.on('data', (bytes: Buffer) => (out += bytes.toString()))
    child.stderr.on('data', (bytes: Buffer) => (err += bytes.toString()))
    child.on('close', code => {
      clearTimeout(timer)
      const line = out.trim().split('\n').at(-1)!
      if (code === 0 && line.startsWith('{')) resolve(JSON.parse(line) as Report)
      else if (!timedOut) resolve(`the process ended with code ${code}: ${err.trim()}`)
      else resolve(killAt === until ? null : 'the process hung')
    })
  })
}

async function inOverlay(patches: readonly Patch[], task: Task): Promise<Report | string | null> {
  const overlay = new Overlay(patches)
  try {
    return await run(overlay.directory, task, searchEnd)
  } finally {
    overlay.remove()
  }
}

/** Null if the time limit ends before a result. */
async function detect(mutant: Mutant): Promise<Result | null> {
  const began = performance.now()
  if (began >= searchEnd) return null
  const report = await inOverlay(mutant.patches, { by: mutant.by, seeds, budgetMs, control: false })
  if (report === null) return null
  const ms = Math.round(performance.now() - began)
  const { name, invariant } = mutant
  if (typeof report === 'string') return { name, invariant, found: false, seed: null, ms, by: null, text: report }
  const [finding] = report.findings
  if (finding === undefined) {
    return { name, invariant, found: false, seed: null, ms, by: null, text: `no violation in ${report.runs} runs` }
  }
  const { seed, code, text } = finding
  return { name, invariant, found: isExpected(mutant, finding), seed, ms, by: code, text }
}

/** Violations of the unchanged code in the runs that have found a mutant. There must be none. */
async function control(results: readonly Result[]): Promise<readonly Finding[]> {
  const tasks = new Map<string, { by: SeededRuns | Scenario; seeds: number }>()
  for (const { name, found, seed } of results) {
    if (!found) continue
    const { by } = planted.find(mutant => mutant.name === name)!
    const key = JSON.stringify(by)
    tasks.set(key, { by, seeds: Math.max(seed ?? 1, tasks.get(key)?.seeds ?? 1) })
  }
  const findings: Finding[] = []
  const overlay = new Overlay([])
  await inParallel([...tasks.values()], async task => {
    if (performance.now() >= end) return
    const report = await run(overlay.directory, { ...task, budgetMs, control: true }, end)
    if (report === null) return
    if (typeof report === 'string') findings.push({ code: 'none', text: report, seed: null })
    else findings.push(...report.findings)
  })
  overlay.remove()
  return findings
}

async function inParallel<T>(items: readonly T[], each: (item: T) => Promise<void>): Promise<void> {
  const waiting = [...items]
  const lane = async (): Promise<void> => {
    for (let item = waiting.shift(); item !== undefined; item = waiting.shift()) await each(item)
  }
  await Promise.all(Array.from({ length: Number(values.children) }, lane))
}

function chosen(): readonly Mutant[] {
  const [part = 1, parts = 1] = values.part.split('/').map(Number)
  const named = (name: string): boolean => positionals.length === 0 || positionals.some(wanted => name.includes(wanted))
  return planted.filter(({ name }, at) => at % parts === part - 1 && named(name))
}

/** A scenario takes seconds; runs with random faults may take their whole budget. */
function quickFirst(mutants: readonly Mutant[]): readonly Mutant[] {
  return mutants.toSorted((a, b) => Number('scenario' in b.by) - Number('scenario' in a.by))
}

async function runAll(): Promise<boolean> {
  const mutants = chosen()
  const results: Result[] = []
  const undecided: string[] = []
  await inParallel(quickFirst(mutants), async mutant => {
    const result = await detect(mutant)
    if (result === null) {
      undecided.push(mutant.name)
      return
    }
    results.push(result)
    const { name, found, by, seed, ms, text } = result
    const outcome = found
      ? `${by} ${seed === null ? 'in its scenario' : `with seed ${seed}`}`
      : `NOT FOUND, ${by ?? 'no code'}: ${text}`
    process.stderr.write(`${results.length}/${mutants.length} ${name}: ${outcome} (${ms} ms)\n`)
  })
  const order = mutants.map(({ name }) => name)
  results.sort((a, b) => order.indexOf(a.name) - order.indexOf(b.name))
  const falseAlarms = await control(results)
  const found = results.filter(result => result.found).length
  if (values.json) printJson({ planted: mutants.length, found, mutants: results, left: undecided, falseAlarms })
  else {
    const rows = results.map(result => [
      result.name,
      result.invariant,
      result.found ? (result.by ?? '') : 'not found',
      result.seed ?? '',
      result.ms
    ])
    await printTable(['mutant', 'invariant', 'found by', 'seed', 'ms'], rows)
    for (const { code, seed, text } of falseAlarms) {
      printLine(
        `false alarm without a mutant: ${seed === null ? 'a scenario' : `seed ${seed}`} violates ${code}: ${text}`
      )
    }
    if (undecided.length > 0) printLine(`not decided within the time limit: ${undecided.join(', ')}`)
    printLine(`found ${found} of ${results.length}`)
  }
  return found === results.length && falseAlarms.length === 0
}

if (values.help) printLine(usage)
else process.exitCode = (await runAll()) ? 0 : 1
