// The runner of the benchmark treats all systems alike, tells noise from a difference, and keeps its time limit.
import { t } from 'tap'
import { rateMetric, timeMetric } from '../../bench/runner/metric.ts'
import { conclusionOf, type Result, type Verdict, verdictOf } from '../../bench/runner/result.ts'
import { type PlannedCase, Runner } from '../../bench/runner/runner.ts'
import { ratioOf, spreadOf } from '../../bench/runner/spread.ts'
import { Timetable } from '../../bench/runner/timetable.ts'
import { Random } from '../../lib/base/random.ts'

/** Runs cases of the systems `a` and `b`, and records each step. */
async function record(
  changes: readonly Partial<PlannedCase>[],
  onStep: (step: string, runner: Runner) => void = () => {}
) {
  const steps: string[] = []
  const results: Result[] = []
  const note = (step: string): void => {
    steps.push(step)
    onStep(step, runner)
  }
  const start = (description: string) => async () => {
    note(`start ${description}`)
    return { description }
  }
  const cases = changes.map(
    (change): PlannedCase => ({
      workload: 'put',
      title: '',
      parameters: {},
      metrics: [timeMetric('ms', '')],
      processes: 'warm',
      systems: ['a', 'b'],
      fixture: { name: change.title ?? '', starterOf: start },
      rounds: 1,
      turnMs: 1,
      prepare: async ({ description }) => note(`warm ${description}`),
      async measure({ description }, { round }) {
        note(description)
        return { figures: { ms: 10 ** round * (description === 'a' ? 1 : 2), unknown: Number.NaN } }
      },
      ...change
    })
  )
  const runner = new Runner(cases, 0)
  const result = (each: Result): void => note(`result ${results.push(each)}`)
  await runner
    .run({ progress: () => {}, result, skipped: ({ why }) => note(why) })
    .catch(({ message }: Error) => steps.push(message))
  await runner.stop()
  return { steps: steps.join(', '), results }
}

const opening = 'start a, warm a, start b, warm b'

t.test('systems take turns in alternating order, and a ratio compares the turns of one round', async t => {
  const { steps, results } = await record([{ rounds: 3, finish: async () => ({ total: 7 }) }])
  t.equal(steps, `${opening}, a, b, b, a, a, b, result 1`)
  t.strictSame(results[0]!.systems[0]!.figures, { ms: spreadOf([1, 10, 100]), total: spreadOf([7]) })
  t.strictSame(results[0]!.comparisons, [{ against: 'b', ratio: spreadOf([2, 2, 2]), verdict: 'better' }])
  const ofRates = await record([{ rounds: 3, metrics: [rateMetric('ms', '')] }])
  t.match(ofRates.results[0]!.comparisons, [{ ratio: { median: 0.5 }, verdict: 'worse' }])
})

t.test('before each turn, the runner looks for deferred work of the other systems', async t => {
  const asked: string[] = []
  const starterOf = (description: string) => async () => ({
    description,
    get pids() {
      asked.push(description)
      return []
    }
  })
  await record([{ rounds: 2, fixture: { name: '', starterOf } }])
  t.strictSame(asked, ['b', 'a', 'a', 'b'])
})

t.test('cases share their systems, unless their fixtures differ or they need new processes', async t => {
  const { steps } = await record([
    {},
    { obstacle: () => 'too large' },
    {},
    { title: 'x' },
    { title: 'x', startsEachRound: true, rounds: 2 }
  ])
  t.strictSame(steps.split(/, result \d(?:, )?/), [
    `${opening}, a, b`,
    'too large, warm a, warm b, a, b',
    `${opening}, a, b`,
    `${opening}, a, b, start b, warm b, start a, warm a, b, a`,
    ''
  ])
})

