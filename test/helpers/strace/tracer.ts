// Runs programs as children of one shell under strace, so that the system calls of all appear in one order.
import { type ChildProcessWithoutNullStreams, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Test } from 'tap'
import { awaited, until } from '../time/awaited.ts'
import { readSystemCalls, type SystemCall, traceOptions } from './system-calls.ts'

/** Each sync begins 2 ms late, so that code which does not wait for it gets ahead of it even on a fast disk. */
const slowSyncs = ['-e', 'inject=fsync,fdatasync:delay_enter=2000']

export function canTrace(): boolean {
  return spawnSync('strace', ['-o', '/dev/null', 'true']).status === 0
}

export interface TracedProcess {
  /** @throws Error with the output of the process if it has exited with another code than 0 */
  throwIfFailed(): void
  /** Waits for the end, and then throws like `throwIfFailed`. */
  ended(): Promise<void>
  /** Sends SIGKILL, and waits for the end. */
  kill(): Promise<void>
}

/** One run of strace. All its processes end with the test. */
export class Tracer {
  readonly #directory = mkdtempSync(join(tmpdir(), 'stretto-trace-'))
  readonly #strace: ChildProcessWithoutNullStreams
  /** The ids and exit codes of processes, which the shell prints as NAME=NUMBER. */
  readonly #reports = new Map<string, number>()
  #processes = 0

  constructor(t: Test) {
    // strace cannot see what a process does through io_uring.
    const env = { ...process.env, UV_USE_IO_URING: '0' }
    const args = [...traceOptions, ...slowSyncs, '-o', join(this.#directory, 'trace'), 'sh']
    const strace = spawn('strace', args, { env, detached: true })
    this.#strace = strace
    strace.stderr.resume()
    createInterface({ input: strace.stdout }).on('line', line => {
      const [name, value] = line.split('=')
      this.#reports.set(name!, Number(value))
    })
    const closed = once(strace, 'close')
    // The input also ends if the process of the test dies, and the shell then kills its own process group.
    strace.stdin.write("trap 'kill -KILL 0' EXIT\n")
    t.teardown(async () => {
      strace.stdin.end()
      await closed
      rmSync(this.#directory, { recursive: true, force: true })
    })
  }

  /** Starts Node with these arguments. */
  start(args: readonly string[]): TracedProcess {
    const number = ++this.#processes
    const output = join(this.#directory, `output-${number}`)
    const command = `${[process.execPath, ...args].map(quoted).join(' ')} > ${quoted(output)} 2>&1`
    this.#strace.stdin.write(`(${command} & echo id-${number}=$!; wait $!; echo code-${number}=$?) &\n`)
    const report = async (name: string): Promise<number> => {
      await until(`the ${name} of ${args.join(' ')}`, () => this.#reports.has(`${name}-${number}`))
      return this.#reports.get(`${name}-${number}`)!
    }
    const throwIfFailed = (): void => {
      const code = this.#reports.get(`code-${number}`) ?? 0
      if (code !== 0) throw new Error(`${args.join(' ')} has exited with ${code}: ${readFileSync(output, 'utf8')}`)
    }
    const kill = async (): Promise<void> => {
      process.kill(await report('id'), 'SIGKILL')
      await report('code')
    }
    return { throwIfFailed, ended: () => report('code').then(throwIfFailed), kill }
  }

  /** Ends the trace, whose processes must have ended. */
  async finish(): Promise<SystemCall[]> {
    this.#strace.stdin.end('trap - EXIT\n')
    await awaited('the end of strace', once(this.#strace, 'close'))
    return readSystemCalls(readFileSync(join(this.#directory, 'trace'), 'latin1'))
  }
}

function quoted(word: string): string {
  return `'${word.replaceAll("'", "'\\''")}'`
}
