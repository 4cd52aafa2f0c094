// Answers the questions that a newcomer has about a store, as far as the results of a run allow.
import { countText, numberText } from '../runner/metric.ts'
import type { Result, Verdict } from '../runner/result.ts'
import type { Spread } from '../runner/spread.ts'
import { callRate } from '../workloads/key-value/cases.ts'
import { type BenchReport, groupsOf, withoutBaselines } from './report.ts'
import { ratioText, spreadText } from './sentences.ts'

export type Answer = readonly [question: string, sentences: readonly string[]]

export function summaryOf({ results, isComplete, settings, roundTripMs }: BenchReport): Answer[] {
  const valid = results.map(withoutBaselines).filter(({ systems }) => systems.every(({ errors }) => errors === 0))
  const closed = valid.filter(
    ({ metrics, parameters }) => metrics[0].unit === callRate.unit && !('dimension' in parameters)
  )
  const isLone = ({ parameters }: Result): boolean => parameters['inFlight'] === 1
  const crowded = closed.filter(each => !isLone(each) && each.processes === 'warm')
  const isDelayed = settings.delayMs > 0 && roundTripMs !== null
  const answers: Answer[] = [
    ['How long does one call take?', closed.filter(isLone).map(latencyText)],
    [
      'How many calls a second does the cluster reach?',
      groupsOf(crowded, ({ workload }) => workload).map(([, rows]) => throughputText(rows))
    ],
    [
      'How long do writes pause when the leader dies?',
      valid.filter(({ workload }) => workload === 'gap').flatMap(pauseTexts)
    ],
    ['How does stretto compare?', comparisonTexts(valid)],
    ['How far apart were the zones?', isDelayed ? [`A round trip took ${numberText(roundTripMs)} ms.`] : []],
    ['Is this all?', isComplete ? [] : ['No. The run has ended early, and these are its results so far.']]
  ]
  return answers.filter(([, sentences]) => sentences.length > 0)
}

function latencyText({ workload, processes, systems: [own] }: Result): string {
  const call =
    processes === 'new'
      ? 'In the first seconds after a start, a put'
      : `A ${['put', 'get'].includes(workload) ? '' : 'call of '}${workload}`
  return `${call} takes ${spreadText(own!.figures['p50Ms']!, 'ms')}.`
}

function throughputText(rows: readonly Result[]): string {
  const rateOf = ({ systems }: Result): Spread => systems[0]!.figures[callRate.name]!
  const best = rows.reduce((most, row) => (rateOf(row).median > rateOf(most).median ? row : most))
  return `${best.workload} reaches ${spreadText(rateOf(best), 'a second')} with ${best.title}.`
}

function pauseTexts({ systems }: Result): string[] {
  return systems.map(
    ({ name, figures }) =>
      `${name} pauses for ${spreadText(figures['pauseMs']!, 'ms')} after the leader's process is killed.`
  )
}

/** For each other system: how often stretto was ahead and behind, with the largest difference in each direction. */
function comparisonTexts(results: readonly Result[]): string[] {
  const all = results.flatMap(result => result.comparisons.map(comparison => ({ ...comparison, result })))
  return groupsOf(all, ({ against }) => against).flatMap(([name, rows]) => {
    const having = (verdict: Verdict) =>
      rows.filter(row => row.verdict === verdict).toSorted((a, b) => (a.ratio?.median ?? 0) - (b.ratio?.median ?? 0))
    const texts = { better: 'ahead', worse: 'behind', 'within-noise': 'equal within the noise', unknown: 'undecided' }
    const counts = (Object.keys(texts) as Verdict[]).flatMap(verdict =>
      having(verdict).length === 0 ? [] : `${texts[verdict]} in ${having(verdict).length}`
    )
    const tally = `${new Intl.ListFormat('en-GB').format(counts)} of ${countText(rows.length, 'result')}`
    const extremes = [having('better').at(-1), having('worse')[0]].filter(row => row !== undefined)
    return [
      `Beside ${name}, stretto is ${rows.length === 1 ? texts[rows[0]!.verdict] : tally}.`,
      ...extremes.map(
        ({ result, ratio }) => `In ${result.workload} (${result.title}), ${ratioText(name, ratio!, result.metrics[0])}.`
      )
    ]
  })
}
