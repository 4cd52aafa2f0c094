// Runs the program of each recipe as the manual has it, through a deploy and through the worst case that it names.
// Each instance has its own address, host name and /tmp/stretto, in a network that only this test uses.
import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { get } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { type Test, t } from 'tap'
import { ContainerNetwork, noContainers, readImage } from '../../helpers/deploy/containers.ts'
import { until } from '../../helpers/time/awaited.ts'

const root = fileURLToPath(new URL('../../..', import.meta.url))

class Instance {
  out = ''
  readonly #child: ChildProcess
  readonly #socket: string
  readonly #closed: Promise<unknown>

  constructor(child: ChildProcess, socket: string) {
    this.#child = child
    this.#socket = socket
    this.#closed = once(child, 'close')
    for (const stream of [child.stdout!, child.stderr!]) stream.on('data', data => (this.out += data))
  }

  /** The body of the answer; null unless its status is 200. */
  get(path: string): Promise<string | null> {
    if (this.#child.exitCode !== null) throw new Error(`the instance has ended: ${this.out}`)
    return new Promise(resolve => {
      const options = { socketPath: this.#socket, path, agent: false }
      const request = get(options, answer => resolve(answer.statusCode === 200 ? text(answer) : null))
      request.on('error', () => resolve(null))
    })
  }

  async passes(path: string): Promise<void> {
    await until(`the check of ${path}`, async () => (await this.get(path)) !== null)
  }

  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<number | null> {
    this.#child.kill(signal)
    await this.#closed
    return this.#child.exitCode
  }
}

async function setUp(t: Test, name: string) {
  const page = readFileSync(join(root, `docs/guides/${name}.md`), 'utf8')
  const directory = t.testdir({
    'app.mjs': /```js app.mjs\n(.*?)```/s.exec(page)![1]!,
    hosts: '',
    backup: {},
    bakcup: {}
  })
  // The package of the repository would also answer to the name `stretto`.
  writeFileSync(join(directory, 'package.json'), '{}')
  mkdirSync(join(directory, 'node_modules/stretto'), { recursive: true })
  const inside = await new ContainerNetwork(t, readImage(join(root, 'deploy/Dockerfile'))).inside()
  const env = {
    PATH: process.env['PATH'],
    PEER_SECRET: 'a'.repeat(64),
    BACKUP_KEY: 'b'.repeat(64),
    BACKUP_URL: 'file:///mnt/backup'
  }
  const bridge = spawnSync('nsenter', [...inside, 'ip', 'link', 'add', 'name', 'bridge', 'up', 'type', 'bridge'])
  t.equal(bridge.status, 0, 'the network has a bridge')
  const [, holder] = inside
  const argumentsOf = (host: string, script: string): string[] => {
    const steps = `hostname ${host}
      ip link add name eth0 up type veth peer name veth$$ netns ${holder}
      nsenter --target ${holder} --net ip link set veth$$ master bridge up
      ip address add ${host.replaceAll('-', '.')}/24 dev eth0
      ip link set eth0 address 02:00:00:00:00:${host.split('-')[3]!.padStart(2, '0')}
      ip link set lo up
      mount --bind hosts /etc/hosts
      mount --bind . /mnt
      mount --bind ${root} /mnt/node_modules/stretto
      mkdir -p /tmp/stretto
      mount -t tmpfs tmpfs /tmp/stretto
      cd /mnt
      ${script}`
    return [...inside, `--wd=${directory}`, 'unshare', '--net', '--mount', '--uts', 'sh', '-ec', steps]
  }
  let started = 0
  return {
    directory,
    start(host: string, more: Record<string, string> = {}): Instance {
      const socket = `${++started}.socket`
      const variables = { ...env, ...more, PORT: socket }
      const child = spawn('nsenter', argumentsOf(host, 'exec node app.mjs'), { env: variables })
      // The path of a socket has at most 107 bytes.
      const instance = new Instance(child, `/proc/${child.pid}/cwd/${socket}`)
      t.teardown(() => instance.stop('SIGKILL'))
      return instance
    },
    /** Runs the block of the page that contains `words`, or else `words` itself. `before` precedes it. */
    run(words: string, before = ''): Promise<{ readonly code: unknown; readonly out: string }> {
      const blocks = Array.from(page.matchAll(/```sh\n(.*?)```/gs), ([, block]) => block!)
      const script = (blocks.find(block => block.includes(words)) ?? words).replaceAll(
        'npx stretto',
        'node node_modules/stretto/bin/stretto.js'
      )
      return new Promise(resolve =>
        execFile('nsenter', argumentsOf('10-0-0-99', before + script.trimStart()), { env }, (error, out, err) =>
          resolve({ code: error?.code ?? 0, out: out + err })
        )
      )
    }
  }
}

const mistyped = { BACKUP_URL: 'file:///mnt/bakcup' }
const unprepared = /stretto snapshot prepare file:\/\/\/mnt\/bakcup/
const withCertificate =
  'export STRETTO_TLS_CA=certs/ca.crt STRETTO_TLS_CERT=certs/client.crt STRETTO_TLS_KEY=certs/client.key\n'
const typedPassword = 'echo a-long-password | '
/** Like the console, this command has neither a certificate nor the peer secret. */
const readAsOperator = 'STRETTO_PASSWORD=a-long-password npx stretto get visits --user operator --endpoints'

const areReady = (instances: readonly Instance[]) => Promise.all(instances.map(each => each.passes('/ready')))

/** A call that has timed out may count a visit too. */
async function visit(instance: Instance): Promise<number> {
  return Number(/\d+/.exec(await until('a visit', () => instance.get('/')))![0])
}

t.test('three machines with disks', { skip: noContainers }, async t => {
  const site = await setUp(t, 'three-machines')
  t.match(await site.run('stretto certs'), { code: 0 })
  t.match(await site.run('snapshot prepare'), { code: 0 })
  const start = (n: number, more = {}) =>
    site.start(`10-0-0-${n}`, { NODE_ID: `n${n}`, DATA_DIR: `data/n${n}`, ZONE: `zone-${n}`, ...more })
  let instances = [1, 2, 3].map(n => start(n))
  await areReady(instances)
  const first = await visit(instances[0]!)
  t.match(await site.run('stretto status'), { code: 0, out: /"criticalZones":\[\]/ })
  const stranger = await site.run('npx stretto get visits --endpoints 10.0.0.1:7001 --tls-ca certs/ca.crt')
  t.match(stranger, { code: 7 }, 'a stranger is refused')
  t.match(await site.run('user add', withCertificate + typedPassword), { code: 0 })
  t.match(
    await site.run(`${readAsOperator} 10.0.0.1:7001 --tls-ca certs/ca.crt`),
    { code: 0 },
    'the operator can log in'
  )

  await instances[0]!.stop('SIGKILL')
  const second = await visit(instances[1]!)
  t.ok(second > first, 'two instances serve')
  const wrong = start(1, mistyped)
  const check = () => site.run('npx stretto wait-ready --timeout 1s --endpoints 10.0.0.1:7001', withCertificate)
  await until('wait-ready names the mistyped URL', async () => unprepared.test((await check()).out))
  t.equal(await wrong.get('/ready'), null)
  await wrong.stop()
  const listed = 'STRETTO_BACKUP_KEY=$BACKUP_KEY npx stretto snapshot list $BACKUP_URL'
  await until('a full backup', async () => (await site.run(listed)).code === 0)
  t.same(await Promise.all(instances.slice(1).map(each => each.stop())), [0, 0])

  rmSync(join(site.directory, 'data'), { recursive: true })
  instances = [1, 2, 3].map(n => start(n))
  await areReady(instances)
  t.ok((await visit(instances[2]!)) > second, 'new disks begin with the backup')
})

t.test('containers without volumes', { skip: noContainers }, async t => {
  const site = await setUp(t, 'containers')
  const list = (...hosts: number[]): void =>
    writeFileSync(join(site.directory, 'hosts'), hosts.map(n => `10.0.0.${n} shop.internal\n`).join(''))
  const start = (n: number) => site.start(`10-0-0-${n}`)
  t.match(await site.run('snapshot prepare'), { code: 0 })
  list(1, 2, 3)
  const blue = [1, 2, 3].map(start)
  await areReady(blue)
  const first = await visit(blue[0]!)
  t.match(await site.run('stretto status'), { code: 0, out: /10-0-0-3/ })
  t.match(await site.run('npx stretto get visits --endpoints ws://10.0.0.1:7001'), { code: 7 }, 'a stranger is refused')
  t.match(await site.run('user add', typedPassword), { code: 0 })
  t.match(await site.run(`${readAsOperator} ws://shop.internal:7001`), { code: 0 }, 'the operator can log in')

  list(1, 2, 3, 6)
  await t.rejects(site.start('10-0-0-6', mistyped).passes('/ready'), { message: unprepared })

  list(1, 2, 3, 4)
  const green = start(4)
  await green.passes('/ready')
  t.same(await Promise.all(blue.map(each => each.stop())), [0, 0, 0])
  list(4)
  const second = await visit(green)
  t.ok(second > first, 'the data has moved to the new instance')

  t.equal(await green.stop(), 0)
  list(5)
  t.ok((await visit(start(5))) > second, 'the next instance restores the backup')
})

t.test('one container that scales to zero', { skip: noContainers }, async t => {
  const site = await setUp(t, 'one-container')
  t.match(await site.run('snapshot prepare'), { code: 0 })
  const first = site.start('10-0-0-1')
  await first.passes('/live')
  const before = await visit(first)
  await t.rejects(site.start('10-0-0-3', mistyped).passes('/live'), { message: unprepared })
  await first.stop('SIGKILL')

  const second = site.start('10-0-0-2')
  const after = await visit(second)
  t.ok(after > before, 'a kill loses no write')
  t.equal(await second.stop(), 0)
  t.match(await site.run('snapshot verify'), { code: 0 })
})
