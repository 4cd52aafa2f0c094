// The API server of Kubernetes keeps its objects in three nodes through the loss of their leader, and accepts the
// manifests of deploy/. Everything listens on the loopback address, and no controller or kubelet runs.
import { spawn, spawnSync } from 'node:child_process'
import { generateKeyPairSync } from 'node:crypto'
import { once } from 'node:events'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import type { IncomingMessage } from 'node:http'
import { request } from 'node:https'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { json } from 'node:stream/consumers'
import { type Test, t } from 'tap'
import { parseAllDocuments } from 'yaml'
import { freePorts } from '../../../bin/support/cluster/local-cluster.ts'
import { RealCluster } from '../../helpers/cluster/real-cluster.ts'
import { until } from '../../helpers/time/awaited.ts'
import { CertificateDirectory, TestAuthority } from '../../helpers/tls/certificates.ts'
import { root } from '../../tools/runner/compile.ts'

const skip = spawnSync('kube-apiserver', ['--version']).error === undefined ? false : 'kube-apiserver is not installed'

interface ApiObject {
  readonly apiVersion: string
  readonly kind: string
  readonly metadata: { readonly name: string; readonly resourceVersion?: string }
  readonly items?: readonly ApiObject[]
  readonly message?: string
}

interface Answer {
  readonly status: number
  readonly body: ApiObject
  readonly warning: string | undefined
}

