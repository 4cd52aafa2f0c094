// A process that can run an application can run its store, with and without the thread of the node.
//
// Each way to start a process runs both stores until they have flushed their state and reached a bucket. `NODES` names
// other programs of Node.js to try, separated like the directories in `PATH`.
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer, request as send } from 'node:http'
import { createServer as createSecureServer } from 'node:https'
import { type AddressInfo, connect, type Server } from 'node:net'
import { delimiter } from 'node:path'
import { pathToFileURL } from 'node:url'
import { type Test, t } from 'tap'
import { LoopbackBucket } from '../../helpers/cluster/loopback-bucket.ts'
import { FreshProject } from '../../helpers/package/fresh-project.ts'
import { until } from '../../helpers/time/awaited.ts'
import { TestAuthority } from '../../helpers/tls/certificates.ts'

const project = await FreshProject.create(t)
const program = project.write(
  'app.mjs',
  `import { readdirSync } from 'node:fs'
  import { setTimeout as sleep } from 'node:timers/promises'
  import { startStore } from 'stretto/node'
  const [directory, prefix] = process.argv.slice(2)
  await Promise.all([true, false].map(async thread => {
    const say = text => console.log('thread ' + thread + ': ' + text)
    const log = { info() {}, warn: (_, text) => /thread of (its own|the application)/.test(text) && say('fallback'), error: (_, text) => say(text) }
    const dataDir = directory + '/' + thread
    const options = { dataDir, listen: '127.0.0.1:0', ballast: '0', memory: '16MiB', timeout: '3m', backupTo: 's3://bucket/' + prefix + thread }
    const store = await startStore({ ...options, thread, log }).catch(error => say(error.message))
    if (store === undefined) return
    await store.ready()
    for (let key = 0; key < 5; key++) await store.db.put('key' + key, 'x'.repeat(1_000_000))
    const { appliedIndex } = store.status()
    const hasTable = () => readdirSync(dataDir, { recursive: true }).some(name => name.endsWith('.table'))
    while (!hasTable() || !(store.status().backup.restorableIndex >= appliedIndex)) await sleep(50)
    await store.stop()
    say('works')
  }))
  console.log('end')`
)
// A second run of this module would fail in several ways.
const preload = project.write('preload.cjs', "console.log('preloaded'); process.chdir(__dirname)")
const importPreload = `--import=${pathToFileURL(preload).href}`
const dispatcher = project.write(
  'dispatcher.cjs',
  `new Headers()
  const lookup = (_, { all }, done) => all ? done(null, [{ address: '127.0.0.1', family: 4 }]) : done(null, '127.0.0.1', 4)
  for (const key of [1, 2].map(version => Symbol.for('undici.globalDispatcher.' + version))) {
    const Agent = globalThis[key]?.constructor
    if (Agent?.name === 'Agent') globalThis[key] = new Agent({ connect: { lookup } })
  }`
)

const bucket = await LoopbackBucket.start(t)
const bucketPort = Number(new URL(bucket.variables['AWS_ENDPOINT_URL']!).port)
/** No resolver knows this name, so only a proxy or a dispatcher reaches the bucket by it. */
const hiddenBucket = { AWS_ENDPOINT_URL: `http://bucket.invalid:${bucketPort}` }
const forward: Parameters<typeof createServer>[1] = (request, response) => {
  const { method, headers, url = '' } = request
  const target = { host: '127.0.0.1', port: bucketPort, path: url.replace(/^http:\/\/[^/]+/, ''), method, headers }
  const sent = send(target, answer => answer.pipe(response.writeHead(answer.statusCode!, answer.headers)))
  request.pipe(sent.on('error', () => response.destroy()))
}
const proxy = createServer(forward).on('connect', (_, socket) => {
  socket.on('error', () => {}).write('HTTP/1.1 200 OK\r\n\r\n')
  socket.pipe(connect(bucketPort, '127.0.0.1').on('error', () => {})).pipe(socket)
})
const throughProxy = { ...hiddenBucket, HTTP_PROXY: `http://127.0.0.1:${await portOf(proxy)}`, NO_PROXY: '' }
const credentials = await (await TestAuthority.create()).node('n1')
// Each request needs a new connection, so that most of them resume a TLS session.
const secureServer = createSecureServer(credentials, (request, response) => {
  request.headers.connection = 'close'
  forward(request, response)
})
const secureBucket = { AWS_ENDPOINT_URL: `https://127.0.0.1:${await portOf(secureServer)}` }
const trust = project.write('trust.cjs', `require('tls').setDefaultCACertificates([${JSON.stringify(credentials.ca)}])`)

async function portOf(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1').unref(), 'listening')
  return (server.address() as AddressInfo).port
}

