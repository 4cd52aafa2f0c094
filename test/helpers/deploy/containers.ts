// Runs the image of deploy/Dockerfile without a container engine: its last stage in namespaces of Linux, with the
// programs of this machine as the base image. All containers share one network, which only has a loopback interface.
import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import type { Test } from 'tap'

const root = fileURLToPath(new URL('../../..', import.meta.url))
const isRoot = process.getuid?.() === 0
const userNamespace = isRoot ? [] : ['--user', '--map-root-user', '--map-auto']
const probe = 'mount -t tmpfs tmpfs /mnt && chown 1000 /mnt && ip link set lo up'

/** The reason why containers cannot run here; false if they can. */
export const noContainers: string | false =
  spawnSync('unshare', [...userNamespace, '--net', '--mount', 'sh', '-c', probe]).status === 0
    ? false
    : 'this machine does not allow namespaces'

/** The last stage of a Dockerfile. */
export interface Image {
  /** COPY and RUN, in their order. */
  readonly steps: readonly (readonly ['COPY' | 'RUN', string])[]
  /** The directories of node_modules that the first stage leaves. */
  readonly packages: readonly string[]
  readonly environment: readonly string[]
  readonly user: string
  readonly entrypoint: readonly string[]
  readonly command: readonly string[]
  readonly healthCheck: readonly string[]
}

