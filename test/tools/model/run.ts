// Checks the consensus core with its model: simulated runs must be behaviours of the model, and no random behaviour of
// the model may break a safety rule.
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { printLine } from '../../../bin/support/output/print.ts'
import type { FaultClass } from '../../../lib/sim/faults/schedule.ts'
import type { CoreStep } from '../../../lib/sim/trace/core-steps.ts'
import { parseCommandLine, refuse } from '../command-line.ts'
import { planted } from '../mutants/all.ts'
import { withMutant } from '../mutants/compile-mutant.ts'
import { explore } from './explore.ts'
import { RunFollower } from './follow-run.ts'
import { formatStep } from './rules.ts'
import { coreFaults, followSeed } from './simulated-runs.ts'

const usage = `npm run model -- [FILE...] [options]
  FILE             only checks these runs, which stretto sim --steps FILE has written
  --seed N         the first seed (1)
  --seeds N        so many simulated runs (10)
  --behaviours N   so many random behaviours of the model (10000)
  --faults LIST    classes of faults, separated by commas
  --planted NAME   with this planted bug of test/tools/mutants: a run must be rejected`

/** Exit code if a run is no behaviour of the model, or a behaviour breaks a rule. */
const rejectedCode = 3
const { values, positionals } = parseCommandLine('npm run model', {
  allowPositionals: true,
  options: {
    behaviours: { type: 'string', default: '10000' },
    seed: { type: 'string', default: '1' },
    seeds: { type: 'string', default: '10' },
    faults: { type: 'string', default: coreFaults.join() },
    planted: { type: 'string' },
    help: { type: 'boolean', default: false }
  }
})
const [seed, seeds, behavioursMax] = [numberOf('seed'), numberOf('seeds'), numberOf('behaviours')]

function numberOf(option: 'seed' | 'seeds' | 'behaviours'): number {
  if (/^\d+$/.test(values[option])) return Number(values[option])
  return refuse(`--${option} must be a whole number, not '${values[option]}'`)
}

function report(name: string, { steps, refusal }: RunFollower): void {
  printLine(`${name}, ${steps} steps: ${refusal === null ? 'accepted' : `rejected at ${refusal}`}`)
  if (refusal !== null) process.exitCode = rejectedCode
}

function checkFile(file: string): void {
  const follower = new RunFollower()
  for (const line of readFileSync(file, 'utf8').trim().split('\n')) follower.follow(JSON.parse(line) as CoreStep)
  report(file, follower)
}

async function checkSimulatedRuns(): Promise<void> {
  for (let done = 0; done < seeds; done++)
    report(`seed ${seed + done}`, await followSeed(seed + done, values.faults.split(',') as FaultClass[]))
}

function checkBehaviours(): void {
  const { behaviours, steps, found } = explore({ seed, behavioursMax })
  printLine(`${behaviours} random behaviours of the model, ${steps} steps: ${found?.rule ?? 'no rule is broken'}`)
  if (found === null) return
  for (const step of found.steps) printLine(`  ${formatStep(step)}`)
  process.exitCode = rejectedCode
}

/** Runs this program with the planted bug. */
async function runPlanted(name: string): Promise<void> {
  const mutant = planted.find(each => each.name.startsWith(name))
  if (mutant === undefined) throw new Error(`there is no planted bug '${name}'`)
  const args = ['--seed', values.seed, '--seeds', values.seeds, '--behaviours', '0', '--faults', values.faults]
  const { status } = await withMutant(['test/tools/model/run.ts'], mutant.patches, program =>
    spawnSync(process.execPath, [program, ...args], { stdio: 'inherit' })
  )
  printLine(`${mutant.name} ${status === rejectedCode ? 'is' : 'is not'} noticed`)
  process.exitCode = status === rejectedCode ? 0 : 1
}

if (values.help) printLine(usage)
else if (values.planted !== undefined) await runPlanted(values.planted)
else if (positionals.length > 0) for (const file of positionals) checkFile(file)
else {
  await checkSimulatedRuns()
  if (behavioursMax > 0) checkBehaviours()
}
