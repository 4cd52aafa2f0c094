// The load generator process of `stretto bench`: runs one load at a time on request and replies with the measurements.
import type { Command } from 'commander'
import { FailoverProbe } from '../../../bench/failover-probe.ts'
import { runLoad } from '../../../bench/load.ts'
import type { LoadReply, LoadRequest } from '../../../bench/load-process.ts'
import { WatcherGroup } from '../../../bench/watchers.ts'
import { fillStore } from '../../../bench/workloads.ts'
import { errorText, UsageError } from '../../../lib/base/usage-error.ts'
import type { Client } from '../../../lib/client/client.ts'
import { connectInNode } from '../../../lib/client/node-connect.ts'
import { inheritedLogin } from '../../support/login-options.ts'
import { clientTlsOf, tlsOptionsIn } from '../../support/tls-options.ts'

const connect = connectInNode({ verifiesNode: false, warn: () => {} })

export function benchLoad(command: Command): void {
  command.action(serveLoads)
}

async function serveLoads(): Promise<void> {
  if (process.send === undefined) throw new UsageError("this command is internal: run 'stretto bench'")
  process.on('SIGINT', () => {}) // the benchmark handles Ctrl-C and disconnects this process
  const generator = new Generator()
  const send = (reply: LoadReply): void => void process.send?.(reply)
  process.on('message', (request: LoadRequest) => {
    generator
      .answer(request, at => send({ kind: 'phase', at }))
      .then(send, (error: unknown) => send({ kind: 'failed', text: errorText(error) }))
  })
  await new Promise(resolve => process.once('disconnect', resolve))
}

/** The number of clients that connect concurrently. With a thousand, some handshakes would time out. */
const connectingMax = 50

class Generator {
  /** Endpoints of a cluster -> its clients, one connection each. */
  readonly #clients = new Map<string, Client<Uint8Array>[]>()
  readonly #watching = new WatcherGroup()
  #failoverProbe: FailoverProbe | null = null

  async answer(request: LoadRequest, onPhase: (at: 'begin' | 'end') => void): Promise<LoadReply> {
    switch (request.kind) {
      case 'fill': {
        const [first] = await this.#clientsOf(request.endpoints, 1)
        await fillStore(first!, request.store)
        return { kind: 'done' }
      }
      case 'run': {
        const clients = await this.#clientsOf(request.endpoints, request.connections)
        return { kind: 'result', result: await runLoad(clients, request.job, onPhase) }
      }
      case 'watch': {
        const clients = await this.#clientsOf(request.endpoints, request.connections)
        await this.#watching.begin(clients, request.watchers, request.latest)
        return { kind: 'done' }
      }
      case 'watch-result':
        return { kind: 'watch-result', result: this.#watching.takeResult() }
      case 'probe': {
        const clients = await this.#clientsOf(request.endpoints, request.connections)
        this.#failoverProbe = new FailoverProbe(request.store)
        this.#failoverProbe.begin(clients, request.callers)
        return { kind: 'done' }
      }
      case 'gap':
        return { kind: 'gap', gap: this.#failoverProbe!.takeGap() }
      case 'stop-probe':
        await this.#failoverProbe!.stop()
        return { kind: 'done' }
      default:
        throw new UsageError('unknown request')
    }
  }

  /** The first `count` clients; connects missing ones. */
  async #clientsOf(endpoints: readonly string[], count: number): Promise<readonly Client<Uint8Array>[]> {
    const all = this.#clients.get(endpoints.join()) ?? []
    this.#clients.set(endpoints.join(), all)
    // A cluster that the benchmark has started itself has no TLS.
    const tls = endpoints[0]?.startsWith('wss://') === true ? clientTlsOf(tlsOptionsIn(process.env)) : undefined
    while (all.length < count) {
      const more = Array.from({ length: Math.min(connectingMax, count - all.length) }, () => {
        return connect(endpoints, { valueEncoding: 'bytes', tls, ...inheritedLogin() })
      })
      all.push(...more)
      await Promise.all(more.map(db => db.ready()))
    }
    return all.slice(0, count)
  }
}
