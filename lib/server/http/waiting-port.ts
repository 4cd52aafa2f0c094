// The port of a node that cannot be built yet, because DNS has not provided its id and address. A platform probes an
// instance from its first second, and kills one that does not answer.
//
// The node cannot take this server over: it listens at the address that DNS provides, and perhaps in another thread.
import { createServer, type Server } from 'node:http'
import { createGuard } from '../../base/process/guard.ts'
import { realEnv } from '../../base/process/real-env.ts'
import { guardListeners } from '../../network/guard-listeners.ts'
import { serveTls } from '../../network/tls/port.ts'
import type { NodeLog } from '../../node/run/log.ts'
import type { DnsCluster } from '../../options/dns-cluster.ts'
import { type GivenOptions, type ServerOptions, serverOptionsOf } from '../../options/options.ts'
import { createFaultLog, notServingError, sendJson } from './reply.ts'

/** Called once if the node has to wait. All options are valid then, but the id and the address are placeholders. */
export type OpenWaitingLog = (options: ServerOptions) => NodeLog | Promise<NodeLog>

/** Logs why the node waits, and answers health checks from the first reason until `close`. */
export class WaitingPort {
  readonly #given: GivenOptions
  readonly #cluster: DnsCluster
  readonly #openLog: OpenWaitingLog
  #opened: { readonly server: Server; readonly log: NodeLog } | null = null
  #reasons: readonly string[] = []

  constructor(given: GivenOptions, cluster: DnsCluster, openLog: OpenWaitingLog) {
    this.#given = given
    this.#cluster = cluster
    this.#openLog = openLog
  }

  /** @throws UsageError for the first invalid option */
  async report(reason: string): Promise<void> {
    if (this.#reasons[0] === reason) return
    this.#reasons = [reason]
    this.#opened ??= await this.#open()
    this.#opened.log.info({ event: 'waiting', reasons: this.#reasons }, `not ready: ${reason}`)
  }

  /** The address is free when this returns. */
  close(): void {
    this.#opened?.server.close()
    this.#opened?.server.closeAllConnections()
  }

  async #open(): Promise<{ server: Server; log: NodeLog }> {
    const { port, hasGivenId } = this.#cluster
    const id = hasGivenId ? undefined : 'unknown'
    const options = await serverOptionsOf(this.#given, { id, address: `127.0.0.1:${port}`, isPlaceholder: !hasGivenId })
    const log = await this.#openLog(options)
    const { listen, tls, insecure } = options
    const server = createServer({ insecureHTTPParser: false }, ({ url = '' }, response) => {
      const path = url.replace(/\?.*/, '')
      const reasons = this.#reasons
      // An open connection would keep the port from the node.
      response.setHeader('connection', 'close')
      if (path === '/livez') sendJson(response, 200, { live: true })
      else if (path === '/readyz') sendJson(response, 503, { ready: false, reasons })
      else sendJson(response, 503, { error: notServingError(true, reasons).message, code: 'UNAVAILABLE' })
    })
    const guard = createGuard(createFaultLog(realEnv(), log))
    guardListeners(server, guard)
    // The start of the node reports an address that cannot be used.
    server.on('error', () => {})
    server.on('connection', socket => socket.unref())
    if (tls !== null) serveTls(server, tls.credentials, { plaintext: insecure, guard })
    if (this.#given.values.has('listen')) server.listen({ ...listen, exclusive: true })
    // Nodes with given ids may share a machine, where the port may be that of another one.
    else if (!hasGivenId && (insecure || tls !== null)) server.listen({ port, exclusive: true })
    return { server, log }
  }
}
