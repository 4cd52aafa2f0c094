// A process that overloads a cluster. It runs one job at a time and returns the results of the calls.
import { type ChildProcess, fork } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { killAll } from '../../../bench/runner/processes.ts'
import { type OverloadJob, type OverloadResult, runOverload } from './overload-load.ts'
import { runUnthrottled, type UnthrottledJob, type UnthrottledResult } from './unthrottled-client.ts'

type Request =
  | { readonly kind: 'overload'; readonly job: OverloadJob }
  | { readonly kind: 'raw'; readonly job: UnthrottledJob }
type Reply =
  | { readonly kind: 'result'; readonly result: OverloadResult | UnthrottledResult }
  | { readonly kind: 'failed'; readonly text: string }

const thisFile = fileURLToPath(import.meta.url)
/** The argument of a process that serves. */
const role = 'serve-overload'

export class OverloadProcess {
  readonly #child: ChildProcess

  /** `compiled`: this file as JavaScript, which starts faster. */
  constructor(compiled?: string) {
    this.#child =
      compiled === undefined ? fork(thisFile, [role], { execArgv: ['--import=tsx'] }) : fork(compiled, [role])
  }

  run(job: OverloadJob): Promise<OverloadResult> {
    return this.#ask({ kind: 'overload', job }) as Promise<OverloadResult>
  }

  runUnthrottled(job: UnthrottledJob): Promise<UnthrottledResult> {
    return this.#ask({ kind: 'raw', job }) as Promise<UnthrottledResult>
  }

  end(): Promise<void> {
    return killAll([this.#child])
  }

  #ask(request: Request): Promise<OverloadResult | UnthrottledResult> {
    return new Promise((resolve, reject) => {
      const gone = (): void => reject(new Error('the overload process has ended'))
      const hear = (message: unknown): void => {
        const reply = message as Reply // oxlint-disable-line typescript/no-unsafe-type-assertion -- from our own process
        this.#child.off('close', gone)
        if (reply.kind === 'failed') reject(new Error(reply.text))
        else resolve(reply.result)
      }
      this.#child.once('message', hear)
      this.#child.once('close', gone)
      this.#child.send(request)
    })
  }
}

async function serve({ kind, job }: Request): Promise<Reply> {
  return { kind: 'result', result: kind === 'overload' ? await runOverload(job) : await runUnthrottled(job) }
}

function tell(reply: Reply): void {
  process.send?.(reply)
}

if (process.argv[2] === role) {
  process.on('message', (request: Request) => {
    serve(request).then(tell, (error: unknown) => tell({ kind: 'failed', text: String(error) }))
  })
  process.on('disconnect', () => process.exit())
}
