// Has the model checker TLC try whether a simulated run is a behaviour of Raft.tla.
import { spawnSync } from 'node:child_process'
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { printLine } from '../../../bin/support/output/print.ts'
import type { CoreStep } from '../../../lib/sim/trace/core-steps.ts'

const usage = `npm run tlc -- FILE...
  FILE  a run, which stretto sim --steps FILE has written
The environment variable TLA_JAR names tla2tools.jar, the model checker; it needs Java 11 or later.`

/** Exit code if a run is no behaviour of the model. */
const rejectedCode = 3
const directory = fileURLToPath(new URL('./', import.meta.url))

/** The constants of the model for these steps. */
function constantsOf(steps: readonly CoreStep[]): string {
  const nodes = new Set(steps.map(({ nid }) => JSON.stringify(nid)))
  const termMax = steps.reduce((max, { state }) => Math.max(max, state.term), 0)
  const terms = Array.from({ length: termMax + 1 }, (_, term) => term)
  return [
    `CONSTANT Node = {${[...nodes].join()}}`,
    `CONSTANT Term = {${terms.join()}}`,
    `CONSTANT First = {${JSON.stringify(steps[0]!.conf[0]).slice(1, -1)}}`
  ].join('\n')
}

/** The line to which no step of the model leads, or the broken rule with the last states before it. */
function reasonIn(output: string): string {
  const lines = output.split('\n')
  const at = lines.findIndex(line => line.includes('No step of the model'))
  if (at >= 0) return lines.slice(at, at + 40).join('\n')
  return [...lines.filter(line => line.startsWith('Error')).slice(0, 3), ...lines.slice(-60)].join('\n')
}

function check(file: string, jar: string): void {
  const work = mkdtempSync(join(tmpdir(), 'stretto-tlc-'))
  try {
    // `Ready` says nothing new.
    const lines = readFileSync(file, 'utf8').trim().split('\n')
    const steps = lines.map(line => JSON.parse(line) as CoreStep).filter(({ name }) => name !== 'Ready')
    writeFileSync(join(work, 'trace.ndjson'), steps.map(step => `${JSON.stringify(step)}\n`).join(''))
    for (const name of ['Raft.tla', 'RaftTrace.tla']) copyFileSync(join(directory, name), join(work, name))
    const config = readFileSync(join(directory, 'RaftTrace.cfg'), 'utf8')
    writeFileSync(join(work, 'RaftTrace.cfg'), `${config}\n${constantsOf(steps)}\n`)
    const memory = ['-XX:+UseSerialGC', '-Xss16m', '-Xmx2g']
    const options = ['-workers', '1', '-nowarning', '-noGenerateSpecTE', '-metadir', join(work, 'states')]
    const args = [...memory, '-cp', jar, 'tlc2.TLC', ...options, '-config', 'RaftTrace.cfg', 'RaftTrace.tla']
    const { status, stdout, stderr, error } = spawnSync('java', args, {
      cwd: work,
      encoding: 'utf8',
      maxBuffer: 2 ** 28
    })
    if (error !== undefined) throw error
    printLine(`${file}, ${steps.length} steps: ${status === 0 ? 'accepted' : `rejected\n${reasonIn(stdout + stderr)}`}`)
    if (status !== 0) process.exitCode = rejectedCode
  } finally {
    rmSync(work, { recursive: true, force: true })
  }
}

const { TLA_JAR: jar } = process.env
const files = process.argv.slice(2)
if (jar === undefined || files.length === 0 || files[0]!.startsWith('-')) {
  printLine(usage)
  process.exitCode = 2
} else for (const file of files) check(file, jar)
