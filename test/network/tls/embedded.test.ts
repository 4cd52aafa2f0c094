// Embedded nodes with TLS: they authenticate by certificate, and the files are one option.
import { once } from 'node:events'
import { connect as connectSocket, Socket } from 'node:net'
import { t } from 'tap'
import { freePorts } from '../../../bin/support/cluster/local-cluster.ts'
import { connect } from '../../../lib/client/client.ts'
import { type EmbeddedStore, startStore } from '../../../lib/embedded/embed.ts'
import { awaited } from '../../helpers/time/awaited.ts'
import { CertificateDirectory, TestAuthority } from '../../helpers/tls/certificates.ts'

const directory = new CertificateDirectory()
t.teardown(() => directory.remove())
const authority = await TestAuthority.create()

t.test('a cluster without a peer secret', async t => {
  const ports = await freePorts(2)
  const cluster = Object.fromEntries(ports.map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`]))
  const start = async (id: string): Promise<EmbeddedStore> => {
    const tls = directory.write(id, await authority.node(id))
    return await startStore({ id, cluster, dataDir: directory.file(id), ballast: '0', tls, timeout: '3m' })
  }
  const nodes = await Promise.all(Object.keys(cluster).map(start))
  t.teardown(() => Promise.all(nodes.map(node => node.stop())))
  await nodes[0]!.db.put('key', 'value')
  t.equal((await nodes[1]!.db.get('key'))?.value, 'value')
  const db = connect(Object.values(cluster), { tls: { ca: authority.ca }, timeout: '3m' })
  t.teardown(() => db.close())
  t.equal((await db.get('key'))?.value, 'value')
})

t.test('a rejected start leaves no timer, which would keep the process alive', async t => {
  const tls = directory.write('n1', await authority.node('n1'))
  const timers = (): number => process.getActiveResourcesInfo().filter(name => name === 'Timeout').length
  const before = timers()
  await t.rejects(startStore({ id: 'n1', dataDir: directory.file('none'), tls, timeout: 'soon' }), {
    code: 'BAD_REQUEST'
  })
  t.ok(timers() <= before)
})

t.test('a connection that sends nothing does not delay the end', async t => {
  const [port] = await freePorts(1)
  const tls = directory.write('n1', await authority.node('n1'))
  const options = { id: 'n1', listen: `127.0.0.1:${port}`, dataDir: directory.file('silent'), ballast: '0' }
  const node = await startStore({ ...options, tls, etcdApi: true })
  // Only the end of the node can close the connection now.
  t.intercept(Socket.prototype, 'setTimeout', { value: () => {} })
  const silent = connectSocket(port!, '127.0.0.1')
  silent.on('error', () => {})
  await once(silent, 'connect')
  await t.resolves(awaited('the end of the node', node.stop()))
  silent.destroy()
})

t.test('errors name the options as in JavaScript', async t => {
  const { cert } = directory.write('n1', await authority.node('n1'))
  const options = { id: 'n1', dataDir: directory.file('none') }
  const incomplete: object = { ...options, tls: { cert } }
  await t.rejects(startStore(incomplete as never), { message: /: add `tls.key` and `tls.ca`$/ })
  const misspelt: object = { ...options, tls: { crt: cert } }
  await t.rejects(startStore(misspelt as never), { message: "unknown option 'tls.crt': did you mean 'tls.cert'?" })
})
