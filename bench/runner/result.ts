// Sums up the samples of a case, and decides whether a difference between two systems is more than noise.
import type { Metric } from './metric.ts'
import { ratioOf, type Spread, spreadOf } from './spread.ts'
import type { CaseLabel, Sample } from './workload.ts'

/** One row of the report. Field names are stable; more may be added. */
export interface Result extends CaseLabel {
  readonly workload: string
  /** stretto is the first. */
  readonly systems: readonly SystemResult[]
  readonly comparisons: readonly Comparison[]
}

export interface SystemResult extends Required<Omit<Sample, 'figures'>> {
  readonly name: string
  readonly description: string
  readonly figures: Readonly<Record<string, Spread>>
}

export interface Comparison {
  readonly against: string
  /** How many times as good stretto was in each round. Null if a divisor was 0 or a figure unknown. */
  readonly ratio: Spread | null
  readonly verdict: Verdict
}

/** The verdict is `unknown` if there is no ratio, or only one round. */
export type Verdict = 'better' | 'worse' | 'within-noise' | 'unknown'

/** What the reports say. A difference that the noise hides is not thereby small, so it may remain undecided. */
export type Conclusion = 'better' | 'worse' | 'equal' | 'undecided'

/** The curves are those of the round whose main figure is the median. */
export function summarize(samples: readonly Sample[], main: Metric): Omit<SystemResult, 'name' | 'description'> {
  const figures: Record<string, Spread> = {}
  for (const name of new Set(samples.flatMap(sample => Object.keys(sample.figures)))) {
    const known = samples.map(sample => sample.figures[name]!).filter(Number.isFinite)
    if (known.length > 0) figures[name] = spreadOf(known)
  }
  const ordered = samples.toSorted((a, b) => a.figures[main.name]! - b.figures[main.name]!)
  const { percentiles = [], timeline = [] } = ordered[ordered.length >> 1]!
  return {
    figures,
    errors: samples.reduce((sum, { errors = 0 }) => sum + errors, 0),
    errorTexts: [...new Set(samples.flatMap(({ errorTexts = [] }) => errorTexts))],
    percentiles,
    timeline
  }
}

export function compareSystems(own: SystemResult, other: SystemResult, { name, kind }: Metric): Comparison {
  const [ours, theirs] = [own.figures[name], other.figures[name]]
  const ratio = kind === 'rate' ? ratioOf(ours, theirs) : ratioOf(theirs, ours)
  return { against: other.name, ratio, verdict: verdictOf(ratio?.rounds ?? []) }
}

/** The same result with only this figure, which then compares the systems. */
export function comparedBy(result: Result, metric: Metric): Result {
  const [own, ...others] = result.systems
  return { ...result, metrics: [metric], comparisons: others.map(other => compareSystems(own!, other, metric)) }
}

/** Student's t for a confidence of 95 %, for 2 to 10 rounds. The last value is on the safe side for more rounds. */
const studentFactors = [12.71, 4.3, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26]
/** Two processes of one build can differ by this factor as long as they live, which their rounds do not show. */
const processNoise = 1.05
/** Systems are equal only if the confidence interval rules out a difference of more than this factor. */
const equalFactorMax = 1.1

/** One extreme round widens the interval, although it makes a difference that all rounds show no less certain. */
const clear = { rounds: 3, factor: 1.3 }

/** A difference counts if the confidence interval lies wholly beyond `processNoise`, or it is clear in every round. */
export function verdictOf(ratios: readonly number[]): Verdict {
  const { length } = ratios
  if (length < 2) return 'unknown'
  const { logarithms, mean, margin } = confidenceIntervalOf(ratios)
  const isClear = length >= clear.rounds && logarithms.every(each => Math.sign(mean) * each >= Math.log(clear.factor))
  if (!isClear && Math.abs(mean) - margin <= Math.log(processNoise)) return 'within-noise'
  return mean > 0 ? 'better' : 'worse'
}

export function conclusionOf({ ratio, verdict }: Comparison): Conclusion {
  if (verdict === 'unknown') return 'undecided'
  if (verdict !== 'within-noise') return verdict
  const { mean, margin } = confidenceIntervalOf(ratio!.rounds)
  return Math.abs(mean) + margin <= Math.log(equalFactorMax) ? 'equal' : 'undecided'
}

/** Logarithms treat "twice as fast" and "half as fast" alike. A round without any success has the ratio 0. */
function confidenceIntervalOf(ratios: readonly number[]) {
  const { length } = ratios
  const logarithms = ratios.map(ratio => Math.log(Math.max(ratio, 0.001)))
  const mean = logarithms.reduce((sum, each) => sum + each) / length
  const variance = logarithms.reduce((sum, each) => sum + (each - mean) ** 2, 0) / (length - 1)
  const margin = (studentFactors[length - 2] ?? studentFactors.at(-1)!) * Math.sqrt(variance / length)
  return { logarithms, mean, margin }
}
