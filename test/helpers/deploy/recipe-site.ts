// Runs the program and the commands of a recipe as the manual has them.
// Each instance has its own address, host name and /tmp/stretto, in a network that only this test uses.
import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { get } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import type { Test } from 'tap'
import { until } from '../time/awaited.ts'
import { ContainerNetwork, readImage } from './containers.ts'

const root = fileURLToPath(new URL('../../..', import.meta.url))

export class Instance {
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

/** @param name - That of the recipe's page in `docs/operate/`. */
export async function setUpRecipe(t: Test, name: string) {
  const page = readFileSync(join(root, `docs/operate/${name}.md`), 'utf8')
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
    page,
    start(host: string, more: Record<string, string> = {}, program = 'app.mjs'): Instance {
      const socket = `${++started}.socket`
      const variables = { ...env, ...more, PORT: socket }
      const child = spawn('nsenter', argumentsOf(host, `exec node ${program}`), { env: variables })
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
