// Owns the processes and directories of the systems that run together, and removes them at their end.
import { type ChildProcess, fork, type SpawnOptions, spawn } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { launcherFile } from '../../bin/launcher.ts'
import { hasEnded, killAll } from './processes.ts'
import { type Methods, RemoteObject } from './remote-object.ts'

export interface ProgramCommand {
  readonly file: string
  readonly args: readonly string[]
  /** Besides the environment of this process. */
  readonly env?: Readonly<Record<string, string>>
}

/** Processes that are started by other means than those of the testbed. */
interface ProcessGroup {
  stop(): Promise<void>
  killAll(): void
}

const startMsMax = 60_000
const pollMs = 100
/** A process is killed after this time. It is longer than any timeout of the calls that a load completes at its end. */
const stopMsMax = 70_000

export class Testbed {
  readonly #directories: string[] = []
  /** Each process, with the signal that ends it. */
  readonly #children = new Map<ChildProcess, NodeJS.Signals>()
  readonly #groups: ProcessGroup[] = []
  #isStopped = false

  constructor() {
    // A second Ctrl-C ends the benchmark without waiting for `stop`.
    process.once('exit', this.#remove)
  }

  adopt(group: ProcessGroup): void {
    this.#checkRunning()
    this.#groups.push(group)
  }

  newDirectory(): string {
    this.#checkRunning()
    this.#directories.push(mkdtempSync(join(tmpdir(), 'stretto-testbed-')))
    return this.#directories.at(-1)!
  }

  /** Starts a process that serves the object of this role, which is usually the name of a workload. */
  serve<Target extends Methods<Target>>(role: string, env = neutralEnvironment()): RemoteObject<Target> {
    return new RemoteObject(this.fork(launcherFile, ['bench-process', role], env))
  }

  /** The process inherits the options of Node, such as `--cpu-prof`. */
  fork(file: string, args: readonly string[], env = neutralEnvironment()): ChildProcess {
    this.#checkRunning()
    const child = fork(file, args, { stdio: ['ignore', 'ignore', 'inherit', 'ipc'], serialization: 'advanced', env })
    this.#children.set(child, 'SIGTERM')
    return child
  }

  /** Starts a server, and waits until `isReady` resolves to true. */
  async startServer(
    command: ProgramCommand,
    isReady: () => Promise<boolean>,
    options: ProgramOptions = {}
  ): Promise<ChildProcess> {
    const { child, failure } = this.#spawn(command, options)
    const deadline = performance.now() + startMsMax
    while (!(await isReady().catch(() => false))) {
      if (hasEnded(child) || performance.now() > deadline) throw failure('has not started')
      await sleep(pollMs)
    }
    return child
  }

  /** Runs a program to its end, and returns its output. It calls `onOutput` when the first output arrives. */
  async run(command: ProgramCommand, options: ProgramOptions = {}, onOutput = (): void => {}): Promise<string> {
    const { child, output, failure } = this.#spawn(command, options)
    child.stdout.once('data', onOutput)
    if ((await new Promise(resolve => child.once('close', resolve))) !== 0) throw failure('has failed')
    return output()
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    const timer = setTimeout(() => void killAll([...this.#children.keys()]), stopMsMax)
    await Promise.all([...this.#children].map(([child, signal]) => killAll([child], signal)))
    clearTimeout(timer)
    await Promise.all(this.#groups.map(group => group.stop()))
    this.#remove()
  }

  readonly #remove = (): void => {
    process.off('exit', this.#remove)
    // After SIGTERM, an embedded node would go on writing to its directory for a while.
    for (const [child, signal] of this.#children) child.kill(signal === 'SIGTERM' ? 'SIGKILL' : signal)
    for (const group of this.#groups) group.killAll()
    for (const directory of this.#directories) removeDirectory(directory)
  }

  #spawn({ file, args, env }: ProgramCommand, { stopSignal = 'SIGKILL', ...options }: ProgramOptions) {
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

/** A process that is ending can still add a file. The retries of `rmSync` would not list the directory again. */
function removeDirectory(directory: string, retries = 5): void {
  try {
    rmSync(directory, { recursive: true, force: true })
  } catch (error) {
    if (retries === 0) throw error
    removeDirectory(directory, retries - 1)
  }
}

/** Without the variables that would configure a store, or lead its client to another server or a proxy. */
function neutralEnvironment(): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(STRETTO_|ETCD_|PG)|_PROXY$/i.test(name)))
}
