// `stretto/sim`: tests a user's state machine and its clients under random faults, in one process and in virtual time.
//
//   const report = await simulate({ seed: 7, machine: () => new Counter(), workload, check: ['linearizable', myInvariant] })
//
// Nodes and clients run their production code; network, disks, clocks and processes are simulated, with faults. The same
// code, options and seed give the same run. `run.ts` runs one seed; `stretto sim` calls this function too.

import { MachineRecorder } from './application/machine-recorder.ts'
import { MachineWorkload } from './application/workload.ts'
import { type Application, parseSimulateOptions, type SimulateOptions, type SimulationPlan } from './options.ts'
import { HtmlTrace, replayCommand } from './replay.ts'
import { type RunOptions, type RunReport, runSeed } from './run.ts'
import type { Case } from './shrink/case.ts'
import { shrinkViolation } from './shrink/shrink.ts'
import { RunSummary, type SimulateReport, type SimulateViolation } from './summary.ts'
import { CoreStepReporter, lineOf } from './trace/core-steps.ts'
import { KvWorkload } from './workload/kv.ts'
import type { WorkloadParts } from './workload/workload.ts'

export { type ErrorCode, type Fate, StrettoError } from '../base/errors.ts'
export { type ByteClient, type JsonClient, jsonClient } from '../client/json-client.ts'
export type { Duration } from '../client/options.ts'
export type { EventsOptions, PublishedEvent } from '../client/watch/events.ts'
export type { CommandContext, QueryContext } from '../state/application/command-execution.ts'
export type { MemoryMachine, StateContext } from '../state/application/in-memory-machine.ts'
export { type JsonContext, type JsonMachine, jsonMachine } from '../state/application/json-machine.ts'
export type { Table, TableMachine, TableRange, TableView } from '../state/application/table-machine.ts'
export type {
  Acknowledged,
  Check,
  ClusterSnapshot as View,
  Invariant,
  MachineView,
  NamedInvariant
} from './application/checks.ts'
export type { QueryConsistency } from './application/query.ts'
export type { SimClient, SimProcess, SimProgram, SimQueryOptions } from './application/workload.ts'
export { type FaultClass, type FaultCounts, type FaultEvent, faultNames } from './faults/schedule.ts'
export type { LimitsMode } from './node/small-limits.ts'
export type { Depth, SimulateOptions } from './options.ts'
export type { RunReport } from './run.ts'
export type { Case } from './shrink/case.ts'
export type { SimulateReport, SimulateViolation } from './summary.ts'

/**
 * Runs the seeds one after the other: `const report = await simulate({ seeds: 100, duration: '5s' })`. A violated check does not
 * reject: it is in the report.
 * @throws StrettoError BAD_REQUEST for an invalid option
 */
export async function simulate(options: SimulateOptions = {}): Promise<SimulateReport> {
  const plan = parseSimulateOptions(options)
  const { signal, onSeed, onCoreStep } = options
  const steps = onCoreStep === undefined ? null : new CoreStepReporter(step => onCoreStep(lineOf(step)))
  const summary = new RunSummary(plan.schedule?.map(({ kind }) => kind) ?? plan.faults)
  const isAborted = (): boolean => signal?.aborted === true
  let page: string | undefined
  for (let at = 0; at < plan.seeds && !isAborted(); at++) {
    const trace = plan.trace ? new HtmlTrace(plan.nodes) : null
    const runOptions = { ...runOptionsOf(plan, plan.seed + at), trace: trace?.sink ?? null, steps, signal }
    const run = await runSeed(runOptions)
    if (isAborted()) break
    const replay = replayOf(plan, runOptions)
    summary.add(run, replay)
    page = trace?.page(runOptions, run, replay)
    onSeed?.(run, at + 1)
  }
  const { report } = summary
  const [first, ...others] = report.violations
  const smallest = first === undefined || !plan.shrink || isAborted() ? null : await smallestOf(plan, first, signal)
  const violations = smallest === null ? report.violations : [{ ...first!, case: smallest }, ...others]
  return { ...report, violations, ...(page !== undefined && { trace: page }) }
}

/** The smallest case found that fails like this violation. */
function smallestOf(
  { nodes, clients, limits, durationMs, application, shape }: SimulationPlan,
  { seed, schedule, invariant }: SimulateViolation,
  signal: AbortSignal | undefined
): Promise<Case | null> {
  const size = { nodes, clients, ...(limits !== undefined && { limits }), durationMs }
  const found = { seed, ...size, ...(shape !== null && { workload: shape }), schedule, invariant }
  if (application === null) return shrinkViolation(found, { signal })
  const run = (tried: Case): Promise<RunReport> => {
    const { workload: _, ...rest } = tried
    return runSeed({ ...rest, faults: [], ...applicationRunOptions(application, tried.durationMs) })
  }
  return shrinkViolation(found, { signal, run })
}

function runOptionsOf(plan: SimulationPlan, seed: number): RunOptions {
  const { nodes, clients, limits, faults, durationMs, schedule, application, shape } = plan
  const withShape = shape && { workload: (parts: WorkloadParts) => new KvWorkload(parts, shape) }
  const parts = application === null ? withShape : applicationRunOptions(application, durationMs)
  return { seed, nodes, clients, limits, faults, durationMs, ...(schedule !== null && { schedule }), ...parts }
}

function applicationRunOptions(application: Application, durationMs: number): Pick<RunOptions, 'machine' | 'workload'> {
  const { machine, upgradeFrom } = application
  const recorder = new MachineRecorder(machine, upgradeFrom)
  const upgradeMs = upgradeFrom === null ? 0 : durationMs
  const options = { ...application, recorder, invariants: application.invariants(), upgradeMs }
  return { machine: recorder.make, workload: parts => new MachineWorkload(parts, options) }
}

/** How to repeat a run: a command, or the call of `simulate` where a machine or a schedule was passed to it. */
function replayOf({ application, schedule, seed, seeds }: SimulationPlan, run: RunOptions): string {
  if (application === null && schedule === null) return replayCommand(run)
  return seeds === 1 && seed === run.seed
    ? 'simulate(options), with the same options'
    : `simulate({ ...options, seed: ${run.seed}, seeds: 1 })`
}
