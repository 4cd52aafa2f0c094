// Programs from the guides run in a fresh project and print the output that the guides show.
import { type ChildProcess, spawn } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { type Test, t } from 'tap'
import { freePorts } from '../../../bin/support/cluster/local-cluster.ts'
import { startStore } from '../../../lib/embedded/embed.ts'
import { FreshProject } from '../../helpers/package/fresh-project.ts'

interface Program {
  /** Packages that its section installs beside stretto; null if the section installs nothing. */
  readonly packages: readonly string[] | null
  readonly file: string
  readonly text: string
  /** What the program prints; null if it runs until it is stopped. */
  readonly output: string | null
}

const directory = fileURLToPath(new URL('../../../docs', import.meta.url))
const cluster = "'127.0.0.1:7001', '127.0.0.1:7002', '127.0.0.1:7003'"

const pages = ['core', 'develop', 'operate'].flatMap(part =>
  readdirSync(join(directory, part)).map(name => join(part, name))
)

/** The programs of all guides, such as `adapters.md cache.mjs`. */
const programs = new Map<string, Program>(
  pages.flatMap(page =>
    readFileSync(join(directory, page), 'utf8')
      .split(/^## /m)
      .flatMap(section => {
        const install = /^```sh install\nnpm install ([^#\n]+)/m.exec(section)
        const packages =
          install === null
            ? null
            : install[1]!
                .trim()
                .split(' ')
                .filter(name => !name.includes('stretto'))
        const blocks = section.matchAll(/^```js (\S+\.mjs)\n([\s\S]*?)^```\n(?:\n```text\n([\s\S]*?)^```)?/gm)
        return [...blocks].map(
          ([, file, text, output = null]) =>
            [`${basename(page)} ${file}`, { packages, file: file!, text: text!, output } satisfies Program] as const
        )
      })
  )
)

const project = await FreshProject.create(
  t,
  [...programs.values()].flatMap(({ packages }) => packages ?? [])
)
const [port] = await freePorts(1)
const store = await startStore({ id: 'n1', listen: `127.0.0.1:${port}`, dataDir: t.testdir({}) })
t.teardown(() => store.stop())

/** Writes a program, with the store of this test as its cluster, and with other ports. */
function write(name: string, ports: Readonly<Record<string, number>> = {}): string {
  const { file, text } = programs.get(name)!
  let changed = text.replace(cluster, `'127.0.0.1:${port}'`)
  for (const [from, to] of Object.entries(ports)) changed = changed.replaceAll(from, String(to))
  return project.write(file, changed)
}

/** Starts the program of a guide, which is stopped after the test. */
function start(t: Test, file: string, ...args: readonly string[]): { readonly child: ChildProcess; out: string } {
  const child = spawn(process.execPath, [file, ...args], { cwd: project.directory })
  const running = { child, out: '' }
  for (const stream of [child.stdout, child.stderr]) stream.on('data', text => (running.out += String(text)))
  t.teardown(() => child.kill('SIGKILL'))
  return running
}

/** What a server answers once it listens. */
async function ask(at: number): Promise<Response> {
  for (;;) {
    try {
      return await fetch(`http://127.0.0.1:${at}`)
    } catch {
      await sleep(50)
    }
  }
}

for (const [name, { packages, output }] of programs) {
  if (packages === null || output === null) continue
  t.test(`${name} prints the documented output`, async t => {
    t.equal(await project.run(write(name)), output)
  })
}

t.test('the test of tests.md passes', async t => {
  const [, name, text] = /```js (\S+)\n([\s\S]*?)```/.exec(readFileSync(join(directory, 'develop/tests.md'), 'utf8'))!
  t.match(await project.run('--test', project.write(name!, text!)), /pass 1\n.*fail 0\n/s)
})

t.test('the examples of lists.md form a program that prints the documented output', async t => {
  const page = readFileSync(join(directory, 'develop/lists.md'), 'utf8')
  const blocks = [...page.matchAll(/^```(\w+)\n([\s\S]*?)^```/gm)]
  const blocksOf = (language: string): string =>
    blocks.map(([, each, text]) => (each === language ? text : '')).join('')
  t.equal(
    await project.run(project.write('lists.mjs', blocksOf('js').replace(cluster, `'127.0.0.1:${port}'`))),
    blocksOf('text')
  )
})

t.test('jobs of node-cron run once', async t => {
  const file = write('adapters.md jobs.mjs')
  const programs = [start(t, file), start(t, file)]
  const lines = (): readonly string[] => programs.flatMap(({ out }) => out.split('\n').filter(line => line !== ''))
  while (lines().length < 3) await sleep(50)
  t.match(lines(), [/^backup 20/, /^backup 20/, /^backup 20/])
  t.equal(new Set(lines()).size, lines().length)
})

t.test('the server with express-rate-limit limits requests', async t => {
  const [http] = await freePorts(1)
  start(t, write('adapters.md limits.mjs', { 8080: http! }))
  const replies = [await ask(http!), await ask(http!), await ask(http!)]
  t.same(
    replies.map(({ status }) => status),
    [200, 200, 429]
  )
})

t.test('the server with express-session keeps sessions', async t => {
  const [http] = await freePorts(1)
  start(t, write('adapters.md sessions.mjs', { 8080: http! }))
  const first = await ask(http!)
  const headers = { cookie: first.headers.get('set-cookie')!.split(';')[0]! }
  t.equal(await first.text(), 'visit 1\n')
  t.equal(await (await fetch(`http://127.0.0.1:${http}`, { headers })).text(), 'visit 2\n')
})

t.test('three instances of embedded-store.md form a cluster and stop', async t => {
  const [a, b, c, ...http] = await freePorts(6)
  const file = write('embedded-store.md app.mjs', { 7101: a!, 7102: b!, 7103: c! })
  const instances = http.map((port, at) => start(t, file, `n${at + 1}`, String(port)))
  const ended = instances.map(({ child }) => new Promise(resolve => child.once('exit', resolve)))
  for (const [at, port] of http.entries()) {
    t.equal(await (await ask(port)).text(), `n${at + 1}: visit ${at + 1}\n`)
  }
  for (const { child } of instances) child.kill('SIGTERM')
  t.same(await Promise.all(ended), [0, 0, 0])
  // On a busy machine, an instance reports that it waits for the others.
  const lines = instances.flatMap(({ out }) => out.split('\n').filter(line => !line.startsWith('startStore: ')))
  t.same(lines, ['', '', ''])
})

t.test('the workers of embedded-store.md share one store, also after the end of one', async t => {
  const [node, http] = await freePorts(2)
  const { child } = start(t, write('embedded-store.md workers.mjs', { 7001: node!, 8080: http! }))
  // node:cluster never answers a connection that it has given to a worker which is ending.
  const visit = async (): Promise<number> => {
    for (;;) {
      try {
        const terms = { headers: { connection: 'close' }, signal: AbortSignal.timeout(1_000) }
        return Number(/^visit (\d+)\n$/.exec(await (await fetch(`http://127.0.0.1:${http}`, terms)).text())![1])
      } catch {
        await sleep(50)
      }
    }
  }
  let visits = await visit()
  const workers = readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, 'utf8').trim().split(' ').map(Number)
  t.equal(workers.length, 4)
  for (const worker of workers) {
    process.kill(worker, 'SIGKILL')
    const next = await visit()
    t.ok(next > visits, `${next} after ${visits}`)
    visits = next
  }
})