export function readImage(file: string): Image {
  const text = readFileSync(file, 'utf8').replaceAll(/\\\n\s*/g, '')
  const stage = [...text.slice(text.lastIndexOf('\nFROM ')).matchAll(/^([A-Z]+) (.+)$/gm)]
  const of = (name: string): string => stage.findLast(([, instruction]) => instruction === name)?.[2] ?? ''
  const list = (name: string): string[] => JSON.parse(of(name).replace(/^[^[]*/, '')) as string[]
  return {
    steps: stage.flatMap(([, name, rest]) => (name === 'COPY' || name === 'RUN' ? [[name, rest!] as const] : [])),
    packages: packagesOf(Array.from(text.matchAll(/npm pkg set 'dependencies\.([^=]+)=/g), ([, name]) => name!)),
    environment: of('ENV').split(' '),
    user: of('USER'),
    entrypoint: list('ENTRYPOINT'),
    command: list('CMD'),
    healthCheck: list('HEALTHCHECK')
  }
}

type LockedPackage = Partial<Record<'dependencies' | 'optionalDependencies', Readonly<Record<string, string>>>>

/** What `npm prune --omit=dev` leaves, if the package also depends on `added`. */
function packagesOf(added: readonly string[]): string[] {
  const { packages } = JSON.parse(readFileSync(join(root, 'package-lock.json'), 'utf8')) as {
    readonly packages: Readonly<Record<string, LockedPackage>>
  }
  const paths = new Set(['', ...added.map(name => `node_modules/${name}`)])
  for (const path of paths) {
    const { dependencies, optionalDependencies } = packages[path]!
    for (const name of Object.keys({ ...dependencies, ...optionalDependencies })) {
      const found = [`${path}/node_modules/${name}`, `node_modules/${name}`].find(each => each in packages)
      if (found !== undefined) paths.add(found)
    }
  }
  // Packages for other systems are not installed.
  return [...paths].filter(path => path.lastIndexOf('node_modules/') === 0 && existsSync(join(root, path)))
}

export interface ContainerOptions {
  readonly name: string
  /** Replaces the command of the image. */
  readonly command?: readonly string[]
  readonly environment?: Readonly<Record<string, string>>
  /** Files of the container besides those of the image, with their content. */
  readonly files?: Readonly<Record<string, string>>
  /** Directory of this machine for /data; default: one that ends with the container. */
  readonly volume?: string
}

export class ContainerNetwork {
  readonly #t: Test
  readonly #image: Image
  readonly #holder: ChildProcess

  constructor(t: Test, image: Image) {
    this.#t = t
    this.#image = image
    this.#holder = spawn('unshare', [...userNamespace, '--net', 'sh', '-c', 'ip link set lo up && echo up && exec cat'])
    t.teardown(() => this.#holder.kill('SIGKILL'))
  }

  /** Arguments with which `nsenter` runs a program in this network. */
  async inside(): Promise<readonly string[]> {
    if (this.#holder.stdout!.readableFlowing === null) await once(this.#holder.stdout!, 'data')
    const user = isRoot ? [] : ['--user', '--preserve-credentials']
    return ['--target', String(this.#holder.pid), '--net', ...user]
  }

  async start(options: ContainerOptions): Promise<Container> {
    const directory = mkdtempSync(join(tmpdir(), 'stretto-container-'))
    writeFileSync(join(directory, 'start'), startScript(this.#image, options, directory))
    const namespaces = ['unshare', '--mount', '--pid', '--uts', '--fork', '--kill-child']
    const args = [...(await this.inside()), ...namespaces, 'sh', '-e', join(directory, 'start')]
    // The container also ends when the test is killed.
    const child = spawn('setpriv', ['--pdeathsig', 'KILL', 'nsenter', ...args])
    const container = new Container(
      child,
      { ...this.#image, environment: [...this.#image.environment, ...variablesOf(options)] },
      isRoot
    )
    this.#t.teardown(async () => {
      await container.stop('SIGKILL')
      rmSync(directory, { recursive: true, force: true })
    })
    return container
  }
}

export class Container {
  out = ''
  readonly #child: ChildProcess
  readonly #image: Image
  readonly #isRoot: boolean
  readonly #closed: Promise<unknown>

  constructor(child: ChildProcess, image: Image, isRoot: boolean) {
    this.#child = child
    this.#image = image
    this.#isRoot = isRoot
    this.#closed = once(child, 'close')
    for (const stream of [child.stdout!, child.stderr!]) {
      stream.setEncoding('utf8').on('data', (text: string) => {
        this.out += text
      })
    }
  }

  /** Runs a program in the container, as `docker exec` does. Rejects if the container has ended. */
  async run(...command: readonly string[]): Promise<{ readonly code: number; readonly out: string }> {
    while (this.#first === 0) {
      if (this.#isEnded) throw new Error(`the container ended: ${this.out}`)
      await sleep(20)
    }
    const spaces = ['--mount', '--pid', '--net', '--uts', '--root', ...(this.#isRoot ? [] : ['--user'])]
    const args = ['--target', String(this.#first), ...spaces, ...asUser(this.#image), ...command]
    return await new Promise(resolve => {
      execFile('nsenter', args, (error, out, err) => {
        resolve({ code: error === null ? 0 : Number(error.code ?? 1), out: out + err })
      })
    })
  }

  /** Resolves when the log of the node has this event: `start` is its first line. */
  async logged(event: 'start' | 'ready'): Promise<void> {
    while (!this.out.includes(`"event":"${event}"`)) {
      if (this.#isEnded) throw new Error(`the container ended: ${this.out}`)
      await sleep(50)
    }
  }

  /** Repeats the health check until it succeeds. Before the node is ready, each would start a process in vain. */
  async healthy(): Promise<void> {
    await this.logged('ready')
    while ((await this.run(...this.#image.healthCheck)).code !== 0) await sleep(200)
  }

  /** Signals process 1 of the container, and returns its exit code. */
  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<number | null> {
    const first = this.#first
    if (first !== 0) process.kill(first, signal)
    return await this.ended()
  }

  async ended(): Promise<number | null> {
    await this.#closed
    return this.#child.exitCode
  }

  get #isEnded(): boolean {
    return this.#child.exitCode !== null || this.#child.signalCode !== null
  }

  /** Process 1 of the container, as this machine counts; 0 if there is none yet, or no longer. */
  get #first(): number {
    const { pid } = this.#child
    return this.#isEnded ? 0 : Number(readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').split(' ')[0])
  }
}

const userIds: Readonly<Record<string, number>> = { root: 0, node: 1_000 }

/** Without any capability, and with the environment of the image. */
function asUser({ user, environment }: Image, more: readonly string[] = []): string[] {
  const id = userIds[user]
  const rights = ['--clear-groups', '--inh-caps=-all', '--bounding-set=-all', '--no-new-privs']
  const path = 'PATH=/usr/local/bin:/usr/bin:/bin'
  return [
    'setpriv',
    `--reuid=${id}`,
    `--regid=${id}`,
    ...rights,
    'env',
    '-i',
    '--chdir=/app',
    path,
    ...environment,
    ...more
  ]
}

function variablesOf({ environment = {} }: ContainerOptions): string[] {
  return Object.entries(environment).map(([key, value]) => `${key}=${value}`)
}

/** Builds the file system of a container, makes it read-only, and becomes process 1. */
function startScript(image: Image, options: ContainerOptions, directory: string): string {
  const { name, command = image.command, files = {}, volume } = options
  const user = Object.entries(userIds).map(([user, id]) => `${user}:x:${id}:${id}::/:/bin/sh`)
  const groups = Object.entries(userIds).map(([group, id]) => `${group}:x:${id}:`)
  const written = {
    '/etc/passwd': user.join('\n'),
    '/etc/group': groups.join('\n'),
    '/etc/nsswitch.conf': 'hosts: files dns',
    ...files
  }
  return [
    `hostname ${name} && mkdir ${directory}/root && mount -t tmpfs -o mode=755 tmpfs ${directory}/root && cd ${directory}/root`,
    'mkdir -p usr etc proc dev tmp data app',
    'mount --bind /usr usr && mount -o remount,bind,ro usr',
    'mount -t tmpfs -o mode=755 tmpfs usr/local && mkdir usr/local/bin',
    'for each in bin sbin lib lib64; do ln -s usr/$each $each; done',
    'mount -t proc proc proc && mount -t tmpfs -o mode=1777 tmpfs tmp',
    volume === undefined ? 'mount -t tmpfs tmpfs data' : `mount --bind ${volume} data`,
    'for each in null zero full random urandom; do touch dev/$each && mount --bind /dev/$each dev/$each; done',
    `touch usr/local/bin/node && mount --bind ${process.execPath} usr/local/bin/node`,
    ...Object.entries(written).map(([path, text]) => {
      return `mkdir -p .$(dirname ${path}) && printf '%s\\n' ${quote(text)} > .${path} && chmod 444 .${path}`
    }),
    ...image.steps.map(([kind, text]) => (kind === 'COPY' ? copy(image, text) : `chroot . sh -ec ${quote(text)}`)),
    'mount -o remount,ro .',
    `exec chroot . ${[...asUser(image, variablesOf(options)), ...image.entrypoint, ...command].map(quote).join(' ')}`
  ].join('\n')
}

/** Shows a file or directory of this repository in the container, in place of a copy from the first stage. */
function copy({ packages }: Image, text: string): string {
  const [, from = '', to = ''] = /^--from=build \/src\/(\S+) \.\/(\S*)$/.exec(text) ?? []
  if (from === 'node_modules') {
    const binds = packages.map(path => `mount --bind ${join(root, path)} app/${path}`)
    return [`mkdir -p ${packages.map(path => `app/${path}`).join(' ')}`, ...binds].join('\n')
  }
  const source = join(root, from)
  const target = `app/${to === '' ? from : to}`
  const createTarget = `mkdir -p $(dirname ${target}) && if [ -d ${source} ]; then mkdir ${target}; else touch ${target}; fi`
  return `${createTarget} && mount --bind ${source} ${target}`
}

function quote(text: string): string {
  return `'${text.replaceAll("'", `'\\''`)}'`
}
