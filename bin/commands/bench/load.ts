// The load generator process of `stretto bench`: runs one load at a time on request and replies with the measurements.
import type { Command } from 'commander'
import { FailoverProbe } from '../../../bench/failover-probe.ts'
import { runLoad } from '../../../bench/load.ts'
import type { LoadReply, LoadRequest } from '../../../bench/load-process.ts'
import { WatcherGroup } from '../../../bench/watchers.ts'
import { fillStore } from '../../../bench/workloads.ts'
import { errorText, UsageError } from '../../../lib/base/usage-error.ts'
import type { Client } from '../../../lib/client/client.ts'
import type { Store } from '../../../lib/client/store.ts'
import { connectTo } from './connect.ts'

export function benchLoad(command: Command): void {
  command.argument('[prefix]', 'prefix of all keys and locks', '').action(serveLoads)
}

async function serveLoads(prefix: string): Promise<void> {
  if (process.send === undefined) throw new UsageError("this command is internal: run 'stretto bench'")
  process.on('SIGINT', () => {}) // the benchmark handles Ctrl-C and stops this process
  const generator = new Generator(prefix)
  const send = (reply: LoadReply): void => {
    if (process.connected) process.send?.(reply)
  }
  process.on('message', (request: LoadRequest) => {
    generator
      .answer(request, at => send({ kind: 'phase', at }))
      .then(send, (error: unknown) => send({ kind: 'failed', text: errorText(error) }))
  })
  await new Promise(resolve => {
    for (const event of ['disconnect', 'SIGTERM', 'SIGHUP', 'SIGQUIT']) process.on(event, resolve)
  })
  await generator.stop()
}

/** The number of clients that connect concurrently. With a thousand, some handshakes would time out. */
const connectingMax = 50

class Generator {
  /** Endpoints of a cluster -> its clients, one connection each. */
  readonly #clients = new Map<string, Client<Uint8Array>[]>()
  readonly #watching = new WatcherGroup()
  readonly #stopping = new AbortController()
  readonly #prefix: string
  #failoverProbe: FailoverProbe | null = null

  constructor(prefix: string) {
    this.#prefix = prefix
  }

  /** Starts no further calls, completes the pending ones, and releases all locks. */
  async stop(): Promise<void> {
    this.#stopping.abort()
    await this.#failoverProbe?.stop()
    await Promise.all([...this.#clients.values()].flat().map(db => db.close()))
  }

  async answer(request: LoadRequest, onPhase: (at: 'begin' | 'end') => void): Promise<LoadReply> {
    switch (request.kind) {
      case 'fill': {
        const [first] = await this.#clientsOf(request.endpoints, 1)
        await fillStore(first!, request.store)
        return { kind: 'done' }
      }
      case 'run': {
        const clients = await this.#clientsOf(request.endpoints, request.connections)
        return { kind: 'result', result: await runLoad(clients, request.job, onPhase, this.#stopping.signal) }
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

  /** The first `count` clients, confined to the prefix; connects missing ones. */
  async #clientsOf(endpoints: readonly string[], count: number): Promise<readonly Store<Uint8Array>[]> {
    const all = this.#clients.get(endpoints.join()) ?? []
    this.#clients.set(endpoints.join(), all)
    while (all.length < count) {
      this.#stopping.signal.throwIfAborted()
      const more = Array.from({ length: Math.min(connectingMax, count - all.length) }, () => connectTo(endpoints))
      all.push(...more)
      await Promise.all(more.map(db => db.ready()))
    }
    return all.slice(0, count).map(db => (this.#prefix === '' ? db : db.namespace(this.#prefix)))
  }
}
