// Runs tests of one file in a process, until the first failure.
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'

export interface TrialSettings {
  /** The compiled `test-process.ts`. */
  readonly program: string
  readonly directory: string
  readonly file: string
  /** Names of outermost tests; null for all. */
  readonly tests: readonly string[] | null
  readonly variables: Readonly<Record<string, string>>
  /** The longest time that an outermost test may take. */
  readonly limitMs: (test: string) => number
}

export interface Trial {
  readonly outcome: 'passed' | 'failed' | 'hung'
  /** The test that has failed or hung; empty before the first one. */
  readonly test: string
  /** The time of each test that has begun. The empty name has the time before the first one. */
  readonly testMs: ReadonlyMap<string, number>
}

export async function runTrial({ program, directory, file, tests, variables, limitMs }: TrialSettings): Promise<Trial> {
  const grep = tests === null ? {} : { TAP_GREP: `/./\n/^(${tests.map(escaped).join('|')})$/` }
  const child = spawn(process.execPath, ['--single-threaded-gc', program, file], {
    cwd: directory,
    stdio: ['ignore', 'pipe', 'ignore', 'ipc'],
    env: { ...process.env, TAP: '1', ...grep, ...variables }
  })
  const exited = once(child, 'exit')
  const testMs = new Map<string, number>()
  let timer: NodeJS.Timeout | undefined
  const trial = await new Promise<Trial>(resolve => {
    // tap prints the name of a test only with its first result.
    let [running, printed, begunAt] = ['', '', performance.now()]
    const begin = (test: string): void => {
      testMs.set(running, performance.now() - begunAt)
      running = test
      begunAt = performance.now()
      clearTimeout(timer)
      timer = setTimeout(() => end('hung', test), limitMs(test))
    }
    const end = (outcome: Trial['outcome'], test: string): void =>
      resolve({ outcome, test, testMs: new Map([...testMs, [running, performance.now() - begunAt]]) })
    begin('')
    child.on('message', ({ begins }: { readonly begins?: string }) => begins === undefined || begin(begins))
    createInterface({ input: child.stdout! })
      .on('line', line => {
        printed = /^ {4}# Subtest: (.*)/.exec(line)?.[1]?.replaceAll(/\\([\\#])/g, '$1') ?? printed
        if (/^\s*not ok /.test(line)) end('failed', printed)
        else if (line.startsWith('ok ')) end('passed', '')
      })
      .on('close', () => end('failed', running))
  })
  child.removeAllListeners('message')
  clearTimeout(timer)
  if (child.exitCode === null && child.signalCode === null) killWithDescendants(child.pid!)
  await exited
  child.stdout!.destroy()
  return trial
}

/** A process group of its own would be simpler, but Linux would not apply the `nice` of the caller to its session. */
function killWithDescendants(pid: number): void {
  const table = execFileSync('ps', ['-A', '-o', 'pid=', '-o', 'ppid='], { encoding: 'utf8' })
  const rows = [...table.matchAll(/(\d+) +(\d+)/g)]
  const family = [pid]
  for (const member of family) {
    family.push(...rows.filter(([, , parent]) => Number(parent) === member).map(([, child]) => Number(child)))
    try {
      process.kill(member, 'SIGKILL')
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error
    }
  }
}

function escaped(text: string): string {
  return text.replaceAll(/[\\^$.*+?()[\]{}|/]/g, String.raw`\$&`)
}
