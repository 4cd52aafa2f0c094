// The guards hold in a process whose application has weakened the defaults of Node for some other service.
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readdirSync, statSync, writeFileSync } from 'node:fs'
import { createSecureServer } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { dirname, join } from 'node:path'
import type { SecureContextOptions } from 'node:tls'
import { promisify } from 'node:util'
import { type Test, t } from 'tap'
import { freePorts } from '../../../bin/support/cluster/local-cluster.ts'
import { builtProgram } from '../../helpers/cluster/built-program.ts'
import { CertificateDirectory, TestAuthority } from '../../helpers/tls/certificates.ts'

const directory = new CertificateDirectory()
t.teardown(() => directory.remove())
const [ours, theirs] = [await TestAuthority.create(), await TestAuthority.create()]
const n1 = await ours.node('n1')
const files = directory.write('n1', n1)
const foreign = await theirs.node('n1')
const otherName = await ours.node('n1', { hosts: ['elsewhere.test'] })
const library = `const { connect } = require(${JSON.stringify(join(dirname(builtProgram), '../dist/lib/index.js'))})
  const { startStore } = require(${JSON.stringify(join(dirname(builtProgram), '../dist/lib/embedded/embed.js'))})`

const weakened = directory.file('weakened.cjs')
writeFileSync(
  weakened,
  `process.env.NODE_TLS_REJECT_UNAUTHORIZED = '0'
  process.umask(0)
  const tls = require('node:tls')
  tls.checkServerIdentity = () => undefined
  tls.DEFAULT_MIN_VERSION = 'TLSv1'
  tls.DEFAULT_CIPHERS = 'ALL:eNULL:@SECLEVEL=0'
  require('node:https').globalAgent.options.rejectUnauthorized = false`
)
const carelessDispatcher = directory.file('dispatcher.cjs')
writeFileSync(
  carelessDispatcher,
  `new Headers()
  for (const key of [1, 2].map(version => Symbol.for('undici.globalDispatcher.' + version))) {
    const Agent = globalThis[key]?.constructor
    if (Agent?.name === 'Agent') globalThis[key] = new Agent({ connect: { rejectUnauthorized: false } })
  }`
)

/** Runs Node with the weakened defaults, and returns all that it has printed. */
async function run(args: readonly string[], variables: Readonly<Record<string, string>> = {}): Promise<string> {
  // The AWS SDK must see only the variables of the test, and must never ask the metadata service of a real machine.
  const env = { HOME: directory.path, AWS_EC2_METADATA_DISABLED: 'true', NODE_NO_WARNINGS: '1', ...variables }
  const options = ['--insecure-http-parser', '--require', weakened, ...args]
  const { stdout, stderr } = await promisify(execFile)(process.execPath, options, { env }).catch(
    (error: { stdout: string; stderr: string }) => error
  )
  return stdout + stderr
}

/** A server on loopback that counts the requests that reach it, and refuses each. */
async function serve(t: Test, options: SecureContextOptions) {
  const server = createSecureServer({ ...options, allowHTTP1: true }, (_, response) => {
    seen.requests++
    response.writeHead(403).end()
  })
  const seen = { requests: 0, address: '' }
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void server.close())
  seen.address = `127.0.0.1:${(server.address() as AddressInfo).port}`
  return seen
}

const unsafeServers: Readonly<Record<string, SecureContextOptions>> = {
  'another CA': foreign,
  'another name': otherName,
  'another name, with sessions of TLS 1.2': { ...otherName, maxVersion: 'TLSv1.2' },
  'TLS 1.1': { ...n1, minVersion: 'TLSv1', maxVersion: 'TLSv1.1', ciphers: 'ALL:@SECLEVEL=0' },
  'no encryption': { ...n1, maxVersion: 'TLSv1.2', ciphers: 'eNULL:@SECLEVEL=0' }
}

t.test('a client sends nothing to an unsafe server, with its own CA and with those of the process', async t => {
  const servers = await Promise.all(Object.values(unsafeServers).map(options => serve(t, options)))
  const dialAll = (tls: object | undefined): string => `${library}
    for (const address of ${JSON.stringify(servers.map(({ address }) => address))}) {
      const db = connect(['wss://' + address], { tls: ${JSON.stringify(tls)}, timeout: '60s' })
      db.ready().catch(error => console.log(error.message)).finally(() => db.close())
    }`
  const theirCa = directory.write('foreign', foreign).ca
  t.match(await run(['-e', dialAll({ ca: ours.ca })], { NODE_EXTRA_CA_CERTS: theirCa }), 'issued by another CA')
  t.match(await run(['-e', dialAll(undefined)], { NODE_EXTRA_CA_CERTS: files.ca }), 'issued for another name')
  const status = [builtProgram, 'status', '--timeout', '60s', '--endpoints']
  const all = servers.map(({ address }) => `wss://${address}`).join()
  t.match(await run([...status, all, '--tls-ca', files.ca]), /certificate|TLS/)
  t.match(await run([...status, all], { NODE_EXTRA_CA_CERTS: files.ca }), /certificate|TLS/)
  t.same(
    servers.map(({ requests }) => requests),
    [0, 0, 0, 0, 0]
  )
})

