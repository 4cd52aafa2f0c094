// The workload `transfer`: a transaction like that of TPC-B, as a command of a defined machine and in three other ways.
import { costMetric, rateMetric, timeMetric } from '../../runner/metric.ts'
import { paceText } from '../../runner/pace.ts'
import type { Case, Workload, WorkloadSettings } from '../../runner/workload.ts'
import type { BankLoad } from './callers.ts'
import { TransferInstance } from './instance.ts'
import { type BankSystem, bankFixture } from './systems.ts'

const loads: Readonly<Record<string, BankLoad & { readonly title: string; readonly usualCallers: number[] }>> = {
  branch: { title: '1 branch', call: 'transfer', branches: 1, usualCallers: [1, 256] },
  branches: { title: '100 branches', call: 'transfer', branches: 100, usualCallers: [1, 256] },
  history: {
    title: '100 branches with a history',
    call: 'transfer',
    branches: 100,
    keepsHistory: true,
    usualCallers: [256]
  },
  row: { title: 'a command that stores one row', call: 'put', branches: 1, usualCallers: [1] }
}

export const transferCpuTime = costMetric('cpuUsPerOp', 'CPU time', 'µs')
const rate = rateMetric('opsPerSecond', 'commits/s')
const latency = timeMetric('p50Ms', 'median')

export const transferWorkload: Workload = {
  summary: 'Commits the transfers of a bank, as in TPC-B, with a defined machine.',
  options: ['duration', 'in-flight'],
  peers: ['postgres', 'transact', 'table'],
  calls: Object.keys(loads),
  createInstance: () => new TransferInstance(),
  plan: settings =>
    settings.calls.flatMap(name =>
      (settings.inFlight ?? loads[name]!.usualCallers).map(inFlight => caseOf(settings, name, inFlight))
    )
}

function caseOf(settings: WorkloadSettings, name: string, inFlight: number): Case<BankSystem> {
  const { durationMs = 2_000, rounds = 3 } = settings
  const { title, call, branches, keepsHistory = false } = loads[name]!
  return {
    title: `${title}, ${paceText({ inFlight })}`,
    parameters: { call: name, branches, inFlight, durationMs },
    metrics: [rate, latency, transferCpuTime, costMetric('connections', 'pool of', '')],
    ...(call === 'put' && {
      metrics: [latency, rate, transferCpuTime],
      systems: [...Object.keys(settings.builds), 'put']
    }),
    ...(keepsHistory && {
      systems: settings.systems.filter(system => system in settings.builds || system === 'postgres')
    }),
    processes: 'warm',
    fixture: bankFixture(settings, { call, branches, keepsHistory }),
    rounds,
    turnMs: 1.5 * durationMs,
    prepareMs: 1.7 * durationMs,
    prepare: ({ callers }) => callers.call('warmUp', inFlight, 1.5 * durationMs),
    async measure({ callers }, { round }) {
      // The best number of connections depends on the delay, which is off during `prepare`.
      if (round === 0) await callers.call('tune', inFlight, durationMs)
      return await callers.call('measure', inFlight, durationMs)
    },
    async finish({ callers }) {
      await callers.call('audit')
      return {}
    }
  }
}
