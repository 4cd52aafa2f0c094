// Runs the job that its argument names, then those that `job-process.ts` sends, each as a suite of its own.
import { once } from 'node:events'
import { pathToFileURL } from 'node:url'
import { setFlagsFromString } from 'node:v8'
import fc from 'fast-check'
import type { Test } from 'tap'
import { runSeed } from '../../helpers/seeds.ts'
import { isCommand, runCommandJob } from './command-job.ts'
import { compilerFlags } from './compiler-flags.ts'
import { currentFile, enterFile } from './current-file.ts'
import { guardEmptyPatterns } from './empty-patterns.ts'
import { processorSeconds } from './processor-time.ts'
import { leavePromisesAlone } from './promise-hooks.ts'
import { removeDirectoriesLast } from './teardown-order.ts'

/** Milliseconds for a job: long, because tests are slow but not wrong on a busy machine. */
const timeout = 1_200_000

const [program, first] = process.argv.splice(1)
const root = new URL('../../../', pathToFileURL(program!))
// tap names directories after the command. Two jobs can run one file at the same time, and must not share them.
process.argv.push(process.pid.toString(36))
leavePromisesAlone()
guardEmptyPatterns()
fc.configureGlobal({ seed: runSeed })
const umask = process.umask()
const { env } = process
const { t } = await import('tap')
const variables = { ...env }
t.setTimeout(0) // each file has a limit of its own
process.on('uncaughtException', error => currentFile().threw(error))
// `run.ts` has been killed.
process.on('disconnect', () => process.exit(1))
for (let job = first!; job !== ''; ) {
  for (const flag of compilerFlags(job)) setFlagsFromString(flag)
  const cpuBefore = processorSeconds()
  await t.test(job, { timeout, only: process.env['TAP_ONLY'] === '1' }, async t => {
    enterFile(t)
    removeDirectoriesLast(t)
    nameTests(t)
    process.argv[1] = job
    restoreEnvironment()
    process.umask(umask) // commands that run in the process of a test set it for the files of a node
    if (isCommand(job)) await runCommandJob(t, job)
    else await import(new URL(job.replace(/ts$/, 'js'), root).href)
  })
  t.comment(`${(processorSeconds() - cpuBefore).toFixed(1)} s of processor time: ${job}`)
  job = await nextJob()
}
// Present nodes refuse the clients of earlier releases. Some of those dial for ever to give up their locks at `close`.
if (env['RELEASES'] !== undefined) setTimeout(() => process.exit(), 1_000).unref()

/** An earlier file may have changed variables, or left a copy in `process.env`, in which setting TZ has no effect. */
function restoreEnvironment(): void {
  process.env = env
  for (const name of Object.keys(env)) if (!(name in variables)) delete env[name]
  Object.assign(env, variables)
}

/** Tells `npm run mutants:random` which outermost test runs. Its switches in threads and processes get the variable. */
function nameTests(file: Test): void {
  file.on('subtestStart', ({ name }) => {
    process.env['TEST_NAME'] = name
    process.send!({ begins: name })
  })
}

/** Empty if there is none. */
async function nextJob(): Promise<string> {
  // tap lets a process end while it waits for a message.
  process.channel!.ref()
  process.send!({ ended: true })
  const [job] = (await once(process, 'message')) as [string]
  process.channel!.unref()
  return job
}