t.test('an import sends nothing to an etcd of another CA', async t => {
  const etcd = await serve(t, foreign)
  const args = [builtProgram, 'import', '--from-etcd', `https://${etcd.address}`, '--endpoints', etcd.address]
  for (const variables of [{}, { ETCDCTL_CACERT: files.ca }]) t.match(await run(args, variables), 'no endpoint of etcd')
  t.equal(etcd.requests, 0)
})

const bucketAt = (address: string) => ({
  AWS_ENDPOINT_URL: `https://${address}`,
  AWS_ACCESS_KEY_ID: 'key',
  AWS_SECRET_ACCESS_KEY: 'secret',
  NODE_EXTRA_CA_CERTS: files.ca
})
const listBucket = [builtProgram, 'snapshot', 'list', 's3://bucket']

t.test('no request reaches an unsafe bucket, also through a dispatcher that accepts any certificate', async t => {
  const safe = await serve(t, n1)
  t.match(await run(listBucket, bucketAt(safe.address)), 'refused GET: 403', 'a private CA can be named')
  const check = async ([name, options]: [string, SecureContextOptions]): Promise<void> => {
    const bucket = await serve(t, options)
    const printed = await run(['--require', carelessDispatcher, ...listBucket], bucketAt(bucket.address))
    t.match(printed, name === 'another CA' ? /another CA; .* NODE_EXTRA_CA_CERTS/ : /cannot be reached/, name)
    t.equal(bucket.requests, 0, name)
  }
  await Promise.all(Object.entries(unsafeServers).map(check))
})

t.test('no request for credentials reaches a server of another CA', async t => {
  const service = await serve(t, foreign)
  const url = `https://${service.address}`
  writeFileSync(directory.file('identity'), 'identity')
  const role = {
    AWS_ROLE_ARN: 'arn:aws:iam::123456789012:role/r',
    AWS_WEB_IDENTITY_TOKEN_FILE: directory.file('identity')
  }
  t.match(
    await run(listBucket, { AWS_ENDPOINT_URL: url, AWS_REGION: 'eu-west-1', ...role }),
    'there are no credentials'
  )
  const container = { AWS_ENDPOINT_URL: url, AWS_CONTAINER_CREDENTIALS_FULL_URI: url }
  t.match(await run(listBucket, container), 'remove NODE_TLS_REJECT_UNAUTHORIZED=0')
  t.equal(service.requests, 0)
})

t.test('an embedded node keeps its guards', async t => {
  const [port] = await freePorts(1)
  const dataDir = directory.file('data')
  // A platform creates its volumes like this.
  mkdirSync(dataDir, { mode: 0o755 })
  const options = { id: 'n1', dataDir, listen: `127.0.0.1:${port}`, ballast: '0', tls: files }
  const program = `${library}
    const ask = (options, request) => new Promise(resolve => {
      const socket = require('node:tls').connect(${port}, '127.0.0.1', options, () => socket.write(request))
      socket.on('error', () => resolve('refused')).on('data', text => resolve(String(text).split(' ')[1]))
    })
    const head = 'GET /livez HTTP/1.1\\r\\nHost: 127.0.0.1\\r\\n'
    Object.defineProperty(Object.prototype, 'insecure', { value: true, writable: true, configurable: true })
    startStore(${JSON.stringify(options)}).then(async store => {
      delete Object.prototype.insecure
      await store.db.put('key', 'value', { timeout: '60s' })
      console.log(JSON.stringify({
        plain: (await fetch('http://127.0.0.1:${port}/livez')).status,
        usual: await ask({}, head + '\\r\\n'),
        old: await ask({ maxVersion: 'TLSv1.1' }, head + '\\r\\n'),
        unencrypted: await ask({ maxVersion: 'TLSv1.2', ciphers: 'eNULL:@SECLEVEL=0' }, head + '\\r\\n'),
        ambiguous: await ask({}, head + 'Content-Length: 5\\r\\nTransfer-Encoding: chunked\\r\\n\\r\\n0\\r\\n\\r\\n')
      }))
      await store.stop()
    })`
  const answers = { plain: 426, usual: '200', old: 'refused', unencrypted: 'refused', ambiguous: '400' }
  t.equal(await run(['-e', program]), `${JSON.stringify(answers)}\n`)
  const isShared = (name: string): boolean => (statSync(join(dataDir, name)).mode & 0o077) !== 0
  t.ok(readdirSync(dataDir).includes('log'))
  t.strictSame(readdirSync(dataDir).filter(isShared), [], 'other users can read nothing that it has created')
})

t.test('a node sends nothing to a peer of another CA', async t => {
  const peer = await serve(t, await theirs.node('n2'))
  const [port] = await freePorts(1)
  const cluster = { n1: `127.0.0.1:${port}`, n2: peer.address }
  const options = { id: 'n1', dataDir: directory.file('peer'), cluster, ballast: '0', tls: files }
  const program = `${library}
    const hear = (...parts) => {
      if (!JSON.stringify(parts).includes('issued by another CA')) return
      console.log('refused')
      process.kill(process.pid, 'SIGKILL')
    }
    setTimeout(() => process.kill(process.pid, 'SIGKILL'), 120_000)
    startStore({ ...${JSON.stringify(options)}, log: { debug: hear, info: hear, warn: hear, error: hear } })`
  t.match(await run(['-e', program]), /^refused$/m)
  t.equal(peer.requests, 0)
})
