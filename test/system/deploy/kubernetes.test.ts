// The StatefulSet and the Deployment of deploy/kubernetes: their pods as containers of this test, which get another
// address at each start.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { type Test, t } from 'tap'
import { parseAllDocuments } from 'yaml'
import { type Container, ContainerNetwork, noContainers, readImage } from '../../helpers/deploy/containers.ts'
import { compileProgram } from '../../tools/runner/compile.ts'

const deploy = fileURLToPath(new URL('../../../deploy', import.meta.url))
const service = 'stretto.default.svc.cluster.local'

interface PodsSpec {
  readonly template: {
    readonly spec: {
      readonly containers: readonly [
        {
          readonly args: readonly string[]
          readonly env: readonly { readonly name: string; readonly value?: string }[]
          readonly readinessProbe: { readonly httpGet: { readonly path: string } }
          readonly volumeMounts: readonly { readonly name: string; readonly mountPath: string }[]
        }
      ]
      readonly volumes: readonly { readonly name: string; readonly emptyDir?: { readonly sizeLimit: string } }[]
    }
  }
}

interface StatefulSetSpec extends PodsSpec {
  readonly volumeClaimTemplates: readonly [
    { readonly spec: { readonly resources: { readonly requests: { readonly storage: string } } } }
  ]
}

function readManifest(file: string, kind: string): PodsSpec {
  const documents = parseAllDocuments(readFileSync(join(deploy, 'kubernetes', file), 'utf8'))
  const manifests = documents.map(each => each.toJS() as { readonly kind: string; readonly spec: PodsSpec })
  return manifests.find(manifest => manifest.kind === kind)!.spec
}

const statefulSet = readManifest('stretto.yaml', 'StatefulSet') as StatefulSetSpec
const deployment = readManifest('deployment.yaml', 'Deployment')

/** The pods, their volumes and their names in DNS. */
class Pods {
  readonly pods = new Map<string, Container>()
  readonly #network: ContainerNetwork
  readonly #directory: string
  readonly #args: readonly string[]
  readonly #environment: Readonly<Record<string, string>>
  readonly #addresses: Record<string, string> = {}
  #starts = 0

