// Runs test files and commands from one queue, in a few processes.
import { availableParallelism } from 'node:os'
import { parseArgs } from 'node:util'
import { day, runSeed } from '../../helpers/daily.ts'
import { relativePath } from '../../helpers/portable-paths.ts'
import { bundle } from './bundle.ts'
import { changedFiles } from './changed-files.ts'
import { isCommand } from './command-job.ts'
import { root } from './compile.ts'
import { type Duration, durationOf, measuredFile, readDurations, recordedFile, writeDurations } from './durations.ts'
import { JobProcess } from './job-process.ts'
import { isQuick } from './quick-suite.ts'
import { Report } from './report.ts'
import { JobQueue, type Plan, partOf, plan } from './schedule.ts'
import { commands, dailyCommands, rotation, testFiles } from './suites.ts'

const usage = `npm test -- [PATH...] [options]
  PATH             the test files whose paths begin like this (the quick ones)
  --all            all test files
  --commands       also the commands of test/tools/runner/suites.ts; some of them need the registry
  --part K/N       the K-th of N parts of about the same duration
  --until SECONDS  long jobs take turns, and begin only if they can end by this Unix time
  --plan           prints the queue and runs nothing
  --only           only the tests that are marked t.only
  --times          prints the CPU time of each job and of all jobs`

const flag = { type: 'boolean', default: false } as const
const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    all: flag,
    commands: flag,
    part: { type: 'string', default: '1/1' },
    until: { type: 'string' },
    plan: flag,
    only: flag,
    times: flag,
    help: flag
  }
})
const durations = readDurations(recordedFile)

const descriptions: Readonly<Record<keyof Plan, string>> = {
  required: 'required',
  due: 'due today',
  changed: 'its directory has changed',
  spare: 'due on another day'
}
const kinds = Object.keys(descriptions) as (keyof Plan)[]

function refuse(text: string): never {
  console.error(text)
  process.exit(2)
}

function chooseJobs(): string[] {
  const paths = positionals.map(path => relativePath(root, path))
  const files = testFiles().filter(file =>
    paths.length > 0 ? paths.some(path => file.startsWith(path)) : values.all || isQuick(file, durations)
  )
  const unknown = paths.find(path => !files.some(file => file.startsWith(path)))
  if (unknown !== undefined) refuse(`no test file begins with ${unknown}`)
  const [part = 0, parts = 0] = /^(\d+)\/(\d+)$/.exec(values.part)?.slice(1).map(Number) ?? []
  if (part < 1 || part > parts) refuse(`--part must be K/N with K from 1 to N, not '${values.part}'`)
  return partOf([...files, ...(values.commands ? commands : [])], part - 1, parts, durations)
}

function printPlan(planned: Plan): void {
  for (const kind of kinds) {
    for (const job of planned[kind])
      console.log(`${durationOf(job, durations).seconds.toFixed(1).padStart(6)} s  ${job} (${descriptions[kind]})`)
  }
}

/** Runs jobs until the queue has no more, and returns their durations. */
async function runQueue(queue: JobQueue, until: number, start: () => JobProcess): Promise<Map<string, Duration>> {
  const measured = new Map<string, Duration>()
  const running = new Map<string, Promise<void>>()
  const idle: JobProcess[] = []
  const run = async (job: string, worker: JobProcess): Promise<void> => {
    const duration = await worker.run(job)
    if (duration !== null) {
      measured.set(job, duration)
      queue.onEnded(job, duration.seconds)
    }
    if (worker.takesMore) idle.push(worker)
    else await worker.end()
    running.delete(job)
  }
  for (;;) {
    const job = queue.take([...running.keys()], until - Date.now() / 1_000)
    if (job !== undefined) running.set(job, run(job, idle.pop() ?? start()))
    else if (running.size > 0) await Promise.race(running.values())
    else break
  }
  await Promise.all(idle.map(worker => worker.end()))
  return measured
}

async function runAll(): Promise<boolean> {
  if (!/^\d+$/.test(values.until ?? '0')) refuse(`--until must be a Unix time in seconds, not '${values.until}'`)
  const jobs = chooseJobs()
  const turns = values.until === undefined ? { rotation: [] } : { rotation, changedFiles: changedFiles() }
  const planned = plan({ jobs, ...turns, daily: dailyCommands, durations, day })
  if (values.plan) {
    printPlan(planned)
    return true
  }

  await import('./build-if-changed.ts')
  const program = await bundle(jobs.filter(job => !isCommand(job)))
  // All jobs have the same day and seed, also after midnight or a new commit.
  Object.assign(process.env, { DAY: String(day), TEST_SEED: String(runSeed), TAP_ONLY: values.only ? '1' : '0' })
  const report = new Report(values.times)
  const queue = new JobQueue(planned, durations, availableParallelism())
  const measured = await runQueue(queue, Number(values.until), () => new JobProcess(program, report))
  for (const kind of kinds)
    for (const job of planned[kind].filter(each => queue.left.includes(each)))
      report.skip(job, `no time was left (${descriptions[kind]})`)
  // A job that has failed or was skipped says nothing about its usual duration.
  const usual = [...measured].filter(([job]) => !values.only && report.outcomes.get(job) === 'passed')
  writeDurations(measuredFile, new Map([...readDurations(measuredFile), ...usual]))
  report.print(runSeed)
  return report.ok
}

process.chdir(root)
if (values.help) console.log(usage)
else process.exitCode = (await runAll()) ? 0 : 1