interface Start {
  readonly args?: readonly string[]
  readonly env?: Readonly<Record<string, string>>
  /** The lines that the process prints, in alphabetical order. */
  readonly prints?: readonly (string | RegExp)[]
  /** This release of Node.js lacks the feature. */
  readonly isMissing?: boolean
}

const works = ['thread false: works', 'thread true: works']

function startsOf(node: string): Readonly<Record<string, Start>> {
  const evaluate = (code: string, ...args: string[]): boolean =>
    execFileSync(node, ['--no-warnings', ...args, '--print', code], { encoding: 'utf8' }).trim() === 'true'
  const hasFlag = (flag: string): boolean => evaluate(`process.allowedNodeEnvironmentFlags.has('${flag}')`)
  const model = hasFlag('--permission') ? '--permission' : '--experimental-permission'
  const network = hasFlag('--allow-net') ? ['--allow-net'] : []
  const permitted = [model, '--allow-fs-read=*', '--allow-fs-write=*', '--allow-addons', ...network]
  const syncs = evaluate("try { fs.fsyncSync(999) } catch ({ code }) { code === 'EBADF' }", model)
  const refused = (thread: boolean): RegExp => new RegExp(`^thread ${thread}: .*disables fsync.*--allow-worker`)
  const lacks = (flags: string): RegExp[] => [false, true].map(thread => new RegExp(`^thread ${thread}: .*${flags}`))
  const envFile = project.write('options.env', `NODE_OPTIONS=${importPreload}\n`)
  const preloaded = ['preloaded', ...works]
  const isMissing = !hasFlag('--use-env-proxy')
  return {
    '--watch': { args: ['--watch'] },
    '--import and --inspect': { args: [importPreload, '--inspect=127.0.0.1:0'], prints: preloaded },
    NODE_OPTIONS: { env: { NODE_OPTIONS: `--require ${preload} --use-openssl-ca` }, prints: preloaded },
    '--env-file': { args: [`--env-file=${envFile}`], prints: preloaded },
    '--use-env-proxy': { args: ['--use-env-proxy'], env: throughProxy, isMissing },
    'a proxy in NODE_OPTIONS': { env: { ...throughProxy, NODE_OPTIONS: '--use-env-proxy' }, isMissing },
    'a dispatcher for fetch': { args: ['--require', dispatcher], env: hiddenBucket },
    'a trusted CA': {
      args: ['--require', trust],
      env: secureBucket,
      isMissing: !evaluate('!!tls.setDefaultCACertificates')
    },
    permissions: {
      args: [...permitted, '--allow-worker'],
      prints: syncs ? works : [refused(false), 'thread true: works']
    },
    'permissions without threads': {
      args: permitted,
      prints: syncs
        ? ['thread false: fallback', works[0]!, 'thread true: fallback', 'thread true: fallback', works[1]!]
        : [refused(false), refused(true)]
    },
    'permissions without the directory and addons': {
      args: [model, '--allow-fs-read=*', '--allow-worker', ...network],
      prints: lacks('needs --allow-fs-write=\\S+ --allow-addons;')
    }
  }
}

async function run(t: Test, node: string, { args = [], env = {}, prints = works }: Start): Promise<void> {
  const directory = t.testdir({})
  const prefix = `${bucket.requests.length}-${Math.random()}-`
  // An inherited NODE_OPTIONS would override that of an --env-file.
  const variables = { ...process.env, ...bucket.variables, NODE_OPTIONS: undefined, NODE_NO_WARNINGS: '1', ...env }
  const child = spawn(node, [...args, program, directory, prefix], { cwd: project.directory, env: variables })
  const closed = once(child, 'close')
  t.teardown(() => child.kill())
  let [out, err] = ['', '']
  child.stdout.on('data', text => (out += String(text)))
  child.stderr.on('data', text => (err += String(text)))
  // With --watch, the process stays after the end of the program.
  const isWatching = args.includes('--watch')
  await until('the end of the program', () => child.exitCode !== null || (isWatching && /Completed|Failed/.test(out)))
  if (isWatching) child.kill()
  else t.equal(child.exitCode, 0, 'the exit code', { err })
  await closed
  const lines = out.split('\n').filter(line => /^(?:thread|preloaded)/.test(line))
  t.match(lines.toSorted(), prints)
  t.equal(lines.length, prints.length)
}

for (const node of process.env['NODES']?.split(delimiter) ?? [process.execPath]) {
  const version = execFileSync(node, ['--version'], { encoding: 'utf8' }).trim()
  for (const [name, start] of Object.entries(startsOf(node))) {
    if (start.isMissing !== true) t.test(`Node ${version}, ${name}`, t => run(t, node, start))
  }
}
