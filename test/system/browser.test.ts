// The client in a real browser, while the leader of a real cluster is killed.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { t } from 'tap'
import { type JsonContext, jsonMachine, startNode, startStore } from '../../lib/embedded/embed.ts'
import { bundle } from '../helpers/client/bundle.ts'
import { chromiumFile, openPage, PageServer } from '../helpers/client/chromium.ts'
import { RealCluster } from '../helpers/cluster/real-cluster.ts'
import { TcpProxy } from '../helpers/node/tcp-proxy.ts'

/** What runs in the page. `endpoints` is put before it. */
const script = `
import { connect } from './lib/client/browser.ts'
const tell = told => fetch('/told', { method: 'POST', body: JSON.stringify(told) })
try {
  const db = connect(endpoints, { timeout: '30s' })
  const { revision } = await db.put('greeting', 'from a page')
  const { value } = await db.get('greeting')
  const lock = await db.lock('page', { ttl: '10s' })
  const seen = []
  const watching = (async () => {
    for await (const { changes } of db.watch({ prefix: 'told/', fromRevision: revision })) {
      for (const { entry } of changes) seen.push(entry.value)
      if (seen.includes('last')) return
    }
  })()
  await tell({ step: 'wrote', revision, value, token: lock.fencingToken })
  let added = 0
  let stop = false
  const adding = (async () => {
    while (!stop) {
      await db.increment('count')
      added++
    }
  })()
  while ((await db.get('go-on')) === null) await db.put('seen', String(added))
  stop = true
  await adding
  await watching
  await db.put('held', 'yes', { fencing: lock })
  const held = !lock.signal.aborted
  await lock[Symbol.asyncDispose]()
  const keys = []
  for await (const entry of db.range({ prefix: '' })) keys.push(entry.key)
  await tell({ step: 'ended', added, seen, held, count: (await db.get('count')).value, keys })
  await db.close()
} catch (error) {
  await tell({ step: 'failed', text: String(error), stack: error.stack })
}
`

t.test(
  'a web page reads and writes, also after the leader is killed',
  { skip: chromiumFile === null ? 'no Chromium here' : false },
  async t => {
    const page = await PageServer.start(t)
    const cluster = await RealCluster.start(t, { args: ['--allow-origin', page.origin] })
    page.serve((await bundle(`const endpoints = ${JSON.stringify(cluster.endpoints)}\n${script}`)).text)
    openPage(t, chromiumFile!, page.origin)
    t.match(await page.nextValue(), { step: 'wrote', value: 'from a page', token: Number })
    const db = cluster.client()
    await db.put('told/a', 'before')
    const { id, term } = await cluster.leader()
    await cluster.node(id).kill()
    await cluster.leader(term)
    await t.rejects(
      db.lock('page', { ttl: '10s', wait: 0 }),
      { code: 'CONDITION_FAILED' },
      'the lock of the page outlives the leader'
    )
    await db.put('told/b', 'after')
    await db.put('told/a', 'last')
    t.equal((await db.get('greeting'))?.value, 'from a page')
    // Both of the page's loops have gone on since the leader has changed.
    const before = Number((await db.get('count'))!.value)
    while (Number((await db.get('count'))!.value) < before + 20) await db.put('waited', '')
    await db.put('go-on', 'yes')
    const ended = (await page.nextValue()) as { step: string; added: number; count: string; keys: string[] }
    t.match(ended, { step: 'ended', seen: ['before', 'after', 'last'], held: true })
    t.strictSame(
      ended.keys.filter(key => !key.startsWith('told/')),
      ['count', 'go-on', 'greeting', 'held', 'seen', 'waited']
    )
    t.equal(String(ended.added), ended.count, 'each increment counted once')
  }
)

/** What the page learns, and after how many milliseconds. */
const refusedScript = `
import { connect } from './lib/client/browser.ts'
const begun = performance.now()
const calls = [connect(endpoints).get('a'), connect(endpoints).mirror({ prefix: 'a' })]
const texts = await Promise.all(calls.map(call => call.then(() => 'answered', error => error.code + ' ' + error.message)))
await fetch('/told', { method: 'POST', body: JSON.stringify({ texts, ms: performance.now() - begun }) })
`

t.test(
  'a page that is not allowed learns at once which option allows it, and the node logs it once',
  { skip: chromiumFile === null ? 'no Chromium here' : false },
  async t => {
    const page = await PageServer.start(t)
    const directory = t.testdir({})
    const lines: string[] = []
    const log = { info: () => {}, error: () => {}, warn: (_: object, line: string) => void lines.push(line) }
    const store = await startStore({
      id: 'n1',
      listen: '127.0.0.1:0',
      dataDir: join(directory, 'n1'),
      ballast: '0',
      log
    })
    t.teardown(() => store.stop())
    page.serve((await bundle(`const endpoints = ['${store.address}']\n${refusedScript}`)).text)
    openPage(t, chromiumFile!, page.origin)
    const { texts, ms } = (await page.nextValue()) as { readonly texts: readonly string[]; readonly ms: number }
    const option = `start its node with --allow-origin ${page.origin}`
    for (const text of texts)
      t.equal(text, `BAD_REQUEST ${store.address} does not allow pages of ${page.origin}: ${option}`)
    t.comment(`the page learned it after ${Math.round(ms)} ms`)
    const { text: script } = await bundle(`const endpoints = ['${store.address}']\n${refusedScript}`)
    const own = `<script type="module">${script.replace('"/told"', `"${page.origin}/told"`)}</script>`
    const file = join(directory, 'page.html')
    writeFileSync(file, own)
    openPage(t, chromiumFile!, pathToFileURL(file).href)
    const opened = (await page.nextValue()) as { readonly texts: readonly string[] }
    const advice = `BAD_REQUEST ${store.address} does not allow pages of files: serve the page over HTTP`
    t.same(opened.texts, [advice, advice], 'a page that is opened as a file')
    t.same(
      lines.filter(line => line.includes('allow-origin')),
      [`web pages of ${page.origin} are not allowed: start the node with --allow-origin ${page.origin}`]
    )
  }
)

