// The tables of the performance page. Their rounds are fixed here, so that nobody measures until a result looks good.
// Each number is even, so all systems go first equally often. With six, a lone caller runs twice in each instance.
// Turns and warm-up are those that docs/internals/benchmarks.md describes.
import { costMetric, type Metric, timeMetric } from '../runner/metric.ts'

export interface PublishedRun {
  /** The arguments after `--workloads`. */
  readonly options: string
  /** Ends the label of each row. */
  readonly label?: string
  readonly env?: Readonly<Record<string, string>>
}

export interface PublishedTable {
  readonly runs: readonly PublishedRun[]
  /** Each result gets a second row, which compares the systems by this figure. */
  readonly secondMetric?: Metric
  /** Matches the titles of results that only repeat what their neighbours show. */
  readonly omitted?: RegExp
}

const sixRounds = '--rounds 6'
/** In a shorter turn, each caller would make only a few calls. */
const farApart = `--connections 16 --delay 75ms --duration 6s --peer etcd ${sixRounds}`
/** A row never has more connections than callers, so this gives each caller its own, as in a fleet of instances. */
const ownConnections = `--in-flight 64,1000 --connections 1000 ${sixRounds}`

const oneRun = (options: string): PublishedTable => ({ runs: [{ options }] })
const valuesOf = (size: string, keys: number): string =>
  `put,get --value-size ${size} --keys ${keys} --in-flight 16 --connections 1 --peer etcd ${sixRounds}`
const getsOf = (keys: number): string => `get --keys ${keys} --in-flight 256 --connections 1 ${sixRounds}`
/** With turns of 1 s, the twelve rows take about five minutes. */
const machineCallsOf = (size: string): string =>
  `command,query --value-size ${size} --keys 1000 --duration 1s --peer hashicorp ${sixRounds}`
const rushOf = (options: string): PublishedTable => ({
  ...oneRun(`rush ${options} --rounds 4`),
  omitted: /offered (50|300) %|(update|reads), offered 100 %/
})

/** Each name marks a place in the page. */
export const publishedTables: Readonly<Record<string, PublishedTable>> = {
  lone: oneRun('first-puts,put,get --in-flight 1 --peer etcd --rounds 8'),
  calls: oneRun(`put,get,range100 --in-flight 64,1000 --connections 16 --peer etcd,redis ${sixRounds}`),
  'own-connections': oneRun(`put,get --peer etcd ${ownConnections}`),
  distance: {
    runs: [
      {
        options: `put --in-flight 2000 ${farApart}`,
        label: 'round trips of 150 ms'
      },
      { options: `get --in-flight 64 ${farApart}`, label: 'round trips of 150 ms' }
    ]
  },
  ycsb: oneRun(`ycsb-a,ycsb-c --in-flight 64 --connections 16 --peer etcd ${sixRounds}`),
  values: {
    runs: [
      { options: valuesOf('64KiB', 4_096), label: '64 KiB' },
      { options: valuesOf('1MiB', 256), label: '1 MiB' }
    ]
  },
  keys: {
    runs: [
      { options: getsOf(10_000), label: '10,000 keys' },
      { options: getsOf(1_000_000), label: 'a million keys' },
      { options: getsOf(1_000_000), label: 'a million keys, `--memory 2GiB`', env: { STRETTO_MEMORY: '2GiB' } }
    ],
    secondMetric: costMetric('memoryMiB', 'memory of a node', 'MiB')
  },
  failover: oneRun(`failover,restart --peer etcd ${sixRounds}`),
  fleet: oneRun(`fleet --peer etcd ${sixRounds}`),
  quiet: oneRun(`quiet --peer postgres-prepared ${sixRounds}`),
  contention: oneRun(`contention --calls record,order,count --peer postgres ${sixRounds}`),
  rush: rushOf('--calls update,transact --peer postgres'),
  'rush-reads': rushOf('--calls reads,order'),
  machine: {
    runs: [
      { options: machineCallsOf('50B'), label: '50 bytes' },
      { options: machineCallsOf('10KiB'), label: '10 KiB' }
    ]
  },
  'machine-own-connections': {
    runs: [
      { options: `command,query --value-size 50B --keys 1000 --peer hashicorp ${ownConnections}`, label: '50 bytes' }
    ]
  },
  transfer: {
    ...oneRun(`transfer --calls branch,branches --peer postgres,transact,table ${sixRounds}`),
    omitted: /^1 branch, 1 caller/
  },
  history: oneRun(`transfer --calls history --peer postgres ${sixRounds}`),
  build: {
    ...oneRun('at-size --calls build-busy --peer postgres --rounds 4'),
    secondMetric: timeMetric('p99Ms', 'p99 of writes')
  },
  jobs: oneRun(`jobs --peer redis ${sixRounds}`)
}

/** Matches what the page has between the markers of a table. */
export function placeOf(name: string): RegExp {
  return new RegExp(`(?<=<!-- measured ${name} -->\n)[^]*?(?=<!-- end -->)`)
}
