// What continuous integration runs, and in which order.
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { root } from './compile.ts'
import { type Durations, durationOf, readDurations, recordedFile, writeDurations } from './durations.ts'
import { reportCases } from './property-cases.ts'
import { Report } from './report.ts'
import { JobQueue, type Plan, partOf, plan, turns } from './schedule.ts'
import { commands, dailyCommands, rotation, testFiles } from './suites.ts'

/** Each job has its seconds, and as many seconds of CPU time unless a second number follows. */
function durationsOf(jobs: Readonly<Record<string, readonly [number, number?]>>): Durations {
  return new Map(Object.entries(jobs).map(([job, [seconds, cpuSeconds = seconds]]) => [job, { seconds, cpuSeconds }]))
}

const noJobs: Plan = { required: [], due: [], changed: [], spare: [] }
const long = Array.from({ length: 4 * turns }, (_, at) => `long-${at}`)
const rotating = {
  jobs: ['ordinary', ...long],
  rotation: long,
  durations: durationsOf(Object.fromEntries(long.map(job => [job, [40]])))
}

t.test('the longest jobs come first, and a job without a duration counts as long', async t => {
  const durations = durationsOf({ a: [1], b: [2], c: [30], d: [6], e: [1], f: [8] })
  const { required } = plan({ jobs: [...durations.keys(), 'new'], rotation: [], durations, day: 0 })
  t.strictSame(required, ['c', 'new', 'f', 'd', 'a', 'b', 'e'])
})

t.test('each rotating job is due once a week, although other jobs and all durations change', async t => {
  const week = Array.from({ length: turns }, (_, day) => {
    const jobs = [...Array.from({ length: day }, (_, at) => `new-${at}`), ...long]
    const durations = durationsOf(Object.fromEntries(jobs.map((job, at) => [job, [(at * day) % 11]])))
    return plan({ jobs, rotation: jobs, durations, day: 1_000 + day }).due
  })
  t.strictSame(
    week
      .flat()
      .filter(job => long.includes(job))
      .toSorted(),
    long.toSorted()
  )
})

t.test('a plan has each job once, a daily job is always due, and the order of a turn changes', async t => {
  const plans = Array.from({ length: turns }, (_, day) => plan({ ...rotating, daily: ['long-0'], day }))
  for (const each of plans) {
    t.strictSame([...each.required, ...each.due, ...each.changed, ...each.spare].toSorted(), rotating.jobs.toSorted())
    t.strictSame(each.required, ['ordinary'])
    t.ok(each.due.includes('long-0'))
  }
  const [first, later] = [0, turns].map(day => plan({ ...rotating, daily: long, day }).due)
  t.notSame(first, later)
})

t.test('the jobs of changed files and directories precede the other jobs that are not due', async t => {
  const jobs = ['test/undo/a.test.ts', 'test/bin/a.test.ts', 'test/un/a.test.ts', 'node .ci/a.mjs', 'node .ci/b.mjs']
  const changedFiles = ['lib/undo/writes/plan.ts', 'bin/program.ts', '.ci/a.mjs']
  const input = { ...rotating, jobs, rotation: jobs, changedFiles }
  const week = Array.from({ length: turns }, (_, day) => plan({ ...input, day }))
  const { changed, spare } = week.find(({ due }) => due.length === 0)!
  t.equal(changed[0], 'node .ci/a.mjs')
  t.strictSame(spare.toSorted(), ['node .ci/b.mjs', 'test/un/a.test.ts'])
})

t.test('parts contain each job once, and take about the same time', async t => {
  const durations = durationsOf({ a: [60], b: [30], c: [20], d: [10] })
  const parts = [0, 1].map(part => partOf([...durations.keys()], part, 2, durations))
  t.strictSame(parts, [['a'], ['b', 'c', 'd']])
})

