// Plants each mutant, and fails unless the simulator finds it. The limits count seeds and CPU time, so that the result
// does not depend on what else the machine does.
import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { availableParallelism } from 'node:os'
import { printJson, printLine } from '../../../bin/support/output/print.ts'
import { parseCommandLine, refuse } from '../command-line.ts'
import { simulatorFlags } from '../runner/compiler-flags.ts'
import { planted } from './all.ts'
import { withMutant } from './compile-mutant.ts'
import { isExpected, type Mutant, type Patch } from './mutant.ts'
import type { Finding, Task } from './worker.ts'

const usage = `npm run mutants -- [NAME...] [options]
  NAME               only mutants whose names contain it
  --part K/N         the K-th of N parts; the name of a mutant decides its part
  --seeds N          seeds for each mutant (400)
  --budget SECONDS   CPU time after which a mutant is undecided, which is a failure (300)
  --children N       processes at a time (half the CPUs, at most 2)
  --json             prints the results as JSON`

const { values, positionals } = parseCommandLine('npm run mutants', {
  allowPositionals: true,
  options: {
    part: { type: 'string', default: '1/1' },
    seeds: { type: 'string', default: '400' },
    budget: { type: 'string', default: '300' },
    children: { type: 'string', default: String(Math.max(1, Math.min(2, availableParallelism() >> 1))) },
    json: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false }
  }
})

const nodeFlags = ['--single-threaded-gc', ...simulatorFlags]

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

/** Runs the tasks in one process. Returns the first violation of each, or the reason why the process has no result. */
function run(patches: readonly Patch[], tasks: readonly Task[]): Promise<readonly (Finding | null)[] | string> {
  // The system ends the process at this limit, also inside a loop without end.
  const budget = Number(values.budget) * Math.max(1, tasks.length)
  const limited = ['-c', `ulimit -t ${budget} && exec "$@"`, 'sh', process.execPath, ...nodeFlags]
  const scenarios = tasks.flatMap(({ by }) => ('scenario' in by ? [`test/sim/scenarios/${by.scenario}.ts`] : []))
  return withMutant(
    ['test/tools/mutants/worker.ts', ...scenarios],
    patches,
    program =>
      new Promise(resolve => {
        const child = execFile('sh', [...limited, program], { maxBuffer: 2 ** 28 }, (error, out, err) => {
          if (error === null) resolve(JSON.parse(out.trim().split('\n').at(-1)!) as (Finding | null)[])
          else if (error.signal) resolve(`undecided: ${error.signal}, with a limit of ${budget} s of CPU time`)
          else resolve(`undecided: the process ended with code ${error.code}: ${err.trim()}`)
        })
        child.stdin!.on('error', () => {}).end(JSON.stringify(tasks))
      })
  )
}

async function detect(mutant: Mutant): Promise<Result> {
  const began = performance.now()
  const findings = await run(mutant.patches, [{ by: mutant.by, first: 1, last: Number(values.seeds) }])
  const known = { name: mutant.name, invariant: mutant.invariant, ms: Math.round(performance.now() - began) }
  const finding = typeof findings === 'string' ? findings : (findings[0] ?? 'no violation')
  if (typeof finding === 'string') return { ...known, found: false, seed: null, by: null, text: finding }
  return { ...known, found: isExpected(mutant, finding), seed: finding.seed, by: finding.code, text: finding.text }
}

/** Violations of the unchanged code in the runs that have found a mutant. There must be none. */
async function control(results: readonly Result[]): Promise<readonly Finding[]> {
  const tasks = results.map(({ name, seed }) => {
    const { by } = planted.find(mutant => mutant.name === name)!
    return { by, first: seed ?? 1, last: seed ?? 1 }
  })
  const findings = await run([], [...new Map(tasks.map(task => [JSON.stringify(task), task])).values()])
  if (typeof findings === 'string') return [{ code: 'none', text: findings, seed: null }]
  return findings.filter(finding => finding !== null)
}

/** A new mutant moves no other one to another part. */
function chosen(): readonly Mutant[] {
  const [part = 0, parts = 0] = /^(\d+)\/(\d+)$/.exec(values.part)?.slice(1).map(Number) ?? []
  if (part < 1 || part > parts) refuse(`--part must be K/N with K from 1 to N, not '${values.part}'`)
  const unknown = positionals.find(wanted => !planted.some(({ name }) => name.includes(wanted)))
  if (unknown !== undefined) refuse(`the name of no mutant contains '${unknown}'`)
  const mutants = planted
    .filter(({ name }) => positionals.length === 0 || positionals.some(wanted => name.includes(wanted)))
    .filter(({ name }) => createHash('sha256').update(name).digest().readUInt32BE() % parts === part - 1)
  return mutants.length > 0 ? mutants : refuse(`part ${values.part} has none of these mutants`)
}

function whereOf(seed: number | null): string {
  return seed === null ? 'in its scenario' : `with seed ${seed}`
}

async function runAll(): Promise<boolean> {
  for (const option of ['seeds', 'budget', 'children'] as const)
    if (!/^[1-9]\d*$/.test(values[option])) refuse(`--${option} must be a whole number, not '${values[option]}'`)
  const mutants = chosen()
  const waiting = [...mutants]
  const results: Result[] = []
  const lane = async (): Promise<void> => {
    for (let mutant; (mutant = waiting.shift()) !== undefined; ) {
      const result = await detect(mutant)
      results.push(result)
      const { name, found, by, seed, ms, text } = result
      const outcome = found ? `${by} ${whereOf(seed)}` : `NOT FOUND, ${by ?? 'no code'}: ${text}`
      process.stderr.write(`${results.length}/${mutants.length} ${name}: ${outcome} (${ms} ms)\n`)
    }
  }
  await Promise.all(Array.from({ length: Number(values.children) }, lane))
  const found = results.filter(result => result.found)
  const falseAlarms = await control(found)
  if (values.json) printJson({ planted: mutants.length, found: found.length, mutants: results, falseAlarms })
  else {
    for (const { code, seed, text } of falseAlarms)
      printLine(`false alarm without a mutant: ${code} ${whereOf(seed)}: ${text}`)
    for (const result of results) if (!result.found) printLine(`not found: ${result.name}`)
    printLine(`found ${found.length} of ${mutants.length}`)
  }
  return found.length === mutants.length && falseAlarms.length === 0
}

if (values.help) printLine(usage)
else process.exitCode = (await runAll()) ? 0 : 1
