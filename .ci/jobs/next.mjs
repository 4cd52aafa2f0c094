// The cache handler in Next.js, which comes from the registry: the application of docs/develop/next.md with a few pages,
// built and started as the guide says. `NEXT=16.2` selects another release.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readdirSync, readFileSync, utimesSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePort, UserDirectory } from '../support/user-directory.mjs'

process.env.NEXT_TELEMETRY_DISABLED = '1'
const user = new UserDirectory(`next@${process.env.NEXT ?? 16}`, 'react', 'react-dom')
const project = user.path

/** Each value says which process made it, and when. */
const load = 'async () => `[${process.pid} ${Date.now()}]`'
const pages = {
  // Rendered by the build, and again when its tag is revalidated.
  'page/page.js': `import { cacheTag } from 'next/cache'
    export default async function Page() { 'use cache'; cacheTag('products'); return <p>{await (${load})()}</p> }`,
  // Rendered for each request, from a cached part.
  'part/page.js': `import { cacheTag } from 'next/cache'; import { connection } from 'next/server'; import { Suspense } from 'react'
    async function load() { 'use cache'; cacheTag('products'); return (${load})() }
    async function Part() { await connection(); return <p>{await load()}</p> }
    export default function Page() { return <Suspense><Part /></Suspense> }`,
  'data/route.js': `import { unstable_cache } from 'next/cache'; import { connection } from 'next/server'
    const load = unstable_cache(${load}, ['data'], { tags: ['products'] })
    export async function GET() { await connection(); return new Response(await load()) }`,
  'revalidate/route.js': `import { revalidateTag } from 'next/cache'
    export async function POST() { revalidateTag('products', { expire: 0 }); return new Response() }`,
  'built/page.js': `export default function Page() {
    if (process.env.NEXT_PHASE !== 'phase-production-build') throw new Error('only the build can render this page')
    return <p>built</p> }`,
  'form/page.js': `import { updateTag } from 'next/cache'
    export default () => <form action={async () => { 'use server'; updateTag('products') }} />`,
  '../pages/price.js': `export const getStaticProps = async () => ({ props: { text: await (${load})() } })
    export default function Price({ text }) { return <p>{text}</p> }`,
  '../pages/api/price.js': `export default async function handle(_, response) { await response.revalidate('/price'); response.end() }`,
  'mail/route.js': `import { openMails } from '../../mails.mjs'
    export async function POST(request) { await (await openMails()).add({ to: await request.text() }); return new Response() }`,
  'layout.js': 'export default ({ children }) => <html lang="en"><body>{children}</body></html>'
}
const paths = ['page', 'part', 'data']
const children = new Set()

class Instance {
  printed = ''

  constructor(command, port, variables) {
    this.port = port
    this.child = spawn(process.execPath, command, {
      cwd: project,
      stdio: ['ignore', 'pipe', 'inherit'],
      env: { ...process.env, HOSTNAME: '127.0.0.1', PORT: String(port), ...variables }
    })
    this.child.stdout.on('data', text => (this.printed += text))
    children.add(this.child)
  }

  async get(path) {
    const text = await (await fetch(`http://127.0.0.1:${this.port}/${path}`)).text()
    return /\[\d+ \d+\]/.exec(text)?.[0] ?? text
  }

  async status(path, options) {
    return (await fetch(`http://127.0.0.1:${this.port}/${path}`, options)).status
  }

  /** The status of the first request that the instance answers. */
  async firstStatus(path) {
    for (const end = performance.now() + 120_000; performance.now() < end; await sleep(50)) {
      const status = await this.status(path).catch(() => null)
      if (status !== null) return status
    }
    throw new Error(`port ${this.port} does not answer`)
  }

  async all(chosen = paths) {
    return String(await Promise.all(chosen.map(path => this.get(path))))
  }

  /** Waits until requests are answered from the cache. */
  async caches(chosen = paths) {
    for (let before = ''; ; await sleep(50)) {
      const now = await this.all(chosen).catch(() => '')
      if (now !== '' && now === before) return now
      before = now
    }
  }

  /** Milliseconds after which no request gets a value from before `time`. */
  async isNewerThan(time, chosen = paths) {
    const isOld = text => [...text.matchAll(/ (\d+)\]/g)].some(([, madeAt]) => Number(madeAt) < time)
    const begun = performance.now()
    for (let lastOld = 0; ; ) {
      const asked = performance.now() - begun
      if (!isOld(await this.all(chosen))) return Math.round(lastOld)
      lastOld = asked
      if (lastOld > 60_000) throw new Error(`port ${this.port} has old values`)
    }
  }

  async revalidate() {
    const time = Date.now()
    await fetch(`http://127.0.0.1:${this.port}/revalidate`, { method: 'POST' })
    return time
  }

  async stop() {
    const ended = once(this.child, 'exit')
    this.child.kill()
    await ended
    children.delete(this.child)
  }
}

async function tryPagesRouter(instances) {
  for (const each of instances) await each.caches()
  const time = Date.now()
  assert.equal(await instances[1].status('api/price'), 200)
  for (const each of instances) await each.isNewerThan(time, ['price'])
  for (const each of instances) await each.caches(['price'])
  console.log('res.revalidate reaches all instances')
}

