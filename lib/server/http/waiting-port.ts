// The port of a node that cannot be built yet, because DNS has not provided its id and address. A platform probes an
// instance from its first second, and kills one that does not answer.
import { createServer, type Server } from 'node:http'
import { serveTls } from '../../network/tls/port.ts'
import type { NodeLog } from '../../node/run/log.ts'
import type { Address } from '../../options/address.ts'
import type { DnsCluster } from '../../options/dns-cluster.ts'
import type { ServerTls } from '../../options/tls-options.ts'
import { notServingError, sendJson } from './reply.ts'

interface WaitingPortOptions {
  readonly listen: Address
  readonly dnsCluster: DnsCluster | null
  readonly tls: ServerTls | null
  readonly insecure: boolean
}

/** Answers health checks until the real server takes over the port. */
export class WaitingPort {
  readonly #server: Server
  readonly #log: NodeLog
  #reasons: readonly string[] = []

  constructor({ listen, dnsCluster, tls, insecure }: WaitingPortOptions, isListenGiven: boolean, log: NodeLog) {
    this.#log = log
    this.#server = createServer(({ url = '' }, response) => {
      const path = url.replace(/\?.*/, '')
      const reasons = this.#reasons
      // An open connection would keep the port from the node.
      response.setHeader('connection', 'close')
      if (path === '/livez') sendJson(response, 200, { live: true })
      else if (path === '/readyz') sendJson(response, 503, { ready: false, reasons })
      else sendJson(response, 503, { error: notServingError(true, reasons).message, code: 'UNAVAILABLE' })
    })
    // The start of the node reports an address that cannot be used.
    this.#server.on('error', () => {})
    this.#server.on('connection', socket => socket.unref())
    if (tls !== null) serveTls(this.#server, tls.credentials, { plaintext: insecure })
    const { port } = listen
    if (isListenGiven) this.#server.listen({ ...listen, exclusive: true })
    // Nodes with given ids may share a machine, where the port may be that of another one.
    else if (!dnsCluster?.hasGivenId && (insecure || tls !== null)) this.#server.listen({ port, exclusive: true })
  }

  report(reason: string): void {
    if (this.#reasons[0] === reason) return
    this.#reasons = [reason]
    this.#log.info({ event: 'waiting', reasons: this.#reasons }, `not ready: ${reason}`)
  }

  /** The address is free when this returns. */
  close(): void {
    this.#server.close()
    this.#server.closeAllConnections()
  }
}
