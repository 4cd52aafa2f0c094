// Turns the chosen workloads and the settings into the cases of a run.
import type { PlannedCase } from '../runner/runner.ts'
import type { Settings } from '../runner/settings.ts'
import { keyValuePeers } from '../systems/peers.ts'
import { workloads } from './table.ts'

/** A workload, and the settings that it gets instead of those of the run. */
export type Choice = readonly [workload: string, settings?: Partial<Settings>]

export const usualWorkloads = [
  'first-puts',
  'put',
  'get',
  'mixed',
  'range100',
  'range1000',
  'watch',
  'lock',
  'failover',
  'restart'
]
export const usualOpenLoopWorkloads = ['put', 'get', 'mixed', 'range100', 'range1000']

/** With `--quick`, each system has about this much time. */
export const quickLimitMs = 45_000

/** The fewest cases that answer the questions of the summary. */
export function quickChoices({ rounds = 3, kills = rounds }: Settings): Choice[] {
  const short = { rounds, durationMs: 600, connections: [1], warmUpMs: 4_000 }
  return [
    ['first-puts', { rounds: 1, durationMs: 2_000 }],
    ['put', { ...short, inFlight: [1, 64, 1_000] }],
    ['get', { ...short, inFlight: [1, 64, 1_000] }],
    ['failover', { ...short, kills }]
  ]
}

export interface Plan {
  readonly cases: readonly PlannedCase[]
  /** A sentence for each peer that is missing from some results. */
  readonly remarks: readonly string[]
}

/** @throws UsageError */
export function planRun(choices: readonly Choice[], settings: Settings): Plan {
  const cases = choices.flatMap(([workload, own]) => {
    const { calls: all = [] } = workloads[workload]!
    const named = settings.calls.filter(call => all.includes(call))
    const systems = [
      ...Object.keys(settings.builds),
      ...settings.peers.filter(peer => canRun(peer, workload, settings))
    ]
    const planned = workloads[workload]!.plan({
      ...settings,
      ...own,
      workload,
      systems,
      calls: named.length > 0 ? named : all
    })
    return planned.map(each => ({ systems, ...each, workload }))
  })
  const remarks = settings.peers.flatMap(peer => {
    const names = choices.flatMap(([workload]) => omissionsOf(peer, workload, cases))
    const flag = lackedFlagOf(peer, settings)
    return names.length === 0
      ? []
      : `${peer} is not measured ${flag === undefined ? `in ${names.join(', ')}` : `with --${flag}`}.`
  })
  return { cases, remarks }
}

/** Names the workload if all of its cases leave out the peer, and otherwise each case that does. */
function omissionsOf(peer: string, workload: string, cases: readonly PlannedCase[]): string[] {
  const own = cases.filter(each => each.workload === workload)
  const omitted = own.filter(({ systems }) => !systems.includes(peer))
  return omitted.length === own.length ? [workload] : omitted.map(({ title }) => `${workload} (${title})`)
}

function canRun(peer: string, workload: string, settings: Settings): boolean {
  return workloads[workload]!.peers.includes(peer) && lackedFlagOf(peer, settings) === undefined
}

function lackedFlagOf(peer: string, { delayMs, perSecond }: Settings): string | undefined {
  return keyValuePeers[peer]?.lacks?.find(flag => (flag === 'delay' ? delayMs > 0 : perSecond !== undefined))
}