t.test('an error or a stop keeps the earlier results, and gives none for the current case', async t => {
  const failed = await record([{}, { finish: () => Promise.reject(new Error('a write is lost')) }, {}])
  t.match(failed.steps, /result 1, warm a, warm b, a, b, a has failed in the workload put: a write is lost$/)
  const stopped = await record([{}, {}], (step, runner) => void (step === 'b' && runner.stop()))
  t.equal(stopped.steps, `${opening}, a, b, the benchmark has stopped`)
})

t.test('equal systems are rarely told apart, and one that is half as fast nearly always is', async t => {
  const random = new Random(1)
  const noise = (): number => 0.8 + random.below(400) / 1_000
  const shareOf = (verdict: Verdict, length: number, ratio: number): number =>
    Array.from({ length: 1_000 }, () => verdictOf(Array.from({ length }, () => (ratio * noise()) / noise()))).filter(
      each => each === verdict
    ).length / 1_000
  for (const rounds of [2, 3, 5, 30]) t.ok(shareOf('within-noise', rounds, 1) > 0.95, `${rounds} rounds`)
  t.strictSame(
    [
      [0.5, 0.3, 0],
      [0.9, 0.3, 0],
      [0.5, 0]
    ].map(verdictOf),
    ['worse', 'within-noise', 'within-noise']
  )
  t.ok(shareOf('worse', 5, 0.5) > 0.99 && shareOf('better', 5, 2) > 0.99)
  t.strictSame([[9], [1.04, 1.04], [1.06, 1.06], [0, 0]].map(verdictOf), ['unknown', 'within-noise', 'better', 'worse'])
})

t.test('no ratio depends on which system is named first, and only close systems are called equal', async t => {
  const random = new Random(1)
  const compare = (own: number[], other: number[]) => {
    const ratio = ratioOf(spreadOf(own), spreadOf(other))!
    return { ...ratio, conclusion: conclusionOf({ against: '', ratio, verdict: verdictOf(ratio.rounds) }) }
  }
  const pairs = Array.from({ length: 2_000 }, () => {
    const [length, noise] = [1 + random.below(12), 1 + random.below(100)]
    const draw = (least: number) => Array.from({ length }, () => least + random.below(noise))
    const [a, b] = [draw(100), draw(70 + random.below(70))]
    return [compare(a, b), compare(b, a)] as const
  })
  t.strictSame(
    pairs.filter(([one, other]) => Math.abs(one.median * other.median - 1) > 0.003),
    []
  )
  const equal = pairs.flat().filter(({ conclusion }) => conclusion === 'equal')
  t.ok(equal.length > 100)
  t.strictSame(
    equal.filter(({ median, rounds }) => rounds.length === 1 || Math.max(median, 1 / median) > 1.15),
    []
  )
})

t.test('on a slow machine the turns become shorter, so that all of them fit into the limit', async t => {
  const finish = (slowness: number): number => {
    const timetable = new Timetable(40_000, 45_000)
    let elapsedMs = 0
    for (let step = 0; step < 40; step++) {
      elapsedMs += 1_000 * slowness * timetable.timeFactor(elapsedMs)
      timetable.complete(1_000)
    }
    return Math.round(elapsedMs / 1_000)
  }
  t.equal(finish(1), 40)
  t.ok(Math.abs(finish(2) - 45) <= 2, `${finish(2)} s`)
  t.ok(finish(20) >= 200, 'no turn has less than a quarter of its time')
  const late = new Timetable(40_000, Number.POSITIVE_INFINITY)
  late.complete(20_000)
  t.strictSame([late.doneShare, late.leftMs(20_000), late.leftMs(40_000)], [0.5, 20_000, 30_000])
})

t.test('the systems take turns within their warm-up', async t => {
  const parts: string[] = []
  const prepare: PlannedCase['prepare'] = async ({ description }, _turn, yieldTurn) => {
    for (const part of [1, 2]) {
      await yieldTurn!()
      parts.push(description + part)
    }
  }
  await record([{ prepare }])
  t.strictSame(parts, ['a1', 'b1', 'a2', 'b2'])
})
