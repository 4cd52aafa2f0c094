// Real nodes with certificates: a running cluster changes to TLS and to another peer secret without an outage.
import { once } from 'node:events'
import { mkdirSync } from 'node:fs'
import { connect as connectTcp } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { type ConnectionOptions, connect as connectTls, type TLSSocket } from 'node:tls'
import { type Test, t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { type Client, connect } from '../../lib/client/client.ts'
import { makePeerSecret } from '../../lib/options/peer-secret.ts'
import { InProcessNode } from '../helpers/cluster/in-process-node.ts'
import { NodeProcess, RealCluster } from '../helpers/cluster/real-cluster.ts'
import type { RunningNode } from '../helpers/cluster/running-node.ts'
import { until } from '../helpers/time/awaited.ts'
import { CertificateDirectory, TestAuthority } from '../helpers/tls/certificates.ts'

const authority = await TestAuthority.create()
const certificates = new CertificateDirectory()
t.teardown(() => certificates.remove())

async function tlsArgs(id: string): Promise<string[]> {
  const files = certificates.write(id, await authority.node(id))
  return ['--tls-cert', files.cert, '--tls-key', files.key, '--tls-ca', files.ca, '--etcd-api']
}

/** Restarts one node after the other with further arguments, each once the one before serves. */
async function restartAll(cluster: RealCluster<RunningNode>, args: (id: string) => readonly string[]): Promise<void> {
  for (const id of cluster.ids) {
    await cluster.node(id).stop()
    await cluster.start(id, { args: args(id) }).ready()
  }
}

/** Writes and reads until it is stopped, and rejects with the first error. */
class Traffic {
  readonly #db: Client
  readonly #key: string
  readonly #run: Promise<void>
  #stopped = false
  count = 0

  constructor(t: Test, db: Client, key: string) {
    t.teardown(() => void db.close())
    this.#db = db
    this.#key = key
    this.#run = this.#go()
    this.#run.catch(() => {})
  }

  async #go(): Promise<void> {
    for (; !this.#stopped; this.count++) {
      await this.#db.put(this.#key, String(this.count))
      if ((await this.#db.get(this.#key))?.value !== String(this.count)) throw new Error(`lost: ${this.count}`)
      await sleep(5)
    }
  }

  /** Resolves after the next write and read. */
  async next(): Promise<void> {
    const { count } = this
    while (this.count === count) await Promise.race([sleep(5), this.#run])
  }

  async stop(): Promise<number> {
    this.#stopped = true
    await this.#run
    return this.count
  }
}

t.test('a running cluster changes to TLS, another secret and users without an outage', async t => {
  const cluster = await RealCluster.startInProcess(t)
  const next = join(cluster.directory, 'next-secret')
  makePeerSecret(next)
  const args = new Map<string, readonly string[]>()
  for (const id of cluster.ids) args.set(id, [...(await tlsArgs(id)), '--peer-secret-file', next])
  const plain = new Traffic(t, connect(cluster.endpoints, { timeout: '30s' }), 'plain')
  await restartAll(cluster, id => [...args.get(id)!, '--insecure', '--old-peer-secret-file', cluster.secretFile])
  const login = async (name: string): Promise<Client> => {
    const { cert, key } = await authority.client(name)
    return connect(cluster.endpoints, { timeout: '30s', tls: { ca: authority.ca, cert, key } })
  }
  const secure = new Traffic(t, await login('service'), 'secure')
  await secure.next()
  t.ok((await plain.stop()) > 0)
  await restartAll(cluster, id => args.get(id)!)
  await secure.next()
  await t.rejects(cluster.client().get('key'), { code: 'BAD_REQUEST', message: /speaks TLS: write wss:/ })

  const root = await login('root')
  t.teardown(() => void root.close())
  const { auth } = root
  for (const name of ['root', 'service']) await auth.addUser(name, null)
  await auth.addRole('all')
  await auth.grantPermission('all', 'readwrite', { prefix: '' })
  await auth.grantRole('service', 'all')
  await auth.grantRole('root', 'root')
  await auth.enable()
  await secure.next()
  const anonymous = connect(cluster.endpoints, { timeout: '30s', tls: { ca: authority.ca } })
  t.teardown(() => void anonymous.close())
  await t.rejects(anonymous.get('key'), { code: 'UNAUTHENTICATED' })
  await t.rejects(anonymous.cluster.members(), { code: 'UNAUTHENTICATED' })

  const [port] = await freePorts(1)
  const data = ['--data-dir', join(cluster.directory, 'n4'), '--ballast', '0', '--peer-secret-file', next]
  const address = ['--listen', `127.0.0.1:${port}`, '--join', cluster.endpoints.join(',')]
  const joined = new InProcessNode(['--id', 'n4', ...data, ...address, ...(await tlsArgs('n4'))])
  t.teardown(() => joined.stop())
  await joined.ready()
  const members = await root.cluster.members()
  t.equal(members.find(({ id }) => id === 'n4')?.role, 'learner', 'three nodes vote already')
  t.ok((await secure.stop()) > 0)
})

t.test('with TLS a node joins with its certificate, and one without waits for an operator', async t => {
  const [first, second, third] = (await freePorts(3)).map(port => `127.0.0.1:${port}`) as [string, string, string]
  const directory = t.testdir({})
  const start = (id: string, address: string, args: readonly string[]): InProcessNode => {
    const data = join(directory, id)
    mkdirSync(data)
    const node = new InProcessNode(['--id', id, '--listen', address, '--data-dir', data, '--ballast', '0', ...args])
    t.teardown(() => node.stop())
    return node
  }
  // Both protocols, so that a node without a certificate gets as far as to ask.
  await start('n1', first, [...(await tlsArgs('n1')), '--insecure']).ready()
  await start('n2', second, ['--join', first, ...(await tlsArgs('n2'))]).ready()
  const stranger = start('n3', third, ['--join', first])
  const { msg } = await stranger.line(({ msg }) => msg.includes('has not proven'))
  t.match(msg, /has not proven that it belongs to the cluster: .* 'members add n3 127/)
  const db = connect([first], { tls: { ca: authority.ca } })
  t.teardown(() => void db.close())
  const members = await db.cluster.members()
  t.same(
    members.map(({ id, role }) => `${id} ${role}`),
    ['n1 voter', 'n2 learner', 'n3 waiting'],
    'two voters would survive no more than one'
  )
})

t.test('one certificate serves all nodes, also under addresses that it lacks', async t => {
  const ports = await freePorts(3)
  const cluster = ports.map((port, at) => `n${at + 1}=127.0.0.1:${port}`).join(',')
  const files = certificates.write('nodes', await authority.node('nodes', { node: '*', hosts: ['localhost'] }))
  const tls = ['--tls-cert', files.cert, '--tls-key', files.key, '--tls-ca', files.ca]
  const directory = t.testdir({})
  const nodes = ports.map((_, at) => {
    const id = `n${at + 1}`
    const own = ['--id', id, '--cluster', cluster, '--data-dir', join(directory, id), '--ballast', '0']
    const node = new InProcessNode([...own, ...tls])
    t.teardown(() => node.stop())
    return node
  })
  await Promise.all(nodes.map(node => node.ready()))
  // Only the leader knows the members: a client of any node has to reach it at the address that its node names.
  for (const port of ports) {
    const db = connect([`localhost:${port}`], { tls: { ca: authority.ca } })
    t.teardown(() => void db.close())
    t.equal((await db.cluster.members()).length, 3)
  }
})

t.test('an unsuitable certificate ends the start with one line', async t => {
  const args = await tlsArgs('n2')
  const node = new NodeProcess(['--id', 'n1', '--listen', '127.0.0.1:0', '--data-dir', t.testdir({}), ...args])
  t.same(await node.ended, { code: 2, signal: null })
  t.match(node.err, /^stretto start: the certificate in \S+n2\.crt was issued to n2, not to n1\n$/)
})

t.test(
  'a node stops in order while clients that refuse its certificate dial, and others are silent or slow',
  async t => {
    const args = await tlsArgs('n1')
    const [port] = await freePorts(1)
    const data = ['--data-dir', t.testdir({}), '--listen', `127.0.0.1:${port}`, '--ballast', '0']
    const stranger = await TestAuthority.create()
    const dial = (options: ConnectionOptions): TLSSocket =>
      connectTls({ port, host: '127.0.0.1', ...options }).on('error', () => {})
    for (const others of [[], ['http/1.1'], ['h2']]) {
      const node = new NodeProcess(['--id', 'n1', ...data, ...args])
      t.teardown(() => node.kill())
      await node.ready()
      let refusals = 0
      const refuse = (): unknown => dial({ ca: stranger.ca }).on('error', () => refusals++)
      const dialling = setInterval(refuse, 10)
      // It never begins its handshake, or has ended it and asks for nothing.
      const silent =
        others.length === 0 ? [] : [connectTcp(port!, '127.0.0.1'), dial({ ca: authority.ca, ALPNProtocols: others })]
      for (const socket of silent) socket.on('error', () => {})
      const [plain, secure] = silent
      if (plain && secure) await Promise.all([once(plain, 'connect'), once(secure, 'secureConnect')])
      await until('clients that refuse the certificate', () => refusals >= 20)
      for (let at = 0; at < 5; at++) refuse()
      t.same(await node.stop(), { code: 0, signal: null }, others.join())
      clearInterval(dialling)
      t.match(node.lines.at(-1), { event: 'stopped', clean: true })
      for (const socket of silent) socket.destroy()
    }
  }
)
