// The clients behind the HTTP API: one for each user, or several where it has many watches, connected to this node.
import { StrettoError } from '../../base/errors/errors.ts'
import { Client } from '../../client/client.ts'
import type { ClientContext } from '../../client/connection/requests.ts'
import { recordSeenIndex, recordSeenRevision } from '../../client/connection/seen-state.ts'
import type { SessionOptions } from '../../client/session-client.ts'
import type { Caller } from '../../protocol/record.ts'
import type { Logins } from '../auth/logins.ts'
import { closeSoon } from '../clients/own-node-net.ts'
import { LeaderLossMonitor } from './leader-loss.ts'

const clientsMax = 64
/**
 * With more watches, a user gets another client. A node accepts 16,384 of each, and slow ones can separate into more.
 */
const watchesMax = 16_000
const clientsPerUserMax = 64

/** A client in the node's own process that acts for HTTP requests. */
export class HttpClient extends Client<Uint8Array> {
  get context(): ClientContext {
    return this.sessionClient.context
  }

  get isIdle(): boolean {
    return this.sessionClient.isIdle
  }

  get watchCount(): number {
    return this.sessionClient.watches.count
  }

  /** What either client has seen, later reads of `other` with the consistency `session` have. */
  shareSeen(other: HttpClient): void {
    const { seenIndex, seenRevision } = this.context
    recordSeenIndex(other.context, seenIndex)
    recordSeenRevision(other.context, seenRevision)
  }

  override close(): Promise<void> {
    return closeSoon(this.sessionClient)
  }
}

/** A login that every node can verify: a token, or a user and a password. */
export type ClusterLogin = Pick<SessionOptions, 'user' | 'password' | 'token'>

/** `isOfCluster`: other nodes accept the login, too. */
type Connect = (login: ClusterLogin, isOfCluster: boolean) => HttpClient

interface UserClient {
  readonly client: HttpClient
  readonly revoke: () => void
}

/** The pool of clients behind the HTTP API. */
export class HttpClients {
  readonly #logins: Logins
  readonly #connect: Connect
  /** Least recently used first. */
  readonly #clients = new Map<string, UserClient>()
  /** The last one of them. */
  #latest: UserClient | null = null
  readonly #leaderLoss: LeaderLossMonitor
  #isClosed = false

  /** `connect` creates a client of this node. `leaderlessMs`: how long the node has had no contact with a leader. */
  constructor(logins: Logins, connect: Connect, leaderlessMs: () => number = () => 0) {
    this.#logins = logins
    this.#connect = connect
    this.#leaderLoss = new LeaderLossMonitor(leaderlessMs, () =>
      Array.from(this.#clients.values(), user => user.client)
    )
  }

  /**
   * The client for requests of this user; null for requests without a login. Only with the `login` of the user can it
   * ask other nodes, as requests about members need where this node does not lead.
   * @throws StrettoError STOPPED after `close`
   */
  of(caller: Caller | null, login: ClusterLogin | null = null): Client<Uint8Array> {
    if (this.#isClosed) throw new StrettoError('STOPPED', 'the node has been stopped', { fate: 'not-applied' })
    this.#leaderLoss.start()
    const user = caller === null ? '' : `${caller.user} ${caller.credential} ${login === null ? 'here' : 'everywhere'}`
    let key = user
    for (let at = 1; at < clientsPerUserMax && this.#hasManyWatches(key); at++) key = `${user} ${at}`
    const known = this.#clients.get(key)
    const used = known ?? this.#create(key, caller, login)
    // A node never takes back what it has shown, whoever asks.
    for (const { client } of this.#clients.values()) if (client !== used.client) client.shareSeen(used.client)
    if (used === this.#latest) return used.client
    this.#latest = used
    this.#clients.delete(key)
    this.#clients.set(key, used)
    if (known === undefined) this.#closeIdle(used)
    return used.client
  }

  #hasManyWatches(key: string): boolean {
    const known = this.#clients.get(key)
    return known !== undefined && known.client.watchCount >= watchesMax
  }

  /** Keeps those with watches, which can last for months: there are hardly more of them than connections. */
  #closeIdle(newest: UserClient): void {
    for (const [key, user] of this.#clients) {
      if (this.#clients.size <= clientsMax) return
      if (user !== newest && user.client.isIdle) this.#close(key)
    }
  }

  #close(key: string): void {
    const user = this.#clients.get(key)
    this.#clients.delete(key)
    for (const { client } of this.#clients.values()) user?.client.shareSeen(client)
    void user?.client.close().finally(user.revoke)
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#leaderLoss.stop()
    await Promise.all([...this.#clients.values()].map(({ client }) => client.close()))
  }

  #create(key: string, caller: Caller | null, login: ClusterLogin | null): UserClient {
    if (caller === null || login !== null) return { client: this.#connect(login ?? {}, true), revoke: () => {} }
    const { token, revoke } = this.#logins.createPass(caller, () => this.#close(key))
    return { client: this.#connect({ token }, false), revoke }
  }
}
