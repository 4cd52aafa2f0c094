// The network of the testbed: three zones on this machine, with or without a delay between them.
import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import type { DelayProxy } from './delay-proxy.ts'
import { RemoteObject } from './remote-object.ts'
import { medianOf } from './spread.ts'
import type { Testbed } from './testbed.ts'

export const zoneCount = 3

/** A server listens on the port `local`, and other zones reach it at the port `remote`. */
export interface ZonePort {
  readonly local: number
  readonly remote: number
}

export function loopbackAddress(port: number): string {
  return `127.0.0.1:${port}`
}

const probeCount = 21
const probePauseMs = 5

export class Zones {
  readonly #proxy: RemoteObject<DelayProxy> | null

  constructor(testbed: Testbed, hasDelay: boolean) {
    this.#proxy = hasDelay ? testbed.serve('proxy') : null
  }

  async newPorts(count: number): Promise<ZonePort[]> {
    if (this.#proxy === null) return (await freePorts(count)).map(local => ({ local, remote: local }))
    const numbers = await freePorts(2 * count)
    const ports = numbers.slice(0, count).map((local, at) => ({ local, remote: numbers[count + at]! }))
    for (const { local, remote } of ports) await this.#proxy.call('forward', remote, local)
    return ports
  }

  async setDelay(ms: number): Promise<void> {
    await this.#proxy?.call('setDelay', ms)
  }

  /** The median time of an echo from another zone, in milliseconds. */
  async measureRoundTrip(): Promise<number> {
    const { local, remote } = (await this.newPorts(1))[0]!
    const server = createServer({ noDelay: true }, socket => socket.on('error', () => {}).pipe(socket))
    await once(server.listen(local, '127.0.0.1'), 'listening')
    const socket = connect({ host: '127.0.0.1', port: remote, noDelay: true })
    const echoes = socket[Symbol.asyncIterator]()
    const times: number[] = []
    try {
      while (times.length < probeCount) {
        const begun = performance.now()
        socket.write('x')
        if ((await echoes.next()).done) throw new Error('the proxy has closed a connection')
        times.push(performance.now() - begun)
        await sleep(probePauseMs)
      }
    } finally {
      socket.destroy()
      server.close()
    }
    return medianOf(times)
  }
}