/** Counts the votes for each name. */
class Votes {
  readonly #votes = new Map<string, number>()

  apply(name: string, { publish }: JsonContext<string>): number {
    if (name === '') throw new Error('a vote needs a name')
    const votes = (this.#votes.get(name) ?? 0) + 1
    this.#votes.set(name, votes)
    publish(`${name} has ${votes}`)
    return votes
  }

  query(name: string): number {
    return this.#votes.get(name) ?? 0
  }

  save(): [string, number][] {
    return [...this.#votes]
  }

  load(votes: [string, number][]): void {
    for (const [name, count] of votes) this.#votes.set(name, count)
  }
}

/** Votes until the test tells it to end; the node restarts meanwhile. */
const votingScript = `
import { connectMachine, jsonClient } from './lib/client/browser.ts'
const tell = told => fetch('/told', { method: 'POST', body: JSON.stringify(told) })
const connection = connectMachine([endpoint], { timeout: '30s', token: 'open-sesame' })
const votes = jsonClient(connection)
const events = votes.events()
const refused = await votes.propose('').catch(error => error.code + ' ' + error.message)
let own = 0
await tell({ refused, first: await votes.propose('ann'), event: (await events.next()).value })
while ((await votes.query('end')) === 0) own = await votes.propose('bob')
const { index, event } = (await events.next()).value
await tell({ own, bob: await votes.query('bob'), index, event })
await connection.close()
`

t.test(
  "a web page calls a state machine of the user's, also after its node has restarted",
  { skip: chromiumFile === null ? 'no Chromium here' : false },
  async t => {
    const page = await PageServer.start(t)
    const options = { id: 'n1', ballast: '0', dataDir: join(t.testdir({}), 'n1'), token: 'open-sesame' }
    const start = (listen: string) =>
      startNode({ ...options, listen, allowOrigin: [page.origin], machine: jsonMachine(new Votes()) })
    let node = await start('127.0.0.1:0')
    t.teardown(() => node.stop())
    page.serve((await bundle(`const endpoint = '${node.address}'\n${votingScript}`)).text)
    openPage(t, chromiumFile!, page.origin)
    t.strictSame(await page.nextValue(), {
      refused: 'BAD_REQUEST a vote needs a name',
      first: 1,
      event: { index: 1, event: 'ann has 1' }
    })
    const votesForBob = async () => Number(Buffer.from(await node.query('"bob"')).toString())
    while ((await votesForBob()) < 5);
    const address = node.address
    await node.stop()
    node = await start(address)
    const before = await votesForBob()
    while ((await votesForBob()) < before + 5);
    await node.propose('"end"')
    const { own, bob, ...next } = (await page.nextValue()) as { readonly own: number; readonly bob: number }
    t.equal(own, bob, 'each vote counted once')
    t.strictSame(next, { index: 2, event: 'bob has 1' })
  }
)

/** Writes and reads a value that needs 5 s in each direction. */
const slowScript = `
import { connect } from './lib/client/browser.ts'
const transfer = async call => {
  const db = connect([endpoint], { timeout: '40s' })
  const lock = await db.lock('page')
  const result = await call(db).catch(error => error.code)
  const isHeld = !lock.signal.aborted
  await db.close()
  await fetch('/told', { method: 'POST', body: JSON.stringify({ result, isHeld }) })
}
await transfer(async db => (await db.get('large')).value.length)
await transfer(db => db.put('other', 'x'.repeat(1e6)).then(() => 'written'))
`

t.test(
  'a web page gets and puts a value that takes longer than 3 s to arrive',
  { skip: chromiumFile === null ? 'no Chromium here' : false },
  async t => {
    const page = await PageServer.start(t)
    const dataDir = join(t.testdir({}), 'n1')
    const store = await startStore({
      id: 'n1',
      listen: '127.0.0.1:0',
      dataDir,
      ballast: '0',
      allowOrigin: [page.origin]
    })
    t.teardown(() => store.stop())
    await store.db.put('large', 'x'.repeat(1e6))
    const proxy = new TcpProxy(() => Number(store.address.split(':')[1]), 200_000)
    await proxy.listen()
    t.teardown(() => proxy.close())
    const { text } = await bundle(`const endpoint = '127.0.0.1:${proxy.port}'\n${slowScript}`)
    // The node reports its own address, at which the client would avoid the slow link.
    const throughProxy = `globalThis.WebSocket = class extends WebSocket {
      constructor(url, protocol) { super(url.replace(/:\\d+/, ':${proxy.port}'), protocol) }
    };`
    page.serve(throughProxy + text)
    openPage(t, chromiumFile!, page.origin)
    t.strictSame(await page.nextValue(), { result: 1e6, isHeld: true })
    t.strictSame(await page.nextValue(), { result: 'written', isHeld: true })
  }
)
