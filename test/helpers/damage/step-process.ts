// Runs nodes and tools in one child process, because LevelDB can abort it, and a process for each would be slow.
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import { awaited } from '../time/awaited.ts'
import type { Steps } from './steps.ts'

const program = fileURLToPath(new URL('steps.ts', import.meta.url))

/** A child process that is replaced when it has ended. */
export class StepProcess {
  #child: ChildProcess | null = null
  #errors = ''

  /** @throws Error with the last output of the process if it ends during the step */
  run<Name extends keyof Steps>(name: Name, ...args: Parameters<Steps[Name]>): ReturnType<Steps[Name]> {
    const child = (this.#child ??= this.#start())
    this.#errors = ''
    const answer = new Promise((resolve, reject) => {
      const ended = (): void =>
        reject(new Error(`${name} ends with ${child.signalCode ?? child.exitCode}: ${this.#errors}`))
      child.once('close', ended).once('message', ({ result }: { readonly result: unknown }) => {
        child.off('close', ended)
        resolve(result)
      })
    })
    child.send([name, ...args])
    return awaited(`the step ${name}`, answer) as ReturnType<Steps[Name]>
  }

  async kill(): Promise<void> {
    if (this.#child?.kill('SIGKILL') === true) await once(this.#child, 'close')
  }

  #start(): ChildProcess {
    const child = fork(program, { execArgv: ['--import=tsx'], stdio: ['ignore', 'ignore', 'pipe', 'ipc'] })
    child.stderr!.on('data', (text: Buffer) => (this.#errors += text.toString()))
    return child.once('close', () => (this.#child = null))
  }
}
