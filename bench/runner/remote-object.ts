// Calls the methods of an object in a child process. Arguments and results travel as structured clones.
import type { ChildProcess } from 'node:child_process'
import { assert } from '../../lib/base/assert.ts'
import { errorText } from '../../lib/base/errors/usage-error.ts'
import { hasEnded, killAll } from './processes.ts'

export type Methods<Target> = Record<keyof Target, (...args: never[]) => unknown>
type Reply = { readonly result?: unknown } | { readonly error: string }

/** The side of the parent. Only one call may be pending, because replies carry no id. */
export class RemoteObject<Target extends Methods<Target>> {
  readonly #child: ChildProcess
  #settle: ((reply: Reply) => void) | null = null

  constructor(child: ChildProcess) {
    this.#child = child
    child.on('message', reply => this.#settle?.(reply as Reply))
    child.on('exit', (code, signal) =>
      this.#settle?.({ error: `one of its processes has ended with ${signal ?? code}` })
    )
  }

  get pid(): number {
    return this.#child.pid!
  }

  get hasEnded(): boolean {
    return hasEnded(this.#child)
  }

  /** Asks the process to end, and waits for that. */
  close(): Promise<void> {
    return killAll([this.#child], 'SIGTERM')
  }

  async call<Name extends keyof Target>(
    method: Name,
    ...args: Parameters<Target[Name]>
  ): Promise<Awaited<ReturnType<Target[Name]>>> {
    assert(this.#settle === null, 'only one call of a remote object is pending')
    const reply = await new Promise<Reply>(resolve => {
      this.#settle = resolve
      this.#child.send({ method, args }, error => error && resolve({ error: 'one of its processes has ended' }))
    })
    this.#settle = null
    if ('error' in reply) throw new Error(reply.error)
    return reply.result as Awaited<ReturnType<Target[Name]>>
  }
}

/** The side of the child: answers the calls of the parent. */
export function serveObject<Target extends Methods<Target>>(target: Target): void {
  // A reply cannot be sent after the parent has disconnected, and this process then ends anyway.
  const send = (reply: Reply): void => void process.send!(reply, () => {})
  process.on('message', ({ method, args }: { method: keyof Target; args: never[] }) => {
    Promise.resolve()
      .then(() => target[method](...args))
      .then(
        result => send({ result }),
        (error: unknown) => send({ error: errorText(error) })
      )
  })
}
