// A TCP proxy that delays all data, as the distance between availability zones does.
import { once } from 'node:events'
import { connect, createServer, type Socket } from 'node:net'

/** While the proxy sleeps it does not notice new data, which is then late by up to this time. */
const sleepMsMax = 0.2

/** The proxy blocks its thread while it holds data, so it needs a process of its own. */
export class DelayProxy {
  readonly #pending: { readonly dueAt: number; readonly deliver: () => void }[] = []
  readonly #neverNotified = new Int32Array(new SharedArrayBuffer(4))
  #delayMs = 0

  setDelay(ms: number): void {
    this.#delayMs = ms
  }

  async forward(port: number, targetPort: number): Promise<void> {
    const server = createServer({ noDelay: true }, caller => {
      const target = connect({ host: '127.0.0.1', port: targetPort, noDelay: true })
      this.#relay(caller, target)
      this.#relay(target, caller)
    })
    await once(server.listen(port, '127.0.0.1'), 'listening')
  }

  #relay(from: Socket, to: Socket): void {
    from.on('data', chunk => this.#schedule(() => to.write(chunk)))
    from.on('close', () => this.#schedule(() => to.destroySoon()))
    // An error closes the socket, which the other side then learns.
    from.on('error', () => {})
  }

  #schedule(deliver: () => void): void {
    if (this.#pending.length === 0) setImmediate(() => this.#deliverDue())
    this.#pending.push({ dueAt: performance.now() + this.#delayMs, deliver })
  }

  /** Timers of Node are no finer than a millisecond, so this sleeps in short steps between polls of the sockets. */
  #deliverDue(): void {
    while (this.#pending.length > 0) {
      const remainingMs = this.#pending[0]!.dueAt - performance.now()
      if (remainingMs > 0) {
        Atomics.wait(this.#neverNotified, 0, 0, Math.min(sleepMsMax, remainingMs))
        setImmediate(() => this.#deliverDue())
        return
      }
      this.#pending.shift()!.deliver()
    }
  }
}
