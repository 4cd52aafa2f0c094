// Owns the processes and directories of a workload that runs instances of an application, and removes them at its end.
import { type ChildProcess, fork, type SpawnOptions, spawn } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { launcherFile } from '../../bin/launcher.ts'
import type { PeerCommand } from '../peers/kinds.ts'
import { hasEnded, killAll } from '../processes.ts'

/** A process runs the proxy between zones, or an instance of the application of the workload with this name. */
export type ProcessRole = 'proxy' | 'quiet' | 'contention'

/** Reports how many of the steps of a run are done, and names the next one. */
export type ShowProgress = (done: number, total: number, what: string) => void

const startMsMax = 60_000
const pollMs = 100
/** A process that has not obeyed its signal after this time is killed. */
const stopMsMax = 10_000

export class Testbed {
  readonly #directories: string[] = []
  /** Each process, with the signal that ends it. */
  readonly #children = new Map<ChildProcess, NodeJS.Signals>()
  #isStopped = false

  newDirectory(): string {
    this.#checkRunning()
    this.#directories.push(mkdtempSync(join(tmpdir(), 'stretto-testbed-')))
    return this.#directories.at(-1)!
  }

  /** The process inherits the options of Node, such as `--cpu-prof`. */
  fork(role: ProcessRole): ChildProcess {
    this.#checkRunning()
    const child = fork(launcherFile, ['bench-testbed-process', role], {
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
      env: neutralEnvironment()
    })
    this.#children.set(child, 'SIGTERM')
    return child
  }

  /** Starts a server, waits until `isReady` resolves to true, and returns the id of its process. */
  async startServer(
    command: PeerCommand,
    isReady: () => Promise<boolean>,
    options: ProgramOptions = {}
  ): Promise<number> {
    const { child, failure } = this.#spawn(command, options)
    const deadline = performance.now() + startMsMax
    while (!(await isReady().catch(() => false))) {
      if (hasEnded(child) || performance.now() > deadline) throw failure('has not started')
      await sleep(pollMs)
    }
    return child.pid!
  }

  /** Runs a program to its end, and returns its output. */
  async run(command: PeerCommand, options: ProgramOptions = {}): Promise<string> {
    const { child, output, failure } = this.#spawn(command, options)
    if ((await new Promise(resolve => child.once('close', resolve))) !== 0) throw failure('has failed')
    return output()
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    const timer = setTimeout(() => void killAll([...this.#children.keys()]), stopMsMax)
    await Promise.all([...this.#children].map(([child, signal]) => killAll([child], signal)))
    clearTimeout(timer)
    for (const directory of this.#directories) rmSync(directory, { recursive: true, force: true, maxRetries: 5 })
  }

  #spawn({ file, args, env }: PeerCommand, { stopSignal = 'SIGKILL', ...options }: ProgramOptions) {
    this.#checkRunning()
    const child = spawn(file, args, { ...options, stdio: 'pipe', env: { ...neutralEnvironment(), ...env } })
    this.#children.set(child, stopSignal)
    const written = { stdout: '', stderr: '' }
    for (const name of ['stdout', 'stderr'] as const)
      child[name].setEncoding('utf8').on('data', (text: string) => {
        written[name] += text
      })
    child.on('error', ({ message }) => {
      written.stderr += options.uid === undefined ? message : `${message}, as the user ${options.uid}`
    })
    return {
      child,
      output: () => written.stdout.trim(),
      failure: (what: string) =>
        new Error(`${basename(file)} ${what}: ${written.stderr.trim().split('\n').slice(-3).join(' ')}`)
    }
  }

  /** After an interruption, a start that was under way must not leave anything behind. */
  #checkRunning(): void {
    if (this.#isStopped) throw new Error('the benchmark has stopped')
  }
}

export interface ProgramOptions extends Pick<SpawnOptions, 'cwd' | 'uid' | 'gid'> {
  readonly stopSignal?: NodeJS.Signals
}

/** Without the variables that would configure a store, or lead its client to another server or a proxy. */
function neutralEnvironment(): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(STRETTO_|ETCD_|PG)|_PROXY$/i.test(name)))
}
