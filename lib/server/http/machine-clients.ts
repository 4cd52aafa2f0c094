// The clients behind /v1/call/ and /v1/query/: one for each token of the cluster, so two at most.
import { StrettoError } from '../../base/errors/errors.ts'
import type { MachineClient } from '../../client/machine-client.ts'
import { closeSoon } from '../clients/own-node-net.ts'
import { LeaderLossMonitor } from './leader-loss.ts'

/** Each logs in with the token of its requests, which all nodes accept. Only the leader can refuse an unknown query. */
export class MachineClients {
  readonly #connect: (token: string | null) => MachineClient
  readonly #clients = new Map<string | null, MachineClient>()
  readonly #leaderLoss: LeaderLossMonitor
  #isClosed = false

  constructor(connect: (token: string | null) => MachineClient, leaderlessMs: () => number) {
    this.#connect = connect
    this.#leaderLoss = new LeaderLossMonitor(leaderlessMs, () => this.#clients.values())
  }

  /**
   * @param token - A verified token, or null if the cluster has none.
   * @throws StrettoError STOPPED after `close`
   */
  of(token: string | null): MachineClient {
    if (this.#isClosed) throw new StrettoError('STOPPED', 'the node has been stopped', { fate: 'not-applied' })
    this.#leaderLoss.start()
    if (!this.#clients.has(token)) this.#clients.set(token, this.#connect(token))
    return this.#clients.get(token)!
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#leaderLoss.stop()
    await Promise.all(Array.from(this.#clients.values(), closeSoon))
  }
}