t.test('a required job runs also after the deadline, and any other only if it can end in time', async t => {
  const durations = durationsOf({ required: [50], long: [20, 40], due: [20], changed: [20], spare: [20] })
  const planned = { required: ['required'], due: ['long', 'due'], changed: ['changed'], spare: ['spare'] }
  const queue = new JobQueue(planned, durations, 2)
  const taken = [-1, 19, 39, 39, 39].map(secondsLeft => queue.take([], secondsLeft))
  t.strictSame(taken, ['required', undefined, 'due', 'changed', 'spare'])
  t.strictSame(queue.left, ['long'])
})

t.test('a job is expected to be as much slower as the jobs that have computed before it', async t => {
  const durations = durationsOf({ computes: [10], waits: [100, 1], brief: [0], next: [20] })
  const queue = new JobQueue({ ...noJobs, due: ['next'] }, durations, 2)
  for (const [job, seconds] of Object.entries({ computes: 30, waits: 100, brief: 1, new: 1 }))
    queue.onEnded(job, seconds)
  t.strictSame([queue.take([], 59), queue.take([], 60)], [undefined, 'next'])
})

const recorded = readDurations(recordedFile)
const actual = { jobs: [...testFiles(), ...commands], rotation, daily: dailyCommands, durations: recorded }
/** The time for the steps of `.ci/run` before the queue: installation, types, lint, documents and one release. */
const preparation = { seconds: 240, cpuSeconds: 300 }

/** Plays `.ci/run` in virtual time on two CPUs, which the running jobs share. */
function playRun(day: number, slowdown: number): { readonly minutes: number; readonly missed: readonly string[] } {
  const deadline = 60 * Number(/\+ (\d+) \* 60/.exec(readFileSync(join(root, '.ci/run'), 'utf8'))![1])
  const planned = plan({ ...actual, day })
  const queue = new JobQueue(planned, recorded, 2)
  const running = new Map<string, { begunAt: number; secondsLeft: number; cpus: number }>()
  for (let now = slowdown * preparation.seconds; ; ) {
    const job = queue.take([...running.keys()], deadline - now)
    if (job !== undefined) {
      const { seconds, cpuSeconds } = durationOf(job, recorded)
      const secondsLeft = Math.max(0.05, seconds + (slowdown - 1) * Math.min(seconds, cpuSeconds))
      running.set(job, { begunAt: now, secondsLeft, cpus: (slowdown * cpuSeconds) / secondsLeft })
      continue
    }
    if (running.size === 0) return { minutes: now / 60, missed: queue.left.filter(each => planned.due.includes(each)) }
    const step = Math.min(...Array.from(running.values(), ({ secondsLeft }) => secondsLeft))
    now += step * Math.max(1, [...running.values()].reduce((sum, { cpus }) => sum + cpus, 0) / 2)
    for (const [name, each] of running) {
      each.secondsLeft -= step
      if (each.secondsLeft > 0) continue
      running.delete(name)
      queue.onEnded(name, now - each.begunAt)
    }
  }
}

t.test('what every run requires takes at most 22 minutes of recorded CPU time', async t => {
  const { required } = plan({ ...actual, day: 0 })
  const seconds = required.reduce((sum, job) => sum + (recorded.get(job)?.cpuSeconds ?? 0), preparation.cpuSeconds)
  t.ok(seconds <= 22 * 60, `${Math.round(seconds)} s: if that is too much, let more files of suites.ts take turns`)
})

t.test('all due jobs fit at the recorded speed, and a run at half of that speed ends within 30 minutes', async t => {
  for (let day = 0; day < turns; day++) {
    t.strictSame(playRun(day, 1).missed, [])
    const { minutes } = playRun(day, 2)
    t.ok(minutes < 30, `${minutes.toFixed(1)} minutes`)
  }
})

t.test('more jobs than CPUs run only beside jobs that wait', async t => {
  const durations = durationsOf({ computes: [10, 9], pauses: [3, 2], waits: [10, 1], brief: [1, 0], nodes: [10, 19] })
  const begins = (...running: string[]): boolean =>
    new JobQueue({ ...noJobs, required: ['next'] }, durations, 2).take(running, 0) === 'next'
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
