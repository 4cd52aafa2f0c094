// Checks the verdicts and the record of the scoreboard with made-up scenarios, and that CI runs all the real ones.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { Random } from '../../../lib/base/random.ts'
import { jobsOf } from '../runner/suites.ts'
import { changeOf, decision } from './compare.ts'
import { parseOptions } from './options.ts'
import { formatRecord, parseRecord, recordFile } from './record.ts'
import { achieved, duration, incidents, type Scenario, type Scenarios } from './scenario.ts'
import { scenarios } from './scenarios/all.ts'
import { runScoreboard } from './scoreboard.ts'

function waiting(ms: number): Scenario {
  return seed => ({ wait: duration(ms + (seed % 3), 90) })
}

/** Returns a scoreboard that has recorded these scenarios. */
async function recorded(t: Test, first: Scenarios) {
  const file = join(t.testdir({ 'record.tsv': '' }), 'record.tsv')
  const board = {
    output: '',
    record: () => readFileSync(file, 'utf8'),
    run(scenarios: Scenarios, ...args: string[]): Promise<boolean> {
      board.output = ''
      return runScoreboard(args, { scenarios, recordFile: file, print: line => (board.output += `${line}\n`) })
    }
  }
  t.ok(await board.run(first, '--record'))
  return board
}

t.test('chance alone hardly ever makes a row worse, whatever its distribution', async t => {
  const random = new Random(1)
  const draws = {
    uniform: () => random.below(100),
    'long tail': () => 1_000 / (1 + random.below(1_000)),
    'two modes': () => (random.chance(0.3) ? 500 : 0)
  }
  for (const [name, draw] of Object.entries(draws)) {
    const sample = (): number[] => Array.from({ length: decision.seeds }, draw)
    const changes = Array.from({ length: 500 }, () => changeOf(incidents(0), sample(), sample(), decision))
    t.ok(changes.filter(change => change === 'worse').length <= 1, name)
  }
})

t.test('a change counts if it is noticeable and beyond the spread of the seeds', async t => {
  const from = (first: number, step = 0): number[] =>
    Array.from({ length: decision.seeds }, (_, at) => first + step * at)
  t.equal(changeOf(incidents(0), from(18, 1), from(10, 1), decision), 'worse')
  t.equal(changeOf(achieved(0), from(18, 1), from(10, 1), decision), 'better')
  t.equal(changeOf(achieved(0), from(94), from(100), decision), 'worse')
  t.equal(changeOf(incidents(0), from(0, 100), from(0), decision), 'worse', 'a wide spread does not hide a loss')
  t.equal(changeOf(incidents(0), from(14, 1), from(10, 1), decision), 'same', 'within the spread')
  t.equal(changeOf(achieved(0), from(96), from(100), decision), 'same', 'a small share')
  t.equal(changeOf({ ...achieved(0), tolerance: 0.02 }, from(96), from(100), decision), 'worse', 'a lower tolerance')
  t.equal(changeOf(duration(0), from(1.4), from(1), decision), 'same', 'a negligible amount')
})

t.test('a worse row fails, and only a reason changes its record', async t => {
  const board = await recorded(t, { a: waiting(100) })
  const [before, worse] = [board.record(), { a: waiting(120) }]
  t.notOk(await board.run(worse))
  t.match(board.output, /wait +121 \(120-122\) +101 \(100-102\) +90 +101 -> 121 +WORSE/)
  t.notOk(await board.run(worse, '--record'))
  t.notOk(await board.run(worse, '--record', '--reason', ' '))
  t.equal(board.record(), before)
  t.ok(await board.run(worse, '--record', '--reason', 'It syncs\ntwice.'))
  t.match(board.record(), /^a\twait\t121\t120 .* 122\tIt syncs twice\.$/m)
  t.ok(await board.run(worse))
})

t.test('small losses add up until they fail, although each one is followed by --record', async t => {
  const board = await recorded(t, { a: waiting(100) })
  t.ok(await board.run({ a: waiting(103) }, '--record', '--all-seeds', '--reason', 'It concerns another row.'))
  t.notOk(await board.run({ a: waiting(106) }, '--record'))
})

t.test('a recorded gain must be kept, and other scenarios keep their record', async t => {
  const first = { a: waiting(100), b: waiting(100) }
  const [board, better] = [await recorded(t, first), { a: waiting(50), b: waiting(50) }]
  t.ok(await board.run(better))
  t.ok(await board.run(better, '--record', 'a'))
  t.strictSame([await board.run(first, 'a'), await board.run(first, 'b')], [false, true])
})

t.test('a run that fails records no gain', async t => {
  const board = await recorded(t, { a: waiting(100), b: waiting(100) })
  const before = board.record()
  t.notOk(await board.run({ a: waiting(50), b: waiting(200) }, '--record'))
  t.equal(board.record(), before)
})

t.test('the other seeds run only if the first ones differ from the record, and then they decide', async t => {
  const board = await recorded(t, { a: waiting(100) })
  const unlucky: Scenarios = { a: seed => waiting(seed <= 4 ? 200 : 100)(seed) }
  for (const [seeds, ...args] of [['12'], ['1', '--first-seed=5'], ['12', '--first-seed=5', '--all-seeds']]) {
    t.ok(await board.run(unlucky, ...args))
    t.match(board.output, `a (${seeds} seed`)
  }
  t.ok(await board.run({ a: waiting(103) }))
  t.match(board.output, 'a (4 seeds', 'a result between half of the tolerance and all of it gets further seeds')
})

t.test('a row that is new, gone or no number fails', async t => {
  const board = await recorded(t, { a: waiting(100), removed: waiting(1) })
  const renamed = { a: () => ({ pause: duration(1) }) }
  t.notOk(await board.run(renamed))
  t.match(board.output, 'a: "pause" is unrecorded\na: "wait" is obsolete')
  t.notOk(await board.run({ a: waiting(Number.NaN) }, '--record', '--reason', 'None helps.'))
  t.match(board.output, 'seed 1 has failed: the figure "wait" is NaN')
  t.ok(await board.run(renamed, '--record'))
  t.strictSame(
    parseRecord(board.record()).map(({ figure }) => figure),
    ['pause']
  )
})

t.test('wrong arguments and a corrupt record are refused', async t => {
  t.throws(() => parseOptions(['a', 'b'], ['a']), /no scenario begins with 'b'/)
  t.throws(() => parseOptions(['--first-seed=x'], ['a']), /must be a whole number/)
  t.throws(() => parseOptions(['--reason=x'], ['a']), /requires --record/)
  t.throws(() => parseOptions(['--record', '--first-seed=2'], ['a']), /the same seeds/)
  t.throws(() => parseRecord('\na\twait\t1\t1 1'), /line 2 of the record/)
  t.throws(() => parseRecord(`a\twait\t1\t${'1 '.repeat(11)}x`), /line 1 of the record/)
})

t.test('each scenario has a record and exactly one job in CI', async t => {
  const names = Object.keys(scenarios).toSorted()
  const text = readFileSync(recordFile, 'utf8')
  t.equal(formatRecord(parseRecord(text)), text)
  t.strictSame([...new Set(parseRecord(text).map(({ scenario }) => scenario))], names)
  const jobs = jobsOf({ ci: true, all: false }).flatMap(
    command => /^npm run scoreboard -- (.+)/.exec(command)?.[1] ?? []
  )
  t.strictSame(jobs.flatMap(args => parseOptions(args.split(' '), names).names).toSorted(), names)
})
