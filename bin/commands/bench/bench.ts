// `stretto bench`: measures throughput and latency of a new local cluster, or of a running one.
import { closeSync, existsSync, openSync, rmSync, writeFileSync } from 'node:fs'
import type { Command } from 'commander'
import { describeMachine } from '../../../bench/host.ts'
import { reportPage } from '../../../bench/html-report.ts'
import { LoadProcess } from '../../../bench/load-process.ts'
import type { LoadShape } from '../../../bench/measure.ts'
import { type PeerName, peerNames } from '../../../bench/peers/kinds.ts'
import {
  failoverScenarios,
  fullPlan,
  hasOpenLoop,
  type PlannedRun,
  quickPlan,
  shopScenarios
} from '../../../bench/plan.ts'
import {
  type BenchReport,
  figureColumns,
  floorText,
  loadText,
  machineText,
  noConsensusText,
  ratioColumns,
  rowOfRatio,
  rowOfRun,
  rowsOfFigures,
  runColumns
} from '../../../bench/report.ts'
import { type CleanupTasks, runWholeBench } from '../../../bench/run-all.ts'
import { dimensions } from '../../../bench/scaling.ts'
import { findShopProgram } from '../../../bench/shop/shop.ts'
import { TestCluster } from '../../../bench/test-cluster.ts'
import { type WorkloadName, workloadNames } from '../../../bench/workloads.ts'
import { parseDuration } from '../../../lib/base/duration-text.ts'
import { parseSize } from '../../../lib/base/size-text.ts'
import { errorText, UsageError } from '../../../lib/base/usage-error.ts'
import { readEndpoints } from '../../support/options/client-options.ts'
import { addLoginOptions, type LoginOptions, passLogin, readLogin } from '../../support/options/login-options.ts'
import { addTlsOptions, type TlsOptions, tlsEnvironment } from '../../support/options/tls-options.ts'
import { printJson, printTable } from '../../support/output/print.ts'
import { createProgress } from '../../support/output/progress.ts'
import { CommandError, exitCode } from '../../support/process/exit-code.ts'
import { stopOnSignal } from '../../support/process/process-end.ts'
import { atSizeDefaults, atSizeWorkload } from './at-size.ts'
import { contentionDefaults, contentionWorkload } from './contention.ts'
import { refuseErrors, runGrowth } from './growth.ts'
import { readDuration, readName, readNumber } from './option-values.ts'
import { quietDefaults, quietPeerNames, quietWorkload } from './quiet.ts'
import { chooseRunPrefix, removeRunKeys } from './run-prefix.ts'
import { selectWorkload, type TestbedOptions } from './testbed.ts'

interface BenchOptions extends TlsOptions, LoginOptions, TestbedOptions {
  readonly endpoints?: string
  readonly connections?: string
  readonly watchers: string
  readonly latest?: boolean
  readonly kills?: string
  readonly keys: string
  readonly valueSize: string
  readonly fullLog?: boolean
  readonly quick?: boolean
  readonly html?: string
  readonly grow?: string
  readonly fillMax: string
}

const growthNames = [...dimensions, 'age'] as const
const quickMs = 1_000
const quickWarmUpMs = 300
const quickTrialMs = 300
/** With --quick and without --peer no run starts after this time, so that slow machines finish in time too. */
const quickBeginMs = 36_000
const durationMs = 10_000
/** At most as long as the measured time. */
const warmUpMs = 500
/** At most as long as a run. */
const trialMsMax = 5_000
const keysMin = 1_000
/** Kills in the workloads `gap` (the leader) and `restart` (all nodes). */
const killsUsual = 5

