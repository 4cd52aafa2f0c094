// Reads tasks as JSON, and prints the first violation of each, or null.
import { AssertionError } from 'node:assert'
import { json } from 'node:stream/consumers'
import { pathToFileURL } from 'node:url'
import { Violation } from '../../../lib/sim/oracle/violation.ts'
import { runSeed } from '../../../lib/sim/run.ts'
import { Draws } from '../../machine/model/draws.ts'
import { ModelRun } from '../../machine/model/model-run.ts'
import { runCollectionSeed } from '../../sim/collections/workload.ts'
import type { Scenario, SeededRuns } from './mutant.ts'

export interface Task {
  readonly by: SeededRuns | Scenario
  /** The first and the last seed. A scenario needs none. */
  readonly first: number
  readonly last: number
}

export interface Finding {
  readonly code: string
  readonly text: string
  /** Null for a scenario. */
  readonly seed: number | null
}

async function detect({ by, first, last }: Task): Promise<Finding | null> {
  if ('scenario' in by) return await violationOf(() => runScenario(by.scenario), null)
  for (let seed = first; seed <= last; seed++) {
    const finding = await violationOf(() => runWithFaults(by, seed), seed)
    if (finding !== null) return finding
  }
  return null
}

async function runWithFaults(by: SeededRuns, seed: number): Promise<void> {
  if (by.workload === 'machine') return await runMachineModel(seed)
  const { faults, nodes = 3, clients = 3, durationMs = 20_000, schedule } = by
  const { violation } =
    by.workload === 'collections'
      ? await runCollectionSeed(seed, new Map(), faults)
      : await runSeed({ seed, faults, nodes, clients, durationMs, ...(schedule && { schedule }) })
  if (violation !== null) throw new Violation(violation.invariant, violation.message)
}

async function runMachineModel(seed: number): Promise<void> {
  try {
    await new ModelRun(new Draws(seed)).check()
  } catch (error) {
    throw error instanceof AssertionError ? new Violation('IE5', error.message) : error
  }
}

async function runScenario(name: string): Promise<void> {
  // Only the scenarios of the tasks are compiled, beside this program.
  const file = new URL(`../../sim/scenarios/${name}.js`, pathToFileURL(process.argv[1]!))
  const { scenario } = (await import(file.href)) as { scenario: () => void | Promise<void> }
  await scenario()
}

/** The violation that `run` ends with. Other errors have their name in place of a code. */
async function violationOf(run: () => Promise<void>, seed: number | null): Promise<Finding | null> {
  try {
    await run()
    return null
  } catch (error) {
    const { name, message, stack = message } = error as Error
    if (error instanceof Violation) return { code: error.invariant, text: message, seed }
    return name === 'AssertionError' ? { code: 'IX1', text: message, seed } : { code: name, text: stack, seed }
  }
}

const findings: (Finding | null)[] = []
for (const task of (await json(process.stdin)) as Task[]) findings.push(await detect(task))
process.stdout.write(`${JSON.stringify(findings)}\n`, () => process.exit(0))
