// Answers the questions that a newcomer has about a store, as far as the results of a run allow.
import { countText, numberText } from '../runner/metric.ts'
import { type Conclusion, conclusionOf, type Result } from '../runner/result.ts'
import type { Spread } from '../runner/spread.ts'
import { callRate } from '../workloads/key-value/cases.ts'
import { type BenchReport, groupsOf, withoutBaselines } from './report.ts'
import { leadText, ratioText, skippedText, spreadText } from './sentences.ts'

export type Answer = readonly [question: string, sentences: readonly string[]]

export function summaryOf({ results, skipped, isComplete, settings, roundTripMs }: BenchReport): Answer[] {
  const valid = results.map(withoutBaselines).filter(({ systems }) => systems.every(({ errors }) => errors === 0))
  const closed = valid.filter(
    ({ metrics, parameters }) => metrics[0].unit === callRate.unit && !('dimension' in parameters)
  )
  const isLone = ({ parameters }: Result): boolean => parameters['inFlight'] === 1
  const crowded = closed.filter(each => !isLone(each) && each.processes === 'warm')
  const isDelayed = settings.delayMs > 0 && roundTripMs !== null
  const invalid = results.length - valid.length
  const omissions = [
    ...(isComplete ? [] : ['No. The run has ended early, and these are its results so far.']),
    ...(invalid === 0 ? [] : [`This summary leaves out ${countText(invalid, 'result')} with failed calls.`]),
    ...skipped.map(skippedText)
  ]
  const answers: Answer[] = [
    ['How long does one call take?', closed.filter(isLone).map(latencyText)],
    [
      'How many calls a second does the cluster reach?',
      groupsOf(crowded, ({ workload }) => workload).map(([, rows]) => throughputText(rows))
    ],
    [
      'How long do writes pause when the leader dies?',
      valid.filter(({ workload }) => workload === 'failover').flatMap(pauseTexts)
    ],
    ['How does stretto compare?', comparisonTexts(valid)],
    ['How far apart were the zones?', isDelayed ? [`A round trip took ${numberText(roundTripMs)} ms.`] : []],
    ['Is this all?', omissions]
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

function pauseTexts({ systems, parameters }: Result): string[] {
  return systems.map(
    ({ name, figures }) =>
      `${name} pauses for ${spreadText(figures['pauseMs']!, 'ms')} after the leader's process is ${parameters['fault']}.`
  )
}

/** For each other system: the tally, the largest difference in each direction, and all that remains undecided. */
function comparisonTexts(results: readonly Result[]): string[] {
  const all = results.flatMap(result => result.comparisons.map(comparison => ({ ...comparison, result })))
  return groupsOf(all, ({ against }) => against).flatMap(([name, rows]) => {
    const having = (conclusion: Conclusion) =>
      rows
        .filter(row => conclusionOf(row) === conclusion)
        .toSorted((a, b) => (a.ratio?.median ?? 0) - (b.ratio?.median ?? 0))
    const texts = { better: 'ahead', worse: 'behind', equal: 'equal within the noise', undecided: 'undecided' }
    const counts = (Object.keys(texts) as Conclusion[]).flatMap(conclusion =>
      having(conclusion).length === 0 ? [] : `${texts[conclusion]} in ${having(conclusion).length}`
    )
    const tally = `${new Intl.ListFormat('en-GB').format(counts)} of ${countText(rows.length, 'result')}`
    const extremes = [having('better').at(-1), having('worse')[0]].filter(row => row !== undefined)
    return [
      `Beside ${name}, stretto is ${rows.length === 1 ? texts[conclusionOf(rows[0]!)] : tally}.`,
      ...extremes.map(
        ({ result, ratio }) => `In ${result.workload} (${result.title}), ${ratioText(name, ratio!, result.metrics[0])}.`
      ),
      ...having('undecided').map(
        ({ result, ratio }) =>
          `${result.workload} (${result.title}) is undecided: ${ratio === null ? 'it has no ratio' : leadText(name, ratio)}.`
      )
    ]
  })
}