export function bench(command: Command): void {
  command
    .option(
      '--endpoints <list>',
      'measure this running cluster: host:port,...; writes temporary keys under bench/, which displaces the history (default: start a new one of three nodes)'
    )
    .option(
      '--duration <duration>',
      `measured time of each run, for which quiet assumes ${quietDefaults.duration} and contention ${contentionDefaults.duration} (default: 10s)`
    )
    .option(
      '--workloads <list>',
      `workloads: ${workloadNames.join(', ')} (default: all except million, idle, pages and busy); ` +
        `or one of these alone: quiet, an application with ${quietDefaults.rate} calls a second; ` +
        'contention, transactions that compete for the same records; at-size, a large collection'
    )
    .option(
      '--in-flight <list>',
      'numbers of concurrent operations, which contention chooses for each call (default: 1,16,64,256,1000)'
    )
    .option('--connections <list>', 'numbers of connections (default: 1,16)')
    .option(
      '--rate <number>',
      'open loop: start this many operations per second instead of keeping --in-flight constant'
    )
    .option('--watchers <number>', 'number of watchers in the workload watch', '100')
    .option('--latest', 'deliver only the latest pending change to each watcher')
    .option(
      '--kills <number>',
      `number of kills in the workloads gap and restart (default: ${killsUsual}, with --quick 1)`
    )
    .option(
      '--no-thread',
      'in the workloads pages, busy, quiet and contention, run each node in the thread of its application'
    )
    .option('--keys <number>', 'number of keys', '10000')
    .option('--value-size <size>', 'size of each value', '256B')
    .option('--full-log', 'first write until the log is at its limit, as in a cluster that has run for long')
    .option(
      '--peer <list>',
      `also measure these stores, alternating run by run: ${peerNames.join(', ')} (see bench/peers/README.md); ` +
        `in the workload quiet: ${quietPeerNames.join(', ')}; in contention: postgres`
    )
    .option('--grow <list>', `instead, measure how cost scales with: ${growthNames.join(', ')}; each run takes 2s`)
    .option('--fill-max <duration>', 'with --grow: skip data sets that would take longer to fill', '5m')
    .option('--quick', 'a selection of runs in less than 45 s')
    .option('--json', 'print one JSON object instead of a table')
    .option('--html <file>', 'also write an HTML report with plots to this file')
  addTestbedOptions(command)
  addTlsOptions(command)
  addLoginOptions(command)
  command.action(runBench)
}

function addTestbedOptions(command: Command): void {
  const defaultsOf = (name: 'calls' | 'rounds'): string =>
    `in quiet, and also in contention, which assumes ${contentionDefaults[name]}, ` +
    `and in at-size, which assumes ${atSizeDefaults[name]} (default: ${quietDefaults[name]})`
  command
    .option('--calls <list>', `the calls to measure ${defaultsOf('calls')}`)
    .option('--rounds <number>', `how often each call is measured ${defaultsOf('rounds')}`)
    .option(
      '--delay <duration>',
      'in quiet and contention, the delay each way between instances, in whole milliseconds (default: none)'
    )
    .option(
      '--warm-up <number>',
      `in quiet, the calls of each kind that each instance makes first (default: ${quietDefaults.warmUp})`
    )
    .option(
      '--control <directory>',
      'in quiet, contention and at-size, also measure the build of stretto in this directory'
    )
    .option('--records <number>', `in at-size, the number of records (default: ${atSizeDefaults.records})`)
}

/** With TLS options, endpoints without a scheme use TLS. The load generators read the options from the environment. */
function secureEndpoints(endpoints: readonly string[], options: BenchOptions): readonly string[] {
  const tls = tlsEnvironment(options)
  Object.assign(process.env, tls)
  const isSecure = Object.keys(tls).length > 0
  return endpoints.map(endpoint => (isSecure && !endpoint.includes('://') ? `wss://${endpoint}` : endpoint))
}

