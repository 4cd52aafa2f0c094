// Runs test files and commands from one queue, in a few processes.
import { availableParallelism } from 'node:os'
import { relativePath } from '../../helpers/portable-paths.ts'
import { runSeed } from '../../helpers/seeds.ts'
import { parseCommandLine, refuse } from '../command-line.ts'
import { bundle } from './bundle.ts'
import { isCommand } from './command-job.ts'
import { root } from './compile.ts'
import { JobProcess } from './job-process.ts'
import { Report } from './report.ts'
import { jobsOf, partOf, testFiles } from './suites.ts'

const usage = `npm test -- [PATH...] [options]
  PATH        the test files whose paths begin like this (the list in test/tools/runner/suites.ts)
  --all       all test files
  --ci        the test files and commands of .ci/run, or with --all those of .ci/run --all
  --part K/N  the K-th of N parts
  --list      prints the jobs and runs nothing
  --only      only the tests that are marked t.only
  --times     prints the CPU time of each job and of all jobs`

/** Many jobs mostly wait for timers, so one further process uses the time that they leave. */
const processCount = availableParallelism() + 1

const flag = { type: 'boolean', default: false } as const
const { values, positionals } = parseCommandLine('npm test', {
  allowPositionals: true,
  options: {
    all: flag,
    ci: flag,
    part: { type: 'string', default: '1/1' },
    list: flag,
    only: flag,
    times: flag,
    help: flag
  }
})

function filesAt(paths: readonly string[]): string[] {
  if (values.ci) refuse('--ci runs a fixed list of jobs, so it takes no path')
  const files = testFiles().filter(file => paths.some(path => file.startsWith(path)))
  const unknown = paths.find(path => !files.some(file => file.startsWith(path)))
  return unknown === undefined ? files : refuse(`no test file begins with ${unknown}`)
}

function chooseJobs(): string[] {
  const [part = 0, parts = 0] = /^(\d+)\/(\d+)$/.exec(values.part)?.slice(1).map(Number) ?? []
  if (part < 1 || part > parts) refuse(`--part must be K/N with K from 1 to N, not '${values.part}'`)
  const jobs = positionals.length > 0 ? filesAt(positionals.map(path => relativePath(root, path))) : jobsOf(values)
  if (part > jobs.length) refuse(`part ${values.part} has no job`)
  return partOf(jobs, part, parts)
}

async function runJobs(jobs: readonly string[]): Promise<boolean> {
  await import('./build-if-changed.ts')
  const program = await bundle(jobs.filter(job => !isCommand(job)))
  // All jobs have the same seed, also after a new commit.
  Object.assign(process.env, { TEST_SEED: String(runSeed), TAP_ONLY: values.only ? '1' : '0' })
  const report = new Report(values.times)
  const queue = [...jobs]
  const drainQueue = async (): Promise<void> => {
    while (queue.length > 0) {
      const worker = new JobProcess(program, report)
      while (queue.length > 0 && worker.takesMore) await worker.run(queue.shift()!)
      await worker.end()
    }
  }
  await Promise.all(Array.from({ length: processCount }, drainQueue))
  report.print(runSeed)
  return report.ok
}

process.chdir(root)
if (values.help) console.log(usage)
else if (values.list) console.log(chooseJobs().join('\n'))
else process.exitCode = (await runJobs(chooseJobs())) ? 0 : 1
