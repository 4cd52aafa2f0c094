// What continuous integration runs, and in which order.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { root } from './compile.ts'
import { type Durations, readDurations, writeDurations } from './durations.ts'
import { reportCases } from './property-cases.ts'
import { Report } from './report.ts'
import { casesOfDay, JobQueue, partOf, plan, turns } from './schedule.ts'
import { commands, rotation, testFiles } from './suites.ts'

/** Each job has its seconds, and as many seconds of CPU time unless a second number follows. */
function durationsOf(jobs: Readonly<Record<string, readonly [number, number?]>>): Durations {
  return new Map(Object.entries(jobs).map(([job, [seconds, cpuSeconds = seconds]]) => [job, { seconds, cpuSeconds }]))
}

const long = Array.from({ length: 4 * turns }, (_, at) => `long-${at}`)
const rotating = {
  jobs: ['ordinary', ...long],
  rotation: long,
  durations: durationsOf(Object.fromEntries(long.map(job => [job, [40]])))
}

t.test('the longest jobs come first, and a job without a duration counts as long', async t => {
  const durations = durationsOf({ a: [1], b: [2], c: [30], d: [6], e: [1], f: [8] })
  const { due } = plan({ jobs: [...durations.keys(), 'new'], rotation: [], durations, day: 0 })
  t.strictSame(due, ['c', 'new', 'f', 'd', 'a', 'b', 'e'])
})

t.test('each rotating job is due on one day of a round, and the next turn is the first to fill the time', async t => {
  const plans = Array.from({ length: turns }, (_, day) => plan({ ...rotating, day: 1_000 + day }))
  const turnOf = ({ due }: (typeof plans)[number]): string[] => due.filter(job => job !== 'ordinary')
  t.strictSame(plans.flatMap(turnOf).toSorted(), long.toSorted())
  for (const { due, spare } of plans) t.strictSame([...due, ...spare].toSorted(), rotating.jobs.toSorted())
  t.ok(plans.every(({ due }) => due.includes('ordinary')))
  t.strictSame(plans[0]!.spare.slice(0, 4), turnOf(plans[1]!))
})

t.test('each case of a file that takes turns is due on one day of a round', async t => {
  const round = Array.from({ length: turns }, (_, day) => casesOfDay(long, 1_000 + day))
  t.strictSame(round.flat().toSorted(), long.toSorted())
  t.ok(round.every(({ length }) => length === 4))
})

t.test('parts contain each job once, and take about the same time', async t => {
  const durations = durationsOf({ a: [60], b: [30], c: [20], d: [10] })
  const parts = [0, 1].map(part => partOf([...durations.keys()], part, 2, durations))
  t.strictSame(parts, [['a'], ['b', 'c', 'd']])
})

t.test('a due job runs also after the limit, and a spare one only if it can end in time', async t => {
  const durations = durationsOf({ due: [50], long: [40], short: [20] })
  const queue = new JobQueue({ due: ['due'], spare: ['long', 'short'] }, durations, 2)
  t.strictSame([queue.take([], -1), queue.take([], 19), queue.take([], 39)], ['due', undefined, 'short'])
  t.strictSame(queue.left, ['long'])
})

t.test('more jobs than CPUs run only beside jobs that wait', async t => {
  const durations = durationsOf({ computes: [10, 9], pauses: [3, 2], waits: [10, 1], brief: [1, 0], nodes: [10, 19] })
  const begins = (...running: string[]): boolean =>
    new JobQueue({ due: ['next'], spare: [] }, durations, 2).take(running, 0) === 'next'
  t.ok(begins('nodes'))
  t.ok(begins('computes', 'waits', 'waits'))
  t.ok(begins('computes', 'pauses'))
  t.notOk(begins('computes', 'pauses', 'pauses'))
  t.notOk(begins('computes', 'computes'))
  t.notOk(begins('computes', 'unknown'))
  t.notOk(begins('brief', 'brief'))
  t.notOk(begins('nodes', 'waits'))
  t.notOk(begins('waits', 'waits', 'waits', 'waits'))
})

t.test('durations are read as they were written', async t => {
  const file = join(t.testdir({}), 'durations.tsv')
  t.equal(readDurations(file).size, 0)
  const durations = durationsOf({ 'a command; with $DAY': [20.5, 0], 'test/a.test.ts': [0.1] })
  writeDurations(file, durations)
  t.strictSame(readDurations(file), durations)
})

t.test('a job whose tests were all skipped has not passed, and the report ends with the skipped tests', async t => {
  const printed = t.capture(console, 'log', () => {})
  const report = new Report(false)
  const job = (name: string, result: string): string =>
    `# Subtest: ${name}\n    ok 1 - a test${result}\n    1..1\nok - ${name}\n`
  report.parser().end(`TAP version 14\n${job('ran', '')}${job('left', ' # SKIP no program')}1..2\n`)
  report.print(0)
  t.strictSame(Object.fromEntries(report.outcomes), { ran: 'passed', left: 'skipped' })
  t.strictSame(printed.args().flat(), [
    'ok   ran',
    'skip left',
    '\n1 skipped:\n  left > a test: no program',
    '\n1 passed, 0 failed'
  ])
})

t.test('the report names each property that has held, with the number of its cases', async t => {
  const comments = t.capture(t, 'comment', () => {})
  reportCases(t, 24)
  comments.restore()
  const comment = String(comments.args()[0])
  const printed = t.capture(console, 'log', () => {})
  const report = new Report(false)
  const job = (name: string, result: string, text: string): string =>
    `# Subtest: ${name}\n    ${result} 1\n    # ${text}\n    1..1\n${result} - ${name}\n`
  const jobs = [job('holds', 'ok', comment), job('fails', 'not ok', comment), job('example', 'ok', '3 leaders')]
  report.parser().end(`TAP version 14\n${jobs.join('')}1..3\n`)
  printed()
  report.print(0)
  t.strictSame(printed.args()[0], ['\nThese properties held, among others:\n  holds (24 cases)'])
})

t.test('the rotation and the commands name files that exist', async t => {
  const jobs = new Set([...testFiles(), ...commands])
  const named = commands.flatMap(command => command.match(/(?:\.ci|test)\/[\w./-]+/g) ?? [])
  const missing = [...rotation.filter(job => !jobs.has(job)), ...named.filter(file => !existsSync(join(root, file)))]
  t.strictSame(missing, [])
})