async function runBench(options: BenchOptions, command: Command): Promise<void> {
  const onTestbed = selectWorkload(command, [quietWorkload, contentionWorkload, atSizeWorkload])
  if (onTestbed !== undefined) return await onTestbed.run(options)
  const { endpoints, json = false, html } = options
  // A cluster that the benchmark starts itself has no users.
  passLogin(endpoints === undefined ? {} : await readLogin(options))
  if (options.grow !== undefined) return await runGrowth(readGrowth(options.grow, options), json)
  const settings = readSettings(options)
  const given = endpoints === undefined ? null : secureEndpoints(readEndpoints(endpoints), options)
  if (html !== undefined) refuseUnwritable(html)
  // The keys are removed before anything is printed, because a closed pipe ends this process immediately.
  const { remarks, hasLeftKeys, ...report } = await measureAndCleanUp(settings, given)
  await print(report, remarks, json)
  if (html !== undefined) writeFileSync(html, reportPage(report, new Date().toISOString()))
  refuseErrors(report.runs)
  if (hasLeftKeys) throw new CommandError(exitCode.failed, '')
}

/** Measures the running cluster at `given`, or else a new one. */
async function measureAndCleanUp(settings: Settings, given: readonly string[] | null) {
  const prefix = given === null ? '' : await chooseRunPrefix(given)
  const progress = await createProgress()
  const interrupted = new Promise<never>((_, reject) => {
    stopOnSignal(() => reject(new CommandError(exitCode.interrupted, 'interrupted')))
  })
  const cluster = given === null ? await TestCluster.create() : null
  const machine = describeMachine(cluster?.directory ?? null)
  const load = new LoadProcess(prefix)
  const stops: CleanupTasks = []
  const measure = async () => {
    await cluster?.start()
    const where = { cluster, endpoints: given ?? cluster!.endpoints, pids: () => cluster?.pids ?? [] }
    const results = await runWholeBench({ ...settings, ...where, load, progress: progress.show }, stops)
    await cluster?.stop()
    return results
  }
  const measured = Promise.race([measure(), interrupted])
  // An error is thrown only after the cleanup.
  await Promise.allSettled([measured])
  progress.stop()
  await load.close()
  const hasLeftKeys = given !== null && !(await removeRunKeys(given, prefix))
  await Promise.all(stops.map(stop => stop()))
  cluster?.remove()
  return { machine, store: settings.store, ...(await measured), hasLeftKeys }
}

/** Before the measurement. An earlier report stays until the new one is complete. @throws UsageError */
function refuseUnwritable(html: string): void {
  const isNew = !existsSync(html)
  try {
    closeSync(openSync(html, 'a'))
    if (isNew) rmSync(html)
  } catch (error) {
    throw new UsageError(`cannot write the report to ${html}: ${errorText(error)}`)
  }
}

interface Settings extends LoadShape {
  readonly lastBeginMs: number
  readonly fullLog: boolean
  readonly plan: readonly PlannedRun[]
  readonly peers: readonly PeerName[]
}

function readSettings(options: BenchOptions): Settings {
  const { quick = false, duration, workloads, inFlight, connections, rate, fullLog } = options
  const chosen = Object.entries({ duration, workloads, 'in-flight': inFlight, connections, rate, 'full-log': fullLog })
  const conflict = chosen.find(([, value]) => value !== undefined)
  if (quick && conflict !== undefined) throw new UsageError(`--quick and --${conflict[0]} cannot be used together`)
  if (inFlight !== undefined && rate !== undefined)
    throw new UsageError('--in-flight and --rate cannot be used together')
  if (fullLog === true && options.endpoints !== undefined)
    throw new UsageError('--full-log would replace the history of a running cluster: remove it or --endpoints')
  const usualMs = quick ? quickMs : durationMs
  const each = duration === undefined ? usualMs : readDuration(duration)
  const store = { keys: readNumber('keys', options.keys, keysMin), valueBytes: parseSize(options.valueSize) }
  const names = workloads?.split(',').map(text => readName('workloads', text, workloadNames))
  checkScenarios(names ?? [], options)
  const whole = quick
    ? quickPlan
    : fullPlan({
        workloads: names,
        inFlight: inFlight?.split(',').map(text => readNumber('in-flight', text, 1)),
        connections: connections?.split(',').map(text => readNumber('connections', text, 1)),
        perSecond: rate === undefined ? undefined : readNumber('rate', rate, 1)
      })
  const plan =
    options.endpoints === undefined ? whole : whole.filter(({ workload }) => !failoverScenarios.includes(workload))
  if (plan.length === 0) throw new UsageError('no run is possible: --in-flight must be at least --connections')
  const peers = (options.peer?.split(',') ?? []).map(text => readName('peer', text, peerNames))
  const watchers = readNumber('watchers', options.watchers, 1)
  const kills = options.kills === undefined ? (quick ? 1 : killsUsual) : readNumber('kills', options.kills, 1)
  const lastBeginMs = quick && peers.length === 0 ? quickBeginMs : Number.POSITIVE_INFINITY
  const trialMs = quick ? quickTrialMs : Math.min(each, trialMsMax)
  const times = { warmUpMs: quick ? quickWarmUpMs : Math.min(each, warmUpMs), durationMs: each, trialMs, lastBeginMs }
  const switches = { latest: options.latest === true, thread: options.thread, fullLog: fullLog === true }
  return { plan, store, peers, watchers, kills, ...switches, ...times }
}

