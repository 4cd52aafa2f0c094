// `stretto bench --workloads quiet`: measures the calls of an application with few requests, beside other stores.
import { reportsThreads } from '../../../bench/host.ts'
import { callNames } from '../../../bench/quiet/applications/application.ts'
import { postgresSchema } from '../../../bench/quiet/applications/postgres.ts'
import type { InstanceSettings } from '../../../bench/quiet/instance.ts'
import { measureQuiet, type QuietSettings } from '../../../bench/quiet/run.ts'
import { remarksOf, tablesOf } from '../../../bench/quiet/tables.ts'
import { etcdStarter } from '../../../bench/testbed/stores/etcd.ts'
import { postgresStarter } from '../../../bench/testbed/stores/postgres.ts'
import { zoneCount } from '../../../bench/testbed/zones.ts'
import { parseDuration } from '../../../lib/base/duration-text.ts'
import { UsageError } from '../../../lib/base/usage-error.ts'
import { readName, readNumber } from './option-values.ts'
import { measureAndPrint, readStarters, type TestbedOptions, type TestbedWorkload } from './testbed.ts'

export const quietWorkload: TestbedWorkload = {
  name: 'quiet',
  options: ['calls', 'rounds', 'delay', 'warmUp', 'duration', 'rate'],
  run: runQuiet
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
  postgres: () => postgresStarter(postgresSchema, { prepares: false }),
  'postgres-prepared': () => postgresStarter(postgresSchema, { prepares: true }),
  etcd: etcdStarter
}
export const quietPeerNames = Object.keys(peerStarters)

async function runQuiet(options: TestbedOptions): Promise<void> {
  const settings = readSettings(options)
  const starters = readStarters<InstanceSettings>(options, peerStarters)
  if (!reportsThreads()) throw new UsageError('the workload quiet needs the statistics of threads in /proc of Linux')
  await measureAndPrint(
    { measure: (testbed, progress) => measureQuiet(testbed, starters, settings, progress), remarksOf, tablesOf },
    options
  )
}

function readSettings(options: TestbedOptions): QuietSettings {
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
