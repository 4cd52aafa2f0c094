// `stretto bench --workloads quiet`: measures the calls of an application with few requests, beside other stores.
import { fileURLToPath } from 'node:url'
import type { Command } from 'commander'
import { describeMachine, reportsThreads } from '../bench/host.ts'
import { callNames } from '../bench/quiet/applications/application.ts'
import { measureQuiet, type QuietSettings } from '../bench/quiet/run.ts'
import { etcdStarter } from '../bench/quiet/stores/etcd.ts'
import { postgresStarter } from '../bench/quiet/stores/postgres.ts'
import type { StoreStarter } from '../bench/quiet/stores/store.ts'
import { strettoStarter } from '../bench/quiet/stores/stretto.ts'
import { remarksOf, tablesOf } from '../bench/quiet/tables.ts'
import { Testbed } from '../bench/quiet/testbed.ts'
import { zoneCount } from '../bench/quiet/zones.ts'
import { machineText } from '../bench/report.ts'
import { parseDuration } from '../lib/base/duration-text.ts'
import { UsageError } from '../lib/base/usage-error.ts'
import { readName, readNumber } from './bench-option-values.ts'
import { rootDirectory } from './launcher.ts'
import { CommandError, exitCode } from './support/exit-code.ts'
import { printJson, printTable } from './support/print.ts'
import { stopOnSignal } from './support/process-end.ts'
import { createProgress } from './support/progress.ts'

/** The options that no other workload has, and those that this one shares. */
const ownOptions = ['calls', 'rounds', 'delay', 'warmUp', 'control'] as const
const sharedOptions = ['workloads', 'duration', 'rate', 'peer', 'thread', 'json'] as const

export interface QuietOptions {
  readonly calls?: string
  readonly rounds?: string
  readonly delay?: string
  readonly warmUp?: string
  readonly control?: string
  readonly workloads?: string
  readonly duration?: string
  readonly rate?: string
  readonly peer?: string
  readonly thread: boolean
  readonly json?: boolean
}

export const quietDefaults = {
  calls: callNames.join(),
  rounds: '5',
  delay: '0ms',
  warmUp: '1500',
  duration: '4s',
  rate: '30'
}

const peerStarters = {
  postgres: () => postgresStarter({ prepares: false }),
  'postgres-prepared': () => postgresStarter({ prepares: true }),
  etcd: etcdStarter
}
export const quietPeerNames = Object.keys(peerStarters) as (keyof typeof peerStarters)[]

export function addQuietOptions(command: Command): void {
  const { calls, rounds, warmUp } = quietDefaults
  command
    .option('--calls <list>', `in the workload quiet, the calls to measure (default: ${calls})`)
    .option('--rounds <number>', `in the workload quiet, how often each call is measured (default: ${rounds})`)
    .option(
      '--delay <duration>',
      'in the workload quiet, the delay each way between instances, in whole milliseconds (default: none)'
    )
    .option(
      '--warm-up <number>',
      `in the workload quiet, the calls of each kind that each instance makes first (default: ${warmUp})`
    )
    .option('--control <directory>', 'in the workload quiet, also measure the build of stretto in this directory')
}

/** Whether the command asks for this workload. @throws UsageError for a flag that would then have no effect */
export function selectsQuiet(command: Command): boolean {
  const workloads = command.opts<QuietOptions>().workloads?.split(',') ?? []
  const isQuiet = workloads.some(name => name.trim() === 'quiet')
  if (isQuiet && workloads.length > 1) throw new UsageError('the workload quiet cannot run together with others')
  for (const option of command.options) {
    const name = option.attributeName()
    if (command.getOptionValueSource(name) !== 'cli' || sharedOptions.some(each => each === name)) continue
    const isOwn = ownOptions.some(each => each === name)
    if (isQuiet && !isOwn) throw new UsageError(`the workload quiet does not support ${option.long}`)
    if (!isQuiet && isOwn) throw new UsageError(`${option.long} needs --workloads quiet`)
  }
  return isQuiet
}

export async function runQuiet(options: QuietOptions): Promise<void> {
  const settings = readSettings(options)
  const starters = readStarters(options)
  if (!reportsThreads()) throw new UsageError('the workload quiet needs the statistics of threads in /proc of Linux')
  // The servers stop before anything is printed, because a closed pipe ends this process at once.
  const report = await measureAndStop(starters, settings)
  for (const line of [machineText(report.machine), ...remarksOf(report)]) process.stderr.write(`${line}\n`)
  if (options.json) printJson(report)
  else for (const { head, rows } of tablesOf(report)) await printTable(head, rows)
}

async function measureAndStop(starters: ReadonlyMap<string, StoreStarter>, settings: QuietSettings) {
  const progress = await createProgress()
  const interrupted = new Promise<never>((_, reject) => {
    stopOnSignal(() => reject(new CommandError(exitCode.interrupted, 'interrupted')))
  })
  const testbed = new Testbed()
  try {
    const machine = describeMachine(testbed.newDirectory())
    return { machine, ...(await Promise.race([measureQuiet(testbed, starters, settings, progress.show), interrupted])) }
  } finally {
    progress.stop()
    await testbed.stop()
  }
}

function readSettings(options: QuietOptions): QuietSettings {
  const { calls, rate, duration, rounds, warmUp, delay } = { ...quietDefaults, ...options }
  const [perSecond, durationMs] = [readNumber('rate', rate, 1), parseDuration(duration)]
  if ((perSecond * durationMs) / 1_000 < zoneCount)
    throw new UsageError(`--duration '${duration}' is too short for a call of each instance at --rate ${rate}`)
  return {
    calls: [...new Set(calls.split(',').map(text => readName('calls', text, callNames)))],
    perSecond,
    durationMs,
    rounds: readNumber('rounds', rounds, 1),
    warmUpCalls: readNumber('warm-up', warmUp, 0),
    delayMs: parseDuration(delay)
  }
}

function readStarters({ peer, control, thread }: QuietOptions): Map<string, StoreStarter> {
  const peers = (peer?.split(',') ?? []).map(text => readName('peer', text, quietPeerNames))
  const others = new Map<string, StoreStarter>()
  if (control !== undefined) others.set('control', strettoStarter(control, thread))
  for (const name of peers) others.set(name, peerStarters[name]())
  // The launcher runs the sources only if the build is missing or older.
  if (import.meta.url.endsWith('.ts'))
    throw new UsageError("the workload quiet needs a build of the current sources: run 'npm run build'")
  return new Map([['stretto', strettoStarter(fileURLToPath(rootDirectory), thread)], ...others])
}
