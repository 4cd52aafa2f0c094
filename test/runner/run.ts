// Runs test files, one after the other in a process for each processor: it loads and compiles the code once.
import { spawn } from 'node:child_process'
import { availableParallelism } from 'node:os'
import { dirname } from 'node:path'
import { bundle } from './bundle.ts'
import { root } from './compile.ts'
import { Report } from './report.ts'
import { chooseFiles, isQuick, takesTurns } from './suites.ts'

/** Files that one process runs. Their modules stay in its memory. */
const filesOfProcess = 50
/** Milliseconds in which a process must print something; longer than a file may take. */
const silenceMsMax = 700_000
/** Each processor has a process of tests to run: further threads that collect garbage take its time. */
const oneCollector = '--single-threaded-gc'

process.chdir(root)
const args = process.argv.slice(2)
const files = chooseFiles(args)
if (files.length === 0) throw new Error(`no test file begins with ${args.join(' or ')}`)
await import('./build-if-changed.ts')
const program = await bundle(files)
const report = new Report(args.includes('--times'))
// The long ones first, so that no processor has nothing to do at the end.
const queue = [...files.filter(file => !isQuick(file)), ...files.filter(isQuick)]
// `--until=SECONDS`, in Unix time: the files that take turns come last, and begin only before that time.
const until = Number(args.map(arg => /^--until=(\d+)$/.exec(arg)?.[1]).find(Boolean) ?? Number.NaN) * 1_000
const fillers = Number.isNaN(until) ? [] : queue.filter(takesTurns)
for (const file of fillers) queue.splice(queue.indexOf(file), 1)
const begunDirectories = new Set<string>()
await Promise.all(
  Array.from({ length: availableParallelism() }, async () => {
    for (let first; (first = nextFile()) !== undefined; ) await runSome(first)
  })
)
for (const file of fillers) report.skip(file, 'no time was left for its turn')
report.print()
process.exitCode = report.ok ? 0 : 1

/**
 * The next file in the folder of `last`, or in a folder that no process has begun, or any. So a folder is left to one
 * process while there are others: those of `test/cluster` need both processors, and those of `test/compat` build the
 * released program once.
 */
function nextFile(last?: string): string | undefined {
  const isNext = [
    (file: string): boolean => last !== undefined && dirname(file) === dirname(last),
    (file: string): boolean => !begunDirectories.has(dirname(file)),
    (): boolean => true
  ].find(test => queue.some(test))
  if (isNext === undefined) return Date.now() < until ? fillers.shift() : undefined
  const [file] = queue.splice(queue.findIndex(isNext), 1)
  begunDirectories.add(dirname(file!))
  return file
}

/** Runs files of the queue in one process, which asks for the next file whenever it has ended one. */
async function runSome(first: string): Promise<void> {
  const own = [first]
  const child = spawn(process.execPath, ['--enable-source-maps', oneCollector, program, ...own], {
    stdio: ['ignore', 'pipe', 'inherit', 'ipc'],
    env: { ...process.env, TAP: '1', TAP_ONLY: args.includes('--only') ? '1' : '0' }
  })
  child.on('message', message => {
    if (message !== 'next') return // tap sends messages of its own
    const next = own.length < filesOfProcess ? nextFile(own.at(-1)) : undefined
    if (next !== undefined) own.push(next)
    child.send(next ?? '')
  })
  const silence = setTimeout(() => child.kill('SIGKILL'), silenceMsMax)
  child.stdout!.on('data', () => silence.refresh())
  child.stdout!.pipe(report.parser())
  const [code, signal] = await new Promise<[number | null, string | null]>(resolve =>
    child.on('close', (code, signal) => resolve([code, signal]))
  )
  clearTimeout(silence)
  const end = `its process ended with ${signal ?? code}`
  const unfinished = own.filter(file => !report.files.has(file))
  for (const file of unfinished) report.fail(file, `${end} before`)
  if (code !== 0 && own.every(file => report.files.get(file))) report.fail(own.join(' '), end)
}
