// What the workloads of `stretto bench` share that run three instances of an application beside other stores. Each of
// them runs alone, on a testbed of its own.
import { fileURLToPath } from 'node:url'
import type { Command } from 'commander'
import { describeMachine } from '../../../bench/host.ts'
import { machineText } from '../../../bench/report.ts'
import type { StoreStarter } from '../../../bench/testbed/stores/store.ts'
import { type StrettoSettings, strettoStarter } from '../../../bench/testbed/stores/stretto.ts'
import type { Table } from '../../../bench/testbed/table.ts'
import { type ShowProgress, Testbed } from '../../../bench/testbed/testbed.ts'
import { UsageError } from '../../../lib/base/usage-error.ts'
import { rootDirectory } from '../../launcher.ts'
import { printJson, printTable } from '../../support/output/print.ts'
import { createProgress } from '../../support/output/progress.ts'
import { CommandError, exitCode } from '../../support/process/exit-code.ts'
import { stopOnSignal } from '../../support/process/process-end.ts'
import { readName } from './option-values.ts'

export interface TestbedOptions {
  readonly calls?: string
  readonly rounds?: string
  readonly delay?: string
  readonly warmUp?: string
  readonly records?: string
  readonly control?: string
  readonly workloads?: string
  readonly duration?: string
  readonly rate?: string
  readonly inFlight?: string
  readonly peer?: string
  readonly thread: boolean
  readonly json?: boolean
}

export interface TestbedWorkload {
  readonly name: string
  /** The options that it supports besides `commonOptions`. */
  readonly options: readonly string[]
  run(options: TestbedOptions): Promise<void>
}

/** Every workload of the testbed supports these options. */
const commonOptions = new Set(['workloads', 'peer', 'control', 'thread', 'json'])
/** Only workloads of the testbed support these options. */
const testbedOnlyOptions = new Set(['calls', 'rounds', 'delay', 'warmUp', 'control', 'records'])

/** Finds the workload that the command asks for. @throws UsageError for a flag that would have no effect */
export function selectWorkload(command: Command, workloads: readonly TestbedWorkload[]): TestbedWorkload | undefined {
  const names = command.opts<TestbedOptions>().workloads?.split(',') ?? []
  const selected = workloads.find(({ name }) => names.some(each => each.trim() === name))
  if (selected !== undefined && names.length > 1)
    throw new UsageError(`the workload ${selected.name} cannot run together with others`)
  for (const option of command.options) {
    const attribute = option.attributeName()
    if (command.getOptionValueSource(attribute) !== 'cli') continue
    const supporting = workloads.filter(({ options }) => commonOptions.has(attribute) || options.includes(attribute))
    if (selected !== undefined && !supporting.includes(selected))
      throw new UsageError(`the workload ${selected.name} does not support ${option.long}`)
    if (selected === undefined && testbedOnlyOptions.has(attribute))
      throw new UsageError(`${option.long} needs --workloads ${supporting.map(({ name }) => name).join(' or ')}`)
  }
  return selected
}

/** The systems to measure by their names: this build, that of `--control`, and the peers. @throws UsageError */
export function readStarters<Settings>(
  options: TestbedOptions,
  peerStarters: Readonly<Record<string, () => StoreStarter<Settings>>>
): Map<string, StoreStarter<Settings | StrettoSettings>> {
  type Starter = StoreStarter<Settings | StrettoSettings>
  return readSystems<Starter>(options, peerStarters, directory => strettoStarter(directory, options.thread))
}

/** Like `readStarters`, for a workload that starts the build in a directory in its own way. @throws UsageError */
export function readSystems<Starter>(
  { workloads, peer, control }: TestbedOptions,
  peerStarters: Readonly<Record<string, () => Starter>>,
  buildStarter: (directory: string) => Starter
): Map<string, Starter> {
  const peers = (peer?.split(',') ?? []).map(text => readName('peer', text, Object.keys(peerStarters)))
  const others = new Map<string, Starter>()
  if (control !== undefined) others.set('control', buildStarter(control))
  for (const name of peers) others.set(name, peerStarters[name]!())
  // The launcher runs the sources only if the build is missing or older.
  if (import.meta.url.endsWith('.ts'))
    throw new UsageError(`the workload ${workloads} needs a build of the current sources: run 'npm run build'`)
  return new Map([['stretto', buildStarter(fileURLToPath(rootDirectory))], ...others])
}

export interface Measurement<Report> {
  readonly measure: (testbed: Testbed, progress: ShowProgress) => Promise<Report>
  readonly remarksOf: (report: Report) => readonly string[]
  readonly tablesOf: (report: Report) => readonly Table[]
}

export async function measureAndPrint<Report extends object>(
  { measure, remarksOf, tablesOf }: Measurement<Report>,
  { json }: TestbedOptions
): Promise<Report> {
  // The servers stop before anything is printed, because a closed pipe ends this process at once.
  const report = await measureAndStop(measure)
  for (const line of [machineText(report.machine), ...remarksOf(report)]) process.stderr.write(`${line}\n`)
  if (json) printJson(report)
  else for (const { head, rows } of tablesOf(report)) await printTable(head, rows)
  return report
}

async function measureAndStop<Report>(measure: Measurement<Report>['measure']) {
  const progress = await createProgress()
  const interrupted = new Promise<never>((_, reject) => {
    stopOnSignal(() => reject(new CommandError(exitCode.interrupted, 'interrupted')))
  })
  const testbed = new Testbed()
  try {
    const machine = describeMachine(testbed.newDirectory())
    return { machine, ...(await Promise.race([measure(testbed, progress.show), interrupted])) }
  } finally {
    progress.stop()
    await testbed.stop()
  }
}