async function tryWithoutMajority([alone, ...others]) {
  const [, action] = /\$ACTION_ID_(\w+)/.exec(await alone.get('form'))
  for (const { child } of others) child.kill('SIGSTOP')
  // An instance that has lost the cluster stops using its cached data.
  while ((await alone.get('data')) === (await alone.get('data'))) await sleep(100)
  assert.equal(await alone.status('built'), 200)
  const time = Date.now()
  assert.equal(await alone.status('form', { method: 'POST', body: '[]', headers: { 'next-action': action } }), 200)
  for (const { child } of others) child.kill('SIGCONT')
  for (const each of others) await each.caches()
  for (const each of others) await each.isNewerThan(time)
  console.log('an instance without a majority serves built pages, and its tags reach the others later')
}

/** Adds a job, and returns the word with which a handler has begun its line. */
async function sendMail(instances, to) {
  assert.equal(await instances[0].status('mail', { method: 'POST', body: to }), 200)
  for (const end = performance.now() + 60_000; performance.now() < end; await sleep(20)) {
    const line = new RegExp(`(\\w+) to ${to}\\b`).exec(instances.map(({ printed }) => printed).join('\n'))
    if (line !== null) return line[1]
  }
  throw new Error(`no worker has sent the mail to ${to}`)
}

async function tryEditedHandler(instances) {
  const source = readFileSync(join(project, 'mails.mjs'), 'utf8')
  for (const word of ['letter', 'card']) {
    user.write('mails.mjs', source.replace('mail to', `${word} to`))
    // Next.js needs a moment to notice the edit.
    for (let at = 0; (await sendMail(instances, `early${word}${at}`)) !== word; await sleep(200))
      assert(++at < 300, 'the edited handler takes no job')
    const words = await Promise.all(Array.from({ length: 20 }, (_, at) => sendMail(instances, `${word}${at}`)))
    assert.deepEqual([...new Set(words)], [word])
  }
  console.log('after an edit under next dev, the new handler takes all jobs')
}

async function tryInstances(kind, command, count) {
  console.time(kind)
  const ports = await Promise.all(Array.from({ length: 2 * count }, freePort))
  const nodes = ports.slice(count).map((port, at) => `n${at + 1}=127.0.0.1:${port}`)
  const signals = kind === 'dev' ? {} : { NEXT_MANUAL_SIG_HANDLE: 'true' }
  const variables = at => ({ ...signals, CLUSTER: nodes.join(), ID: `n${at + 1}`, DATA_DIR: join(project, kind, `n${at + 1}`) })
  const instances = ports.slice(0, count).map((port, at) => new Instance(command, port, variables(at)))
  if (count > 1) for (const each of instances) assert.equal(await each.firstStatus('built'), 200)
  for (const each of instances) await each.caches()
  for (const each of instances) {
    const time = await each.revalidate()
    const delays = await Promise.all(instances.map(other => other.isNewerThan(time)))
    console.log(`${kind}: instances served old values until ${delays.join(', ')} ms after revalidateTag`)
    for (const other of instances) await other.caches()
  }
  assert.equal(await sendMail(instances, 'ann'), 'mail')
  if (kind === 'dev') await tryEditedHandler(instances)
  if (count > 1) {
    const [first, second] = instances
    first.child.kill('SIGSTOP')
    const time = await second.revalidate()
    await sleep(4_000)
    const answer = first.get('data')
    first.child.kill('SIGCONT')
    const madeAt = Number(/ (\d+)/.exec(await answer)[1])
    if (madeAt < time) throw new Error(`${kind}: an instance that was paused served an entry whose tag had been revalidated`)
    await tryPagesRouter(instances)
    if (kind === 'standalone') await tryWithoutMajority(instances)
  }
  for (const each of instances) await each.stop()
  console.timeEnd(kind)
}

try {
  const guide = readFileSync('docs/develop/next.md', 'utf8')
  for (const [, name, text] of guide.matchAll(/^```js (\S+)\n([\s\S]*?)^```/gm)) {
    user.write(name, text.replace('export default {', `export default { output: 'standalone', cacheComponents: true, partialPrefetching: true, turbopack: { root: import.meta.dirname },`))
  }
  for (const [name, text] of Object.entries(pages)) user.write(`app/${name}`, text)
  const next = join(project, 'node_modules/next/dist/bin/next')
  user.run(process.execPath, [next, 'build'])
  if (existsSync(join(project, 'stretto-data'))) throw new Error('next build has started a store')
  const worker = '.next/standalone/node_modules/stretto/dist/lib/server/embedded/thread/node-worker.js'
  assert(existsSync(join(project, worker)), 'the standalone output lacks the thread of the node')
  const longAgo = new Date(Date.now() - 31 * 86_400_000)
  for (const name of readdirSync(join(project, '.next/server/app')).filter(name => name.startsWith('built.'))) {
    utimesSync(join(project, '.next/server/app', name), longAgo, longAgo)
  }
  await tryInstances('start', [next, 'start'], 3)
  await tryInstances('standalone', ['.next/standalone/server.js'], 3)
  await tryInstances('dev', [next, 'dev'], 1)
} finally {
  for (const child of children) child.kill('SIGKILL')
}
