// The container image and the Compose file: their commands in containers of this test, with a read-only file system.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { t } from 'tap'
import { parse } from 'yaml'
import { type Container, ContainerNetwork, noContainers, readImage } from '../../helpers/deploy/containers.ts'
import { awaited } from '../../helpers/time/awaited.ts'
import { TestAuthority } from '../../helpers/tls/certificates.ts'

const deploy = fileURLToPath(new URL('../../../deploy', import.meta.url))
const image = readImage(join(deploy, 'Dockerfile'))
const options = { skip: noContainers }

t.test('the image runs a node as another user on a read-only file system, and stops in order', options, async t => {
  const network = new ContainerNetwork(t, image)
  const node = await network.start({ name: 'single' })
  await node.healthy()
  t.match(await node.run('id', '-u'), { out: '1000\n' })
  t.match(await node.run('stretto', 'put', 'a', 'b'), { code: 0 })
  t.match(await node.run('stretto', 'get', 'a', '-o', 'value'), { code: 0, out: 'b\n' })
  t.match(await node.run('touch', '/app/x'), { code: 1, out: /Read-only/ })
  t.equal(await node.stop(), 0)
  t.match(node.out, /"event":"stopped","clean":true/)
  t.notMatch(node.out, /EROFS|EACCES|EPERM/)
})

t.test('the health check of the image also reaches a node that only speaks TLS', options, async t => {
  const { cert, key, ca } = await (await TestAuthority.create()).node('n1', { hosts: ['db.example'] })
  const files = { '/tls/cert': cert, '/tls/key': key, '/tls/ca': ca }
  const tls = Object.keys(files).map(file => `--tls-${file.slice(5)}=${file}`)
  const node = await new ContainerNetwork(t, image).start({ name: 'tls', command: [...image.command, ...tls], files })
  await node.healthy()
  t.notMatch(node.out, /"event":"insecure"/)
})

t.test('without --data-dir, the data are in /data too', options, async t => {
  const node = await new ContainerNetwork(t, image).start({ name: 'plain', command: ['start'] })
  await node.logged('ready')
  t.match(await node.run('ls', '/data/n1'), { code: 0, out: /memory/ })
  t.equal(await node.stop(), 0)
})

/** Plays the agent of ECS, and a bucket that prints the signature of each request. */
const platform = `
  const role = { AccessKeyId: 'TASK', SecretAccessKey: 'secret', Token: 'token', Expiration: new Date(Date.now() + 3.6e6) }
  require('node:http').createServer(({ url, headers }, response) => {
    if (url === '/role') response.end(JSON.stringify(role))
    else console.log(headers.authorization)
  }).listen(8000, '127.0.0.1', () => console.log('listening'))`

t.test('the image uses the role of its task for the backup', options, async t => {
  const network = new ContainerNetwork(t, image)
  const services = spawn('nsenter', [...(await network.inside()), process.execPath, '-e', platform])
  t.teardown(() => services.kill('SIGKILL'))
  await awaited('the services of the platform listen', once(services.stdout, 'data'))
  const request = once(services.stdout, 'data')
  const environment = {
    AWS_CONTAINER_CREDENTIALS_FULL_URI: 'http://127.0.0.1:8000/role',
    AWS_ENDPOINT_URL: 'http://127.0.0.1:8000',
    AWS_EC2_METADATA_DISABLED: 'true'
  }
  const command = ['start', '--ephemeral', '--backup-to', 's3://bucket/shop']
  const node = await network.start({ name: 'task', command, environment })
  const first = Promise.race([request, node.ended().then(() => node.out)])
  t.match(String(await awaited('a request to the bucket', first)), /Credential=TASK\//)
})

interface Service {
  readonly hostname: string
  readonly build?: object
  readonly command: readonly string[]
  readonly environment: Readonly<Record<string, string>>
}

const { services } = parse(readFileSync(join(deploy, 'compose', 'compose.yaml'), 'utf8'), { merge: true }) as {
  readonly services: Readonly<Record<string, Service>>
}

t.test('one service of the Compose file builds the image, since parallel builds of a tag can fail', async t => {
  t.equal(Object.values(services).filter(({ build }) => build !== undefined).length, 1)
})

t.test('the services of the Compose file form a cluster', options, async t => {
  const network = new ContainerNetwork(t, image)
  // Each service has an address of its own, as in the network of Compose.
  const addresses = new Map(Object.keys(services).map((name, at) => [name, `127.0.1.${at + 1}`]))
  const hosts = [...addresses].map(([name, address]) => `${address} ${name}`).join('\n')
  const files = { '/etc/hosts': hosts, '/run/secrets/peer-secret': '0123456789abcdef0123456789abcdef' }
  const start = ({ hostname: name, command, environment }: Service): Promise<Container> => {
    const own = command.map(each => each.replace('0.0.0.0', addresses.get(name)!))
    return network.start({ name, command: own, environment, files })
  }
  const nodes = await Promise.all(Object.values(services).map(start))
  await Promise.all(nodes.map(node => node.logged('start')))
  const endpoints = ['--endpoints', [...addresses.keys()].map(name => `ws://${name}:7001`).join(',')]
  t.match(await nodes[0]!.run('stretto', 'put', 'a', 'b', ...endpoints), { code: 0 })
  t.match(await nodes[2]!.run('stretto', 'get', 'a', '-o', 'value', ...endpoints), { code: 0, out: 'b\n' })

  // Each start has a new volume.
  t.equal(await nodes[1]!.stop(), 0)
  nodes[1] = await start(services['n2']!)
  await nodes[1].logged('ready')
  t.match(await nodes[1].run('stretto', 'get', 'a', '-o', 'value', ...endpoints), { code: 0, out: 'b\n' })
  for (const node of nodes) t.equal(await node.stop(), 0)
})
