// HTTP/2 connections that arrive before the node has opened its data. As in etcd, they get no answer until then: Go
// clients send calls to any server whose settings they have received, and do not retry a write that it refuses.
import type { Socket } from 'node:net'

const checkMs = 50
/** More than a client sends before it has the settings. All connections together hold no more than 64 MiB. */
const bytesMax = 4_096

/** Holds connections back while the node is starting. */
export class EarlyConnections {
  readonly #isStarting: () => boolean
  readonly #accept: (socket: Socket) => void
  /** Each held socket, with the function that ends its wait. */
  readonly #held = new Map<Socket, () => void>()
  #timer: NodeJS.Timeout | null = null

  /** @param accept - Gets each connection as it came, once the node has started. */
  constructor(isStarting: () => boolean, accept: (socket: Socket) => void) {
    this.#isStarting = isStarting
    this.#accept = accept
  }

  hold(socket: Socket): void {
    let start: Buffer = Buffer.alloc(0)
    const keep = (chunk: Buffer): void => {
      start = Buffer.concat([start, chunk])
      if (start.length > bytesMax) socket.destroy()
    }
    const leave = (): void => void socket.destroy()
    const forget = (): void => this.#forget(socket)
    this.#held.set(socket, () => {
      socket.off('data', keep).off('end', leave).off('close', forget).pause()
      socket.unshift(start)
      this.#accept(socket)
    })
    // The bytes have to be read: else a client that leaves would not be noticed.
    socket.on('data', keep).on('end', leave).on('close', forget).resume()
    this.#timer ??= setInterval(() => this.#look(), checkMs).unref()
  }

  destroy(): void {
    for (const socket of this.#held.keys()) socket.destroy()
  }

  #look(): void {
    if (this.#isStarting()) return
    for (const [socket, release] of this.#held) {
      this.#forget(socket)
      release()
    }
  }

  #forget(socket: Socket): void {
    this.#held.delete(socket)
    if (this.#held.size > 0 || this.#timer === null) return
    clearInterval(this.#timer)
    this.#timer = null
  }
}
