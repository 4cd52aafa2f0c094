// A TCP proxy between two nodes that can silently stop forwarding, reset connections, and limit their rate.
import net from 'node:net'

export class TcpProxy {
  port = 0
  readonly #sockets = new Set<net.Socket>()
  readonly #server: net.Server
  readonly #bytesPerMs: number
  /** The ends of connections that the other side must not see before the thaw. */
  readonly #heldEnds: (() => void)[] = []
  #frozen = false

  /** `bytesPerSecond`: the limit of each connection in each direction. */
  constructor(target: () => number, bytesPerSecond = Number.POSITIVE_INFINITY) {
    this.#bytesPerMs = bytesPerSecond / 1_000
    this.#server = net.createServer(near => {
      const far = net.connect(target(), '127.0.0.1')
      this.#join(near, far)
      this.#join(far, near)
    })
  }

  async listen(): Promise<void> {
    await new Promise<void>(resolve => this.#server.listen(0, '127.0.0.1', resolve))
    this.port = (this.#server.address() as net.AddressInfo).port
  }

  /** Stops forwarding. Both sides stay connected. */
  freeze(): void {
    this.#frozen = true
    for (const socket of this.#sockets) socket.pause()
  }

  thaw(): void {
    this.#frozen = false
    for (const socket of this.#sockets) socket.resume()
    for (const end of this.#heldEnds.splice(0)) end()
  }

  reset(): void {
    for (const socket of this.#sockets) socket.resetAndDestroy()
  }

  async close(): Promise<void> {
    this.reset()
    await new Promise(resolve => this.#server.close(resolve))
  }

  #join(from: net.Socket, to: net.Socket): void {
    this.#sockets.add(from)
    if (this.#frozen) from.pause()
    from.setNoDelay()
    const forwardEnd = (end: () => void): void => void (this.#frozen ? this.#heldEnds.push(end) : end())
    from.on('error', () => forwardEnd(() => to.destroy()))
    let resting = false
    from.on('data', bytes => {
      const restMs = bytes.length / this.#bytesPerMs
      if (!to.write(bytes) || restMs > 0) from.pause()
      if (restMs === 0) return
      resting = true
      setTimeout(() => {
        resting = false
        if (!this.#frozen && !to.writableNeedDrain) from.resume()
      }, restMs)
    })
    to.on('drain', () => {
      if (!this.#frozen && !resting) from.resume()
    })
    from.on('end', () => forwardEnd(() => to.end()))
    from.on('close', () => {
      this.#sockets.delete(from)
      forwardEnd(() => to.destroySoon())
    })
  }
}
