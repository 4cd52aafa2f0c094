// A node with few file descriptors refuses further clients, and keeps serving earlier ones, peers and probes.
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { get } from 'node:https'
import { connect as connectTcp } from 'node:net'
import { join } from 'node:path'
import { t } from 'tap'
import { WebSocket } from 'ws'
import { connect } from '../../lib/client/client.ts'
import { grpcCode } from '../../lib/etcd/errors.ts'
import { GrpcClient } from '../../lib/etcd/import/grpc-client.ts'
import { healthRequest, healthResponse } from '../../lib/etcd/services/health-service.ts'
import { authenticateRequest, authenticateResponse, putRequest, putResponse } from '../../lib/etcd/wire/messages.ts'
import { connectionLimitsFor } from '../../lib/server/http/connection-limits.ts'
import { builtProgram } from '../helpers/cluster/built-program.ts'
import { freeBasePort } from '../helpers/cluster/free-base-port.ts'
import { InProcessNode } from '../helpers/cluster/in-process-node.ts'
import { NodeProcess } from '../helpers/cluster/real-cluster.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { awaited, until } from '../helpers/time/awaited.ts'
import { CertificateDirectory, TestAuthority } from '../helpers/tls/certificates.ts'

const descriptors = 128
const limits = connectionLimitsFor(descriptors)
const lowerLimit = `import { execSync } from 'node:child_process'; execSync('prlimit --nofile=${descriptors} --pid ' + process.pid)`
const limitedProgram = ['--import', `data:text/javascript,${lowerLimit}`, builtProgram]
const skip = spawnSync('prlimit').status !== 0 && 'needs prlimit'

t.test('leaked clients of every kind leave room for files, peers and probes', { skip }, async t => {
  const directory = t.testdir({})
  const authority = await TestAuthority.create()
  const certificates = new CertificateDirectory()
  t.teardown(() => certificates.remove())
  const argumentsOf = async (id: string, port: number): Promise<string[]> => {
    const { cert, key, ca } = certificates.write(id, await authority.node(id))
    const place = ['--id', id, '--listen', `127.0.0.1:${port}`, '--data-dir', join(directory, id), '--ballast', '0']
    return [...place, '--tls-cert', cert, '--tls-key', key, '--tls-ca', ca, '--etcd-api']
  }
  // The second port stays unused for long, so it must be one that the system gives to no other socket.
  const port = await freeBasePort(2)
  const address = `127.0.0.1:${port}`
  const node = new NodeProcess(await argumentsOf('n1', port), limitedProgram)
  t.teardown(() => node.kill())
  await node.ready()

  const tls = { ca: (await authority.node('n1')).ca }
  const statusOf = async (path: string): Promise<number | undefined> => {
    const request = get(`https://${address}${path}`, { ...tls, agent: false })
    const [response] = (await awaited(path, once(request, 'response'))) as [IncomingMessage]
    return response.resume().statusCode
  }
  const upgrade = (path: string) => awaited(path, once(new WebSocket(`wss://${address}${path}`, tls), 'open'))
  const connectEtcd = (): GrpcClient => {
    const client = new GrpcClient(`https://${address}`, tls)
    t.teardown(() => client.close())
    return client
  }
  const put = (client: GrpcClient) => client.call('KV/Put', [putRequest, putResponse], { key: Buffer.from('a') })

  const clients = Array.from({ length: limits.link }, () => connect([`wss://${address}`], { tls, timeout: '4m' }))
  t.teardown(() => Promise.all(clients.map(client => client.close())))
  await Promise.all(clients.map(client => client.get('a')))
  await t.rejects(upgrade('/v1'), { message: /503/ })
  t.match(await node.line(({ event }) => event === 'connections'), { kind: 'link', limit: 32 })

  const etcdClients = Array.from({ length: limits.http }, connectEtcd)
  await Promise.all(etcdClients.map(put))
  const refusal = { code: grpcCode.unavailable, message: /which is the limit/ }
  await t.rejects(put(connectEtcd()), refusal)
  await t.rejects(connectEtcd().call('Auth/Authenticate', [authenticateRequest, authenticateResponse], {}), refusal)
  await t.rejects(upgrade('/v3/watch'), { message: /503/ })
  t.equal(await statusOf('/v1/kv/a'), 503)

  const silent = Array.from({ length: 2 * descriptors }, () => connectTcp(port, '127.0.0.1').on('error', () => {}))
  await until('the silent connections', () => silent.every(({ connecting }) => !connecting))
  for (const path of ['/livez', '/readyz', '/health', '/status', '/metrics']) t.equal(await statusOf(path), 200, path)
  t.match(await connectEtcd().call('Health/Check', [healthRequest, healthResponse], {}), { status: 1 })

  const joiner = new InProcessNode([...(await argumentsOf('n2', port + 1)), '--join', address, '--learner'])
  t.teardown(() => joiner.stop())
  await t.resolves(joiner.ready(), 'another node joins')
  await t.resolves(Promise.all([clients[0]!.put('a', ''), ...etcdClients.map(put)]), 'earlier clients are served')

  const { ca } = certificates.write('operator', await authority.node('n1'))
  const connection = ['--endpoints', `wss://${address}`, '--tls-ca', ca, '--timeout', '4m']
  for (const command of ['members list', 'transfer-leader n1', 'plan members remove n2', 'members remove n2'])
    t.match(await runCommand([...command.split(' '), ...connection]), { code: 0 }, `an operator can run ${command}`)

  etcdClients[0]!.close()
  await until('room for another client', async () => (await statusOf('/v1/kv/a')) === 200)
  t.notMatch(JSON.stringify(node.lines), /EMFILE/)
})