/** Starts an API server on these nodes, and waits until it is ready. It ends with the test. */
async function startApiServer(t: Test, endpoints: readonly string[]) {
  const directory = new CertificateDirectory()
  const authority = await TestAuthority.create()
  const files = directory.write('server', await authority.node('server'))
  const administrator = await authority.client('administrator')
  const signingKey = directory.file('signing.key')
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  writeFileSync(signingKey, privateKey.export({ type: 'sec1', format: 'pem' }))
  const [port] = await freePorts(1)
  const flags = {
    'etcd-servers': endpoints.map(address => `http://${address}`).join(','),
    'bind-address': '127.0.0.1',
    'advertise-address': '127.0.0.1',
    // The reconciler refuses a loopback address.
    'endpoint-reconciler-type': 'none',
    'secure-port': port,
    'tls-cert-file': files.cert,
    'tls-private-key-file': files.key,
    'client-ca-file': files.ca,
    'service-account-issuer': 'https://127.0.0.1',
    'service-account-key-file': signingKey,
    'service-account-signing-key-file': signingKey,
    'service-cluster-ip-range': '10.0.0.0/24'
  }
  const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`)
  const child = spawn('kube-apiserver', args, { stdio: ['ignore', 'ignore', 'pipe'] })
  const ended = once(child, 'close')
  let log = ''
  child.stderr.setEncoding('utf8').on('data', (text: string) => (log = (log + text).slice(-4_000)))
  t.teardown(async () => {
    child.kill('SIGKILL')
    await ended
    directory.remove()
  })

  const open = (method: string, path: string, body?: object): Promise<IncomingMessage> =>
    new Promise((resolve, reject) => {
      const headers = { 'content-type': 'application/json' }
      request({ host: '127.0.0.1', port, method, path, headers, agent: false, ...administrator }, resolve)
        .on('error', reject)
        .end(JSON.stringify(body))
    })
  const call = async (method: string, path: string, body?: object): Promise<Answer> => {
    const response = await open(method, path, body)
    const { statusCode, headers } = response
    return { status: statusCode!, body: (await json(response)) as ApiObject, warning: headers.warning }
  }
  const isOk = async (path: string): Promise<boolean> => {
    if (child.exitCode !== null) throw new Error(`the API server has ended:\n${log}`)
    const response = await open('GET', path).catch(() => null)
    return response?.resume().statusCode === 200
  }
  await until('the API server', async () => (await isOk('/readyz')) && (await isOk('/api/v1/namespaces/default')))
  return { open, call, isOk }
}

function collectionOf({ apiVersion, kind }: ApiObject): string {
  return `${apiVersion.includes('/') ? '/apis' : '/api'}/${apiVersion}/namespaces/default/${kind.toLowerCase().replace(/y$/, 'ie')}s`
}

function configMap(name: string): ApiObject {
  return { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name } }
}

t.test('kube-apiserver runs on three nodes', { skip }, async t => {
  const cluster = await RealCluster.start(t, { args: ['--etcd-api'] })
  const { open, call, isOk } = await startApiServer(t, cluster.endpoints)

  await t.test('it accepts each manifest without a warning, and refuses a wrong one', async t => {
    const directory = join(root, 'deploy/kubernetes')
    const validate = (manifest: ApiObject): Promise<Answer> =>
      call('POST', `${collectionOf(manifest)}?fieldValidation=Strict&dryRun=All`, manifest)
    for (const file of readdirSync(directory)) {
      for (const document of parseAllDocuments(readFileSync(join(directory, file), 'utf8'))) {
        const manifest = document.toJS() as ApiObject
        const { status, body, warning } = await validate(manifest)
        t.strictSame([status, body.message, warning], [201, undefined, undefined], `${manifest.kind} of ${file}`)
        const misspelt = await validate({ ...manifest, specs: {} } as ApiObject)
        t.match(misspelt, { status: 400, body: { message: /unknown field "specs"/ } })
      }
    }
  })

  await t.test('the loss of the leader loses no object, and leaves no gap in a watch', async t => {
    const collection = collectionOf(configMap(''))
    const list = (): Promise<ApiObject> =>
      until('a list', () => call('GET', collection).then(({ status, body }) => status === 200 && body))
    const watch = async ({ metadata }: ApiObject) => {
      const response = await open('GET', `${collection}?watch=true&resourceVersion=${metadata.resourceVersion}`)
      t.teardown(() => void response.destroy())
      const events: string[] = []
      createInterface({ input: response })
        .on('error', () => {})
        .on('line', line => {
          const { type, object } = JSON.parse(line) as { readonly type: string; readonly object: ApiObject }
          if (type !== 'ERROR') events.push(`${type} ${object.metadata.name}`)
        })
      return { events, response }
    }
    const first = await watch(await list())

    // A request that the kill interrupts may fail, and then may or may not have been applied.
    const acknowledged: string[] = []
    const writing = new AbortController()
    let number = 0
    const write = async (): Promise<void> => {
      while (!writing.signal.aborted) {
        const name = `object-${number++}`
        if ((await call('POST', collection, configMap(name))).status === 201) acknowledged.push(name)
      }
    }
    const writers = Promise.all([write(), write(), write()])
    await until('objects before the kill', () => first.events.length >= 30)
    const leader = await cluster.leader()
    await cluster.node(leader.id).kill()
    await cluster.leader(leader.term)
    const enough = acknowledged.length + 30
    await until('objects after the kill', () => acknowledged.length >= enough)
    writing.abort()
    await writers

    const listed = await list()
    const versionOf = ({ metadata }: ApiObject): number => Number(metadata.resourceVersion)
    const objects = listed.items!.toSorted((a, b) => versionOf(a) - versionOf(b))
    const names = objects.map(({ metadata }) => metadata.name)
    const lost = acknowledged.filter(name => !names.includes(name))
    t.strictSame(lost, [], 'each acknowledged object is listed')
    const stored = await cluster.client().count({ prefix: '/registry/configmaps/default/' })
    t.ok(stored >= names.length, 'the objects are in the cluster')
    // After a long election the API server ends its watches, as it does with etcd, and their clients list again.
    await until('the watch', () => first.events.length >= names.length || first.response.complete)
    const added = names.map(name => `ADDED ${name}`).slice(0, first.events.length)
    t.strictSame(first.events.slice(0, names.length), added, 'the watch has each object once and in order')

    const second = await watch(listed)
    const change = (): Promise<Answer> => call('PUT', `${collection}/${names[0]}`, { ...objects[0], data: { a: 'b' } })
    t.equal((await change()).status, 200)
    t.equal((await change()).status, 409, 'a change of an outdated version is refused')
    await until('the change in a new watch', () => second.events.includes(`MODIFIED ${names[0]}`))
    await until('the readiness of the API server', () => isOk('/readyz'))
  })
})
