// The session of the client of `startStore`, which can change its login and follow its node into another cluster.
import { refuseInput } from '../base/errors/errors.ts'
import { loginOf } from '../client/auth/login.ts'
import { resetSeen } from '../client/connection/seen-state.ts'
import { KvSessionClient } from '../client/kv-session-client.ts'
import type { ClientParts, SessionOptions } from '../client/session-client.ts'
import { withOwnReplica } from './own-replica.ts'

/** What all namespaces of `store.db` share. */
export class StoreSession extends KvSessionClient {
  /** Called with each call of the application. */
  onCall: (() => void) | null = null
  readonly #hasLoginFile: boolean

  constructor(parts: ClientParts, endpoints: readonly string[], options: SessionOptions) {
    super(withOwnReplica(parts), endpoints, options)
    this.#hasLoginFile = parts.net.login !== undefined
  }

  /** Logs in with another token from now on. Pending calls continue on the new connections. */
  setToken(token: string): void {
    if (this.#hasLoginFile) refuseInput('this store reads its login from a file: write the new token to tokenFile')
    Object.assign(this.hello, loginOf({ token }))
    // A connection keeps the login of its hello, which it sends before it is ready.
    this.context.connections.closeEach('the client has a new token')
  }

  /**
   * Forgets what the client has seen of its cluster, which allows it to follow its node into the next one. Call it only
   * if the cluster has ended with all its writes in the backup.
   */
  leaveCluster(): void {
    resetSeen(this.context, 0, 0)
  }

  /** Each call begins with this check, and so does each range and watch. */
  override refuseIfClosed(): void {
    this.onCall?.()
    super.refuseIfClosed()
  }
}