  private constructor(t: Test, { template }: PodsSpec) {
    this.#network = new ContainerNetwork(t, readImage(join(deploy, 'Dockerfile')))
    this.#directory = t.testdir({})
    const { args, env } = template.spec.containers[0]
    this.#args = args
    this.#environment = Object.fromEntries(
      env.flatMap(({ name, value }) => (value === undefined ? [] : [[name, value]]))
    )
    this.#publish()
  }

  static async create(t: Test, spec: PodsSpec): Promise<Pods> {
    const set = new Pods(t, spec)
    const program = await compileProgram('test/helpers/deploy/dns-server.ts')
    const args = [process.execPath, program, join(set.#directory, 'addresses'), service, '7001']
    const dns = spawn('nsenter', [...(await set.#network.inside()), ...args], { stdio: ['ignore', 'pipe', 'inherit'] })
    t.teardown(() => dns.kill('SIGKILL'))
    await once(dns.stdout, 'data')
    return set
  }

  /** Its name is in DNS from then on, as the headless service publishes pods that are not ready. */
  async start(pod: string, { volume: name = pod } = {}): Promise<void> {
    const volume = join(this.#directory, name)
    mkdirSync(volume, { recursive: true })
    chmodSync(volume, 0o777)
    const address = `127.0.3.${++this.#starts}`
    const command = this.#args.map(each => each.replaceAll('$(POD_NAME)', pod).replace('0.0.0.0', address))
    const files = {
      '/etc/hosts': `127.0.0.1 localhost\n${address} ${pod}`,
      '/etc/resolv.conf': 'nameserver 127.0.0.1',
      '/secrets/secret': '0123456789abcdef0123456789abcdef'
    }
    this.pods.set(pod, await this.#network.start({ name: pod, command, environment: this.#environment, files, volume }))
    this.#addresses[pod] = address
    this.#publish()
  }

  async stop(pod: string): Promise<number | null> {
    delete this.#addresses[pod]
    this.#publish()
    return await this.pods.get(pod)!.stop()
  }

  ready(pod: string): Promise<void> {
    return this.pods.get(pod)!.logged('ready')
  }

  /** Whether the readiness probe succeeds for all pods. */
  async probe(): Promise<boolean> {
    const { path } = statefulSet.template.spec.containers[0].readinessProbe.httpGet
    const urls = Object.values(this.#addresses).map(address => `http://${address}:7001${path}`)
    const ask = `Promise.all(${JSON.stringify(urls)}.map(url => fetch(url)))`
    const program = `${ask}.then(all => process.exit(all.every(({ ok }) => ok) ? 0 : 1))`
    return (await this.pods.get('stretto-0')!.run('node', '-e', program)).code === 0
  }

  /** Runs a command of a client in a pod. */
  call(pod: string, ...args: string[]): Promise<{ readonly code: number; readonly out: string }> {
    return this.pods.get(pod)!.run('stretto', ...args, '--endpoints', `ws://${service}:7001`)
  }

  #publish(): void {
    const file = join(this.#directory, 'addresses')
    writeFileSync(`${file}.new`, JSON.stringify(this.#addresses))
    renameSync(`${file}.new`, file)
  }
}

t.test('commands in a pod have a directory for temporary files, which holds as much as the data volume', async t => {
  const { template, volumeClaimTemplates } = statefulSet
  const { containers, volumes } = template.spec
  const mount = containers[0].volumeMounts.find(({ mountPath }) => mountPath === '/tmp')
  const volume = volumes.find(({ name }) => name === mount?.name)
  t.equal(volume?.emptyDir?.sizeLimit, volumeClaimTemplates[0].spec.resources.requests.storage)
})

t.test('pods find each other by DNS, restart one by one, and change in number', { skip: noContainers }, async t => {
  const set = await Pods.create(t, statefulSet)
  const first = ['stretto-0', 'stretto-1', 'stretto-2']
  for (const pod of first) await set.start(pod)
  for (const pod of first) await set.ready(pod)
  t.ok(await set.probe())
  t.match(await set.call('stretto-0', 'put', 'a', 'b'), { code: 0 })

  for (const pod of first.toReversed()) {
    t.equal(await set.stop(pod), 0)
    const other = first.find(each => each !== pod)!
    t.match(await set.call(other, 'put', 'without', pod), { code: 0 }, `the others serve without ${pod}`)
    await set.start(pod)
    await set.ready(pod)
  }

  // One of the first pods returns with an empty volume.
  t.equal(await set.stop('stretto-1'), 0)
  await set.start('stretto-1', { volume: 'new' })
  await set.ready('stretto-1')

  await set.start('stretto-3')
  await set.ready('stretto-3')
  t.match(await set.call('stretto-3', 'get', 'a', '-o', 'value'), { code: 0, out: 'b\n' })
  t.match(await set.call('stretto-0', 'members', 'remove', 'stretto-3'), { code: 0 })
  t.equal(await set.pods.get('stretto-3')!.ended(), 1)
})

t.test('pods without volumes are replaced by others, which keep the data', { skip: noContainers }, async t => {
  const set = await Pods.create(t, deployment)
  const pods = ['a', 'b', 'c'].map(name => `stretto-${name}`)
  for (const pod of pods) await set.start(pod)
  for (const pod of pods) await set.ready(pod)
  t.match(await set.call('stretto-a', 'put', 'a', 'b'), { code: 0 })
  for (const old of pods) {
    const next = `${old}-2`
    await set.start(next)
    await set.ready(next)
    t.equal(await set.stop(old), 0)
  }
  t.match(await set.call('stretto-a-2', 'get', 'a', '-o', 'value'), { code: 0, out: 'b\n' })
})
