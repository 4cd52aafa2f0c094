// A defined machine in real processes: with TLS, lost and full disks, restores and ephemeral instances.
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { build } from 'esbuild'
import { type Test, t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { connectMachine, type MachineOptions } from '../../lib/client/client.ts'
import type { NodeOptions } from '../../lib/embedded/node.ts'
import { type DefinedClient, machineClient } from '../../lib/machine/machine.ts'
import { LoopbackBucket } from '../helpers/cluster/loopback-bucket.ts'
import { statusOnce } from '../helpers/cluster/real-cluster.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { mebibyte, SmallDisk } from '../helpers/cluster/small-disk.ts'
import type { reminders } from '../helpers/machine/reminders.ts'
import { until } from '../helpers/time/awaited.ts'
import { CertificateDirectory, TestAuthority } from '../helpers/tls/certificates.ts'

type Options = Omit<NodeOptions, 'machine'> & { readonly pauseTasks?: boolean }

interface Mail {
  readonly key: string
  readonly id: string
}

const token = 'the-token-of-this-application-0123'
const peerSecret = 'the-secret-of-these-nodes-01234567'
const root = t.testdir({})
const program = join(root, 'app.mjs')
// The application imports the built package, which starts much faster than the sources.
await build({
  entryPoints: [fileURLToPath(new URL('../helpers/machine/reminders-app.ts', import.meta.url))],
  outfile: program,
  bundle: true,
  format: 'esm',
  platform: 'node',
  packages: 'external',
  tsconfigRaw: {}
})

class Application {
  readonly mails: Mail[] = []
  readonly #child: ChildProcess
  readonly #exited: Promise<unknown>
  #isReady = false
  #errors = ''

  constructor(t: Test, options: Options, env: NodeJS.ProcessEnv = {}) {
    this.#child = fork(program, [JSON.stringify({ ballast: '0', ...options })], { env, execArgv: [], silent: true })
    this.#exited = once(this.#child, 'close')
    this.#child.stderr!.on('data', (text: Buffer) => (this.#errors += text.toString()))
    this.#child.on('message', (message: Mail | 'ready') => {
      if (message === 'ready') this.#isReady = true
      else this.mails.push(message)
    })
    t.teardown(() => this.end('SIGKILL'))
  }

  async ready(): Promise<this> {
    await until('the start of the application', () => this.#isReady || this.#child.exitCode !== null)
    if (!this.#isReady) throw new Error(this.#errors)
    return this
  }

  mail(key: string): Promise<Mail> {
    return until(`the mail ${key}`, () => this.mails.find(mail => mail.key === key) ?? null)
  }

  async end(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    this.#child.kill(signal)
    await this.#exited
  }
}

function newDirectory(): string {
  return mkdtempSync(join(root, 'data-'))
}

async function newNodes(count: number) {
  const ports = await freePorts(count)
  return ports.map((port, at) => ({ id: `n${at + 1}`, listen: `127.0.0.1:${port}`, dataDir: newDirectory() }))
}

function connectTo(t: Test, endpoints: string[], options: MachineOptions = {}): DefinedClient<typeof reminders> {
  const connection = connectMachine(endpoints, { timeout: '2m', ...options })
  t.teardown(() => void connection.close())
  return machineClient(connection)
}

t.test('with TLS and a token, a node that has lost its disk gets rows and timers back, and runs them', async t => {
  const [authority, certificates] = [await TestAuthority.create(), new CertificateDirectory()]
  t.teardown(() => certificates.remove())
  const nodes = await newNodes(3)
  const cluster = Object.fromEntries(nodes.map(({ id, listen }) => [id, listen]))
  const options = await Promise.all(
    nodes.map(async node => ({
      ...node,
      cluster,
      token,
      tls: certificates.write(node.id, await authority.node(node.id))
    }))
  )
  const apps = await Promise.all(options.map(each => new Application(t, { ...each, pauseTasks: true }).ready()))
  const lost = options[0]!
  const login = { token, tls: { ca: readFileSync(lost.tls.ca) } }
  const { call } = connectTo(
    t,
    nodes.map(({ listen }) => `wss://${listen}`),
    login
  )
  await call.write({ key: 'kept', text: 'text' })
  await call.remind('a')

  await apps[0]!.end('SIGKILL')
  rmSync(lost.dataDir, { recursive: true })
  const replacement = await new Application(t, { ...lost, priority: 1_000 }).ready()
  await replacement.mail('a')
  t.equal(await connectTo(t, [`wss://${lost.listen}`], login).query.note('kept'), 'text')
  t.strictSame(
    apps.flatMap(app => app.mails),
    []
  )
})

t.test('a nearly full disk refuses new rows and admits deletes, and a full one loses no timer', async t => {
  const small = SmallDisk.mount(t, '256m')
  if (small === null) return t.pass('a full disk', { skip: 'this user may not mount a file system' })
  const node = { ...(await newNodes(1))[0]!, dataDir: join(small.path, 'n1') }
  const paused = await new Application(t, { ...node, pauseTasks: true }).ready()
  const { call, query } = connectTo(t, [node.listen])
  await call.write({ key: 'old', text: 'text' })
  await call.remind('a')
  await paused.end('SIGKILL')

  small.fill(48 * mebibyte)
  const app = await new Application(t, node).ready()
  await statusOnce(node.listen, ({ space }) => space === 'scarce')
  await t.rejects(call.write({ key: 'new', text: 'text' }), { code: 'NO_SPACE' })
  await call.erase('old')
  small.fill(0)
  await statusOnce(node.listen, ({ space }) => space === 'none')
  small.relieve()
  await app.mail('a')
  t.strictSame(await Promise.all(['old', 'new', 'a'].map(key => query.note(key))), [undefined, undefined, 'reminded'])
})

t.test('after a restore from either kind of backup, a timer gives its effect the same id', async t => {
  const node = (await newNodes(1))[0]!
  const [file, backupTo] = [join(newDirectory(), 'backup'), pathToFileURL(newDirectory()).href]
  const paused = await new Application(t, { ...node, backupTo, pauseTasks: true }).ready()
  await connectTo(t, [node.listen]).call.remind('a')
  t.has(await runCommand(['snapshot', 'save', file, '--endpoints', node.listen]), { code: 0 })
  await paused.end('SIGTERM')
  t.strictSame(paused.mails, [])
  const sent = await new Application(t, node).mail('a')

  for (const place of [file, backupTo]) {
    const copy = (await newNodes(1))[0]!
    const args = ['snapshot', 'restore', place, '--data-dir', copy.dataDir, '--cluster', `n1=${copy.listen}`]
    t.has(await runCommand(args), { code: 0 })
    t.strictSame(await new Application(t, copy).mail('a'), sent)
  }
  const successor = new Application(t, { ...(await newNodes(1))[0]!, backupTo, restoreFromBackup: true })
  t.strictSame(await successor.mail('a'), sent)
})

t.test('with waitForBackup, an ephemeral instance runs an effect only when the backup has its commit', async t => {
  const bucket = await LoopbackBucket.start(t)
  const shared = { ephemeral: true, backupTo: 's3://bucket/app', restoreFromBackup: true, waitForBackup: true }
  const [first, second] = await newNodes(2)
  const app = await new Application(t, { ...first!, ...shared, peerSecret }, bucket.variables).ready()
  let refusals = 0
  // The changeset of the timer contains this word.
  bucket.intercept = ({ body }) => {
    if (body === undefined || !Buffer.from(body).includes('reminded')) return null
    refusals++
    return { status: 503, bytes: new Uint8Array() }
  }
  await connectTo(t, [first!.listen]).call.remind('a')
  await until('repeated uploads of the changeset', () => refusals >= 3)
  t.strictSame(app.mails, [])
  bucket.intercept = () => null
  await app.mail('a')

  await app.end('SIGKILL')
  await new Application(t, { ...second!, ...shared, peerSecret, pauseTasks: true }, bucket.variables).ready()
  t.equal(await connectTo(t, [second!.listen]).query.note('a'), 'reminded')
})