function readGrowth(grow: string, options: BenchOptions): Parameters<typeof runGrowth>[0] {
  const { duration = '2s', fillMax, endpoints, quick, html, peer, workloads, inFlight, connections, rate } = options
  const others = {
    endpoints,
    quick: quick || undefined,
    html,
    peer,
    workloads,
    'in-flight': inFlight,
    connections,
    rate,
    'full-log': options.fullLog
  }
  const conflict = Object.entries(others).find(([, value]) => value !== undefined)
  if (conflict !== undefined) throw new UsageError(`--grow and --${conflict[0]} cannot be used together`)
  const names = grow.split(',').map(text => readName('grow', text, growthNames))
  return {
    dimensions: names.filter(name => name !== 'age'),
    measuresAge: names.includes('age'),
    durationMs: parseDuration(duration),
    // Each step starts new processes, which are slow until they are warm.
    warmUpMs: 5 * warmUpMs,
    fillMsMax: parseDuration(fillMax)
  }
}

function checkScenarios(names: readonly WorkloadName[], { rate, endpoints }: BenchOptions): void {
  const closed = names.find(name => !hasOpenLoop(name))
  if (rate !== undefined && closed !== undefined) throw new UsageError(`--rate does not support the workload ${closed}`)
  if (names.some(name => shopScenarios.includes(name))) findShopProgram()
  const killing = names.find(name => failoverScenarios.includes(name))
  if (endpoints !== undefined && killing !== undefined)
    throw new UsageError(
      `the workload ${killing} needs its own nodes and cannot run with --endpoints: remove one of them`
    )
}

async function print(report: BenchReport, remarks: readonly string[], json: boolean): Promise<void> {
  const { keys, valueBytes } = report.store
  process.stderr.write(
    `${machineText(report.machine)} ` +
      `Values of ${valueBytes} bytes, ${keys.toLocaleString('en')} keys, linearizable reads.\n`
  )
  if (import.meta.url.endsWith('.ts')) {
    process.stderr.write('This run used the sources, which are slower than the build; run `npm run build` first.\n')
  }
  for (const remark of remarks) process.stderr.write(`${remark}.\n`)
  process.stderr.write(`${loadText([...report.runs, ...(report.ceiling?.runs ?? [])])}\n`)
  for (const text of [noConsensusText(report.ceiling), floorText(report.floor)])
    if (text !== '') process.stderr.write(`${text}\n`)
  if (json) printJson(report)
  else {
    await printTable(runColumns, [...report.runs, ...(report.ceiling?.runs ?? [])].map(rowOfRun))
    const figures = report.runs.flatMap(rowsOfFigures)
    if (figures.length > 0) await printTable(figureColumns, figures)
    if (report.ratios.length > 0) await printTable(ratioColumns, report.ratios.map(rowOfRatio))
  }
}
