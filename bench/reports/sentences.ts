// The words in which the terminal and the HTML page describe a run and its results.
import { formatSize } from '../../lib/base/text/size-text.ts'
import { countText, type Metric, numberText } from '../runner/metric.ts'
import { type Comparison, conclusionOf, type Result, type SystemResult } from '../runner/result.ts'
import type { SkippedCase } from '../runner/runner.ts'
import { rounded, type Spread, spreadOfRatios } from '../runner/spread.ts'
import { keyValuePeers } from '../systems/peers.ts'
import { numberedEntry } from '../workloads/key-value/calls.ts'
import { workloads } from '../workloads/table.ts'
import { type BenchReport, figureOf } from './report.ts'

/** A load generator in Node has one thread, so it is the limit when it takes about this many cores. */
const busyCores = 0.9

export function introductionOf({ machine, settings, workloads: names, remarks }: BenchReport): string[] {
  const { cpus, node, platform, fsyncMs } = machine
  const hardware = `This machine has ${countText(cpus, 'CPU')}, ${platform} and Node ${node}.`
  const hasKeys = names.some(name => workloads[name]!.operation?.entryOf === numberedEntry)
  return [
    fsyncMs === null
      ? `${hardware} The load comes from here, and the cluster's disks are not measured.`
      : `${hardware} All servers and callers share it. A durable write of 4 KiB takes ${numberText(fsyncMs)} ms.`,
    ...(hasKeys
      ? [`The plain calls use ${countText(settings.keys, 'key')} with values of ${formatSize(settings.valueBytes)}.`]
      : []),
    ...(settings.delayMs > 0
      ? [`A proxy delays the traffic between zones by ${settings.delayMs} ms in each direction.`]
      : []),
    ...remarks,
    'A figure is the median of its rounds, with their range in parentheses.',
    settings.perSecond === undefined
      ? 'A caller waits for each answer before its next call.'
      : 'Calls begin at a fixed rate, whether or not earlier ones have ended.',
    'p99 is the time within which 99 % of the calls were answered.'
  ]
}

export function systemText({ name, description }: SystemResult): string {
  return description.toLowerCase().startsWith(name)
    ? `This measures ${description}.`
    : `The rows named ${name} measure ${description}.`
}

/** For example `1,200 calls/s (1,100 to 1,250)`. */
export function spreadText({ median, min, max, rounds }: Spread, unit = ''): string {
  const range = rounds.length > 1 ? `(${numberText(min)} to ${numberText(max)})` : ''
  return [numberText(median), unit, range].filter(Boolean).join(' ')
}

/** Only the main figure has its range. */
export function figureTexts({ metrics }: Result, { figures }: SystemResult): string[] {
  return metrics.flatMap(({ name, label, unit }, at) => {
    const spread = figures[name]
    if (spread === undefined) return at === 0 ? 'not measurable' : []
    return `${label} ${at === 0 ? spreadText(spread, unit) : `${numberText(spread.median)} ${unit}`}`.trim()
  })
}

/** Says in which state the processes were, and how often they were measured. */
export function conditionText({ processes, metrics, systems: [own] }: Result): string {
  const warmUpMs = figureOf(own, 'warmUpMs')
  const state =
    warmUpMs === null ? `${processes} processes` : `warmed up for ${numberText(rounded(warmUpMs / 1_000, 1))} s`
  return `${state}, ${countText(own!.figures[metrics[0].name]?.rounds.length ?? 0, 'round')}`
}

/** Names the better system first, unless a ratio of 0 would have no inverse. */
export function ratioText(against: string, ratio: Spread, { kind }: Metric): string {
  const unit = `times as ${kind === 'cost' ? 'efficient' : 'fast'} as`
  if (numberText(Math.max(ratio.median, 1 / ratio.median)) === '1')
    return `stretto is ${spreadText(ratio, `${unit} ${against}`).replace('1 times ', '')}`
  if (ratio.median >= 1 || ratio.min === 0) return `stretto is ${spreadText(ratio, `${unit} ${against}`)}`
  return `${against} is ${spreadText(spreadOfRatios(ratio.rounds.map(each => 1 / each)), `${unit} stretto`)}`
}

/** For example `etcd led in 5 of 6 rounds`. */
export function leadText(against: string, { rounds }: Spread): string {
  const [won, lost] = [rounds.filter(each => each > 1).length, rounds.filter(each => each < 1).length]
  const leader = won > lost ? 'stretto' : against
  return `${won === lost ? 'each' : leader} led in ${Math.max(won, lost)} of ${countText(rounds.length, 'round')}`
}

function comparisonText(comparison: Comparison, main: Metric): string {
  const { against, ratio, verdict } = comparison
  if (ratio === null) return `There is no ratio to ${against}, because a figure is 0 or unknown.`
  const text = ratioText(against, ratio, main)
  if (verdict === 'unknown') return `${text}, but one round does not show the noise.`
  const conclusion = conclusionOf(comparison)
  if (conclusion === 'undecided') return `This is undecided, and ${leadText(against, ratio)}: ${text}.`
  return conclusion === 'equal' ? `They are equal within the noise: ${text}.` : `${text}.`
}

/** The comparisons of a result, and what a reader must know before trusting it. */
export function findingsOf({ systems, comparisons, metrics }: Result): string[] {
  const failed = systems.filter(({ errors }) => errors > 0)
  if (failed.length > 0)
    return failed.map(({ name, errors, errorTexts }) =>
      [
        `This result is not valid, because ${countText(errors, 'call')} of ${name} failed`,
        ...errorTexts.slice(0, 1)
      ].join(': ')
    )
  const limited = systems.filter(
    system => keyValuePeers[system.name]?.findLoad === undefined && (figureOf(system, 'clientCores') ?? 0) >= busyCores
  )
  return [
    ...comparisons.map(each => comparisonText(each, metrics[0])),
    ...limited.map(
      ({ name }) => `The process of ${name}'s callers was fully busy, so the store may be able to do more.`
    )
  ]
}

export function skippedText({ workload, title, why }: SkippedCase): string {
  return `${workload} with ${title} was skipped, because ${why}.`
}
