// One process that runs jobs one after the other, so that it loads and compiles the code once.
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import type { Report } from './report.ts'

/** The modules of each job stay in the memory of its process. */
const jobsMax = 50
/** Milliseconds in which a process must print something; longer than a job may take. */
const silenceMsMax = 1_300_000
/** Each CPU has a process of tests to run: further threads that collect garbage take its time. */
const oneCollector = '--single-threaded-gc'

/** The handle to a process of `test-process.ts`. */
export class JobProcess {
  readonly #program: string
  readonly #report: Report
  readonly #jobs: string[] = []
  #child: ChildProcess | null = null
  #closed: Promise<unknown> = Promise.resolve()
  #hasExited = false

  constructor(program: string, report: Report) {
    this.#program = program
    this.#report = report
  }

  get takesMore(): boolean {
    return !this.#hasExited && this.#jobs.length < jobsMax
  }

  /** Resolves when the job or the process has ended. */
  async run(job: string): Promise<void> {
    this.#jobs.push(job)
    this.#child?.send(job, () => {})
    const child = (this.#child ??= this.#start(job))
    const silence = setTimeout(() => child.kill('SIGKILL'), silenceMsMax)
    const hear = (): void => void silence.refresh()
    child.stdout!.on('data', hear)
    await new Promise<unknown>(resolve => {
      // tap sends messages of its own.
      child.on('message', ({ ended }: { readonly ended?: true }) => ended && resolve(null))
      void this.#closed.then(() => resolve(null))
    })
    child.removeAllListeners('message')
    child.stdout!.off('data', hear)
    clearTimeout(silence)
  }

  /** Lets the process end, and reports it if it ends in another way than its jobs explain. */
  async end(): Promise<void> {
    const child = this.#child!
    // The callback takes the error of a process that has ended already.
    child.send('', () => {})
    const silence = setTimeout(() => child.kill('SIGKILL'), silenceMsMax)
    await this.#closed
    clearTimeout(silence)
    const { outcomes } = this.#report
    const end = `its process ended with ${child.signalCode ?? child.exitCode}`
    for (const job of this.#jobs) if (!outcomes.has(job)) this.#report.fail(job, `${end} before`)
    if (child.exitCode !== 0 && this.#jobs.every(job => outcomes.get(job) !== 'failed'))
      this.#report.fail(this.#jobs.join(' '), end)
  }

  #start(job: string): ChildProcess {
    const child = spawn(process.execPath, ['--enable-source-maps', oneCollector, this.#program, job], {
      stdio: ['ignore', 'pipe', 'inherit', 'ipc'],
      env: { ...process.env, TAP: '1' }
    })
    child.stdout!.pipe(this.#report.parser())
    child.on('exit', () => (this.#hasExited = true))
    this.#closed = once(child, 'close')
    return child
  }
}
