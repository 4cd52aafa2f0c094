// The options of `stretto bench`, with their help.
import { type Command, Option } from 'commander'
import { usualWorkloads } from '../../../bench/workloads/plan.ts'
import { workloads } from '../../../bench/workloads/table.ts'
import type { LoginOptions } from '../../support/options/login-options.ts'
import type { TlsOptions } from '../../support/options/tls-options.ts'

type Texts<Name extends string> = { readonly [Key in Name]?: string }

export interface BenchOptions
  extends TlsOptions,
    LoginOptions,
    Texts<'workloads' | 'grow' | 'calls' | 'peer' | 'control' | 'endpoints' | 'html'>,
    Texts<'rounds' | 'duration' | 'inFlight' | 'rate' | 'connections' | 'kills' | 'delay' | 'warmUp' | 'records'>,
    Required<Texts<'keys' | 'valueSize' | 'watchers' | 'fillMax'>> {
  readonly quick?: boolean
  readonly list?: boolean
  readonly latest?: boolean
  readonly fullLog?: boolean
  readonly thread: boolean
  readonly baselines: boolean
  readonly details?: boolean
  readonly json?: boolean
}

export const peerNames = [...new Set(Object.values(workloads).flatMap(({ peers }) => peers))]
export const growthNames = Object.keys(workloads).flatMap(name => /^grow-(.*)/.exec(name)?.[1] ?? [])

export function addBenchOptions(command: Command): void {
  command
    .option('--quick', 'measure latency, throughput and failover in about 45 s')
    .option('--workloads <list>', `the workloads to run (default: ${usualWorkloads.join(', ')})`)
    .option('--list', 'list the workloads, with their peers and calls')
    .option('--grow <list>', `run the workloads that measure how cost grows with: ${growthNames.join(', ')}`)
    .option(
      '--calls <list>',
      `measure only these calls of workloads that have several; otherwise all run, as in quiet (default: ${workloads['quiet']!.calls!.join()})`
    )
    .option('--peer <list>', `also measure these stores, which take turns with stretto: ${peerNames.join(', ')}`)
    .option('--control <directory>', 'also measure the build of stretto in this directory')
    .option(
      '--endpoints <list>',
      'measure this running cluster: host:port,...; writes temporary keys under bench/, which displaces the history (default: start a new one of three nodes)'
    )
    .option(
      '--rounds <number>',
      'how often each system is measured for a result; --quick and the slower workloads take 3 (default: 5)'
    )
    .option(
      '--duration <duration>',
      'measured time of a key-value result, which is divided into up to 5 rounds; ' +
        'with --rounds, and in the other workloads, which take 2s or 4s, the time of each round (default: 10s)'
    )
    .option(
      '--in-flight <list>',
      'numbers of callers, each of which waits for its answer; some workloads choose their own (default: 1,16,64,256,1000)'
    )
    .option('--rate <number>', 'open loop: begin this many calls a second, whether or not earlier ones have ended')
    .option('--connections <list>', 'numbers of connections (default: 1,16)')
    .option('--delay <duration>', 'delay in each direction between zones, in whole milliseconds (default: none)')
    .option('--keys <number>', 'number of keys', '10000')
    .option('--value-size <size>', 'size of each value, except in YCSB', '256B')
    .option('--full-log', 'first write until the log is at its limit, as in a cluster that has run for long')
    .option('--watchers <number>', 'number of watchers in the workload watch', '100')
    .option('--latest', 'deliver only the latest pending change to each watcher')
    .option('--kills <number>', 'number of rounds in the workloads failover and restart (default: as --rounds)')
    .option('--no-thread', 'run each embedded node in the thread of its application')
    .option(
      '--warm-up <number>',
      'in the workload quiet, the calls of each kind that each instance makes first (default: 1500)'
    )
    .option('--records <number>', 'number of records in the workload at-size (default: 100000)')
    .option('--fill-max <duration>', 'with --grow: skip data sets that would take longer to fill', '5m')
    .option('--details', 'also show all other figures, and two baselines without consensus')
    .option('--json', 'print one JSON object with all figures, and write the text to stderr')
    .option('--html <file>', 'also write an HTML report with plots to this file')
    // The tables of the manual need the JSON, but not the baselines that take half of its time.
    .addOption(new Option('--no-baselines').hideHelp())
}

/** What other benchmarks call their options. The closest spelling would mislead. */
const foreignOptionHints = new Map([
  [
    '--nodes',
    'the benchmark starts three nodes; use --grow nodes to compare sizes, or --endpoints for your own cluster'
  ],
  ['--clients', 'use --in-flight for the number of callers, and --connections for their connections'],
  ['--concurrency', 'use --in-flight for the number of callers']
])

/** Adds the remedy to the parser's errors for a workload without `--workloads`, and for options of other benchmarks. */
export function addBenchHints(command: Command): void {
  const usual = { ...command.configureOutput() }
  command.configureOutput({ outputError: (text, write) => usual.outputError!(withHint(text, command.args), write) })
}

function withHint(error: string, args: readonly string[]): string {
  if (error.includes('too many arguments')) {
    const list = args.join(',')
    const isKnown = list.split(',').every(name => Object.hasOwn(workloads, name))
    const remedy = isKnown
      ? `write --workloads ${list}`
      : "see --help, and write '--' before the options of 'npm run bench'"
    return `bench takes only options: ${remedy}`
  }
  const flag = /unknown option '([^=']*)/.exec(error)?.[1] ?? ''
  return foreignOptionHints.has(flag) ? `unknown option '${flag}': ${foreignOptionHints.get(flag)}` : error
}
