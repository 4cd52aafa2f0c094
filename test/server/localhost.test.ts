// A node that listens at `localhost` is reached by IPv4 and by IPv6.
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { createConnection, type Socket } from 'node:net'
import { networkInterfaces } from 'node:os'
import { join } from 'node:path'
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { silentLog } from '../../lib/node/run/log.ts'
import { listenAt } from '../../lib/server/http/listen.ts'
import { until } from '../helpers/time/awaited.ts'

const own = Object.values(networkInterfaces()).flatMap(all => all ?? [])
const addresses = own.filter(({ address }) => ['127.0.0.1', '::1'].includes(address))

t.test('localhost is both of its addresses', async t => {
  const server = createServer((_request, response) => response.end('here'))
  const other = await listenAt(server, { host: 'localhost', port: 0 }, silentLog)
  t.teardown(() => {
    server.close()
    other?.close()
  })
  const bound = server.address()
  const port = typeof bound === 'object' ? bound?.port : null
  for (const { address, family } of addresses) {
    const response = await fetch(`http://${family === 'IPv6' ? `[${address}]` : address}:${port}`)
    t.equal(await response.text(), 'here', address)
  }
  t.ok(addresses.length > 0)
})

t.test('a node that has stopped has no connection left at either address', async t => {
  const dataDir = join(t.testdir({}), 'n1')
  for (const { address } of addresses) {
    const [port] = await freePorts(1)
    // Other test files share this process, so only the sockets of this port count.
    const accepted: Socket[] = []
    const onAccept = (message: unknown): void => {
      const { socket } = message as { readonly socket: Socket }
      if (socket.localPort === port) accepted.push(socket)
    }
    subscribe('net.server.socket', onAccept)
    t.teardown(() => unsubscribe('net.server.socket', onAccept))
    const store = await startStore({ id: 'n1', listen: `localhost:${port}`, dataDir, ballast: '0', etcdApi: true })
    const socket = createConnection(port!, address)
    t.teardown(() => socket.destroy())
    await once(socket, 'connect')
    await until('the node has accepted the connection', () =>
      accepted.some(each => each.remotePort === socket.localPort)
    )
    // The start of what may be HTTP/2.
    socket.write('PR')
    await store.db.put('key', 'value')
    await store.stop()
    t.equal(accepted.filter(({ destroyed }) => !destroyed).length, 0, address)
    if (!socket.destroy().closed) await once(socket, 'close')
  }
})
