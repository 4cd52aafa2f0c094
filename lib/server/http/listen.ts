// Starts to listen, logs later errors of the socket, and finds out whether other machines can reach it.
import type { Server } from 'node:http'
import { createServer, type Server as Listener } from 'node:net'
import { StrettoError } from '../../base/errors/errors.ts'
import { systemErrorCode } from '../../base/errors/usage-error.ts'
import { addNodeListener } from '../../base/process/listening-ports.ts'
import type { NodeLog } from '../../node/run/log.ts'
import { type Address, isLoopback, parseAddress } from '../../options/address.ts'
import type { ServerOptions } from '../../options/options.ts'

/**
 * Listens at the address. It may resolve with a second listener, which the caller closes: `localhost` has an IPv4 and
 * an IPv6 address, and clients may try only one. Rejects with a system error if the address cannot be used.
 */
export async function listenAt(server: Server, { host, port }: Address, log: NodeLog): Promise<Listener | null> {
  const report = (error: Error): void => log.error({ event: 'http', err: error }, error.message)
  await listen(server, port, host)
  server.on('error', report)
  const bound = server.address()
  if (host !== 'localhost' || typeof bound !== 'object' || bound === null) return null
  const other = createServer(socket => server.emit('connection', socket))
  try {
    await listen(other, bound.port, bound.family === 'IPv6' ? '127.0.0.1' : '::1')
    return other.on('error', report)
  } catch (error) {
    // This machine has only one of the two.
    if (['EADDRNOTAVAIL', 'EAFNOSUPPORT'].includes(String(systemErrorCode(error)))) return null
    server.close()
    throw error
  }
}

function listen(server: Listener, port: number, host: string): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once('error', reject)
    // A server that is closed while the name of its host is looked up emits nothing else.
    server.once('close', () => reject(new StrettoError('STOPPED', 'the port is closed', { fate: 'not-applied' })))
    // Workers of node:cluster would share the port without a word, and each would have a cluster of its own.
    server.listen({ port, host, exclusive: true }, () => {
      server.off('error', reject)
      addNodeListener(server)
      resolve()
    })
  })
}

/**
 * Why other machines cannot reach a node that listens at `bound`, though its address is meant for them; null if nothing
 * shows that. Debian and Ubuntu give the name of a machine a loopback address in /etc/hosts.
 */
export function loopbackFinding(
  { listen, advertise }: Pick<ServerOptions, 'listen' | 'advertise'>,
  bound: string
): string | null {
  if (!isLoopback(bound) || isLoopback(parseAddress(advertise).host)) return null
  const reason = isLoopback(listen.host)
    ? `this node listens at ${bound}, where others cannot reach ${advertise}`
    : `${listen.host} is ${bound} on this machine, where others cannot reach it`
  return `${reason}: add --listen 0.0.0.0:${listen.port}`
}
