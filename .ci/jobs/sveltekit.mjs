// examples/auction with SvelteKit from the registry: its build, three instances, and `vite dev`. Also the lines for
// better-auth in docs/develop/adapters.md, with the real library.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePort, UserDirectory } from '../support/user-directory.mjs'

const example = JSON.parse(readFileSync('examples/auction/package.json', 'utf8'))
const packages = Object.entries({ ...example.dependencies, ...example.devDependencies }).map(each => each.join('@'))
const user = new UserDirectory(...packages, 'better-auth@1')
cpSync('examples/auction', user.path, { recursive: true })
user.write('package.json', JSON.stringify({ ...example, dependencies: { ...example.dependencies, stretto: '*' } }))
const vite = 'node_modules/vite/bin/vite.js'
const children = new Set()
process.on('exit', () => children.forEach(child => child.kill('SIGKILL')))
let printed = ''

function start(args, variables) {
  const env = { ...process.env, HOST: '127.0.0.1', ...variables }
  const child = spawn(process.execPath, args, { cwd: user.path, stdio: ['ignore', 'pipe', 'inherit'], env })
  child.stdout.on('data', text => (printed += text))
  children.add(child)
  return child
}

async function until(what, look) {
  for (const end = Date.now() + 120_000; Date.now() < end; await sleep(100)) {
    const found = await Promise.resolve().then(look).catch(() => false)
    if (found) return found
  }
  throw new Error(`waited in vain for ${what}`)
}

const textOf = async origin => (await fetch(origin)).text()
const shows = (origin, text) => until(`'${text}' at ${origin}`, async () => (await textOf(origin)).includes(text))

async function submit(origin, action, fields) {
  const headers = { origin, accept: 'text/html' }
  return (await fetch(`${origin}/?/${action}`, { method: 'POST', headers, body: new URLSearchParams(fields) })).status
}

user.run(process.execPath, [vite, 'build'])
assert(!existsSync(join(user.path, 'stretto-data')), 'the build has started a store')
user.run(process.execPath, ['node_modules/typescript/bin/tsc', '--noEmit'])
console.log('the build starts no store, and the types are right')

const ports = await Promise.all(Array.from({ length: 9 }, freePort))
const CLUSTER = [0, 1, 2].map(at => `n${at + 1}=127.0.0.1:${ports[3 + at]}`).join()
const origins = [0, 1, 2].map(at => `http://127.0.0.1:${ports[at]}`)
const instances = origins.map((ORIGIN, at) => start(['build'], { ID: `n${at + 1}`, CLUSTER, ORIGIN, PORT: String(ports[at]) }))
for (const origin of origins) await shows(origin, 'Offer')
assert.equal(await submit(origins[0], 'offer', { title: 'lamp' }), 200)
const [id] = /[\da-f]{8}-[\da-f-]{27}/.exec(await textOf(origins[1]))
const bids = Array.from({ length: 30 }, (_, at) => ({ id, bidder: `bidder${at}@example.com`, price: at + 1 }))
assert.equal(await submit(origins[0], 'bid', bids.shift()), 200)
const statuses = await Promise.all(bids.map((bid, at) => submit(origins[at % 3], 'bid', bid)))
assert.deepEqual(statuses.filter(status => status !== 200 && status !== 409), [])
await shows(origins[2], 'lamp: 30')
const events = (await fetch(`${origins[1]}/events`)).body.getReader()
assert.match(Buffer.from((await events.read()).value).toString(), /data: connected/)
assert.equal(await submit(origins[0], 'offer', { title: 'vase' }), 200)
assert.match(await textOf(origins[2]), /lamp: 30.*vase: 0/s)
assert.match(Buffer.from((await events.read()).value).toString(), /data: changed/)
await events.cancel()
const outbid = statuses.filter(status => status === 200).length
await until('the mails', () => printed.match(/^mail to/gm)?.length >= outbid)
const ends = instances.map(child => once(child, 'close'))
for (const child of instances) child.kill('SIGTERM')
assert.deepEqual((await Promise.all(ends)).map(([code]) => code), [0, 0, 0])
assert.equal(printed.match(/^mail to/gm).length, outbid)
console.log(`three instances take 30 bids on one lot, send ${outbid} mails, and stop`)

const origin = `http://127.0.0.1:${ports[6]}`
const dev = start([vite, 'dev', '--host', '127.0.0.1', '--port', String(ports[6])], { ID: 'dev', CLUSTER: `dev=127.0.0.1:${ports[7]}` })
await shows(origin, 'Offer')
assert.equal(await submit(origin, 'offer', { title: 'chair' }), 200)
const storeFile = 'src/lib/server/store.ts'
const source = readFileSync(join(user.path, storeFile), 'utf8')
const option = 'const options = { id,'
user.write(storeFile, source.replace(option, `${option} timeout: 'soon',`))
await until('the error of an invalid option', async () => (await fetch(origin)).status === 500)
// Vite's watcher drops a change that follows another one within 50 ms.
await sleep(200)
user.write(storeFile, source.replace(option, `${option} timeout: '9s',`))
await shows(origin, 'chair: 0')
const [, chair] = /name="id"[^>]*value="([^"]+)"/.exec(await textOf(origin))
for (const price of [1, 2]) await submit(origin, 'bid', { id: chair, bidder: `dev${price}@example.com`, price })
await until('a mail from the restarted worker', () => printed.includes('mail to dev1@example.com'))
console.log('vite dev recovers from an invalid option, and runs with a changed one')

const hooksFile = 'src/hooks.server.ts'
const hooks = readFileSync(join(user.path, hooksFile), 'utf8')
assert(readFileSync('docs/develop/vite.md', 'utf8').includes(hooks.slice(hooks.indexOf('import'))), 'the guide shows another worker')
// This handler is still running when the module of the store is evaluated again.
const slowHandler = `async ({ data }) => {
  console.log('letter to', data.to)
  do await new Promise(resolve => setTimeout(resolve, 500)); while (!globalThis.isStoreEdited)
  await new Promise(resolve => setTimeout(resolve, 1000))
}, {`
const report = "console.log('started with', JSON.stringify(await mails.counts()))\n"
user.write(hooksFile, hooks.replace(/\(\{ data \}\) => .*, \{/, slowHandler) + report)
const starts = () => printed.match(/(?<=^started with ).*/gm) ?? []
await until('the edited handler', async () => (await textOf(origin)) && starts().length === 1)
await submit(origin, 'bid', { id: chair, bidder: 'dev3@example.com', price: 3 })
await until('a job in the edited handler', () => printed.includes('letter to dev2@example.com'))
user.write(storeFile, `globalThis.isStoreEdited = true\n${source}`)
await until('the edited store', async () => (await textOf(origin)) && starts().length === 2)
assert.deepEqual(JSON.parse(starts()[1]), { waiting: 0, delayed: 0, active: 0, dead: 0 })
assert.equal(printed.match(/to dev2@/g).length, 1)
dev.kill('SIGKILL')
console.log('vite dev runs an edited handler, and completes a running job before it restarts the store')

const [, storage] = /```js auth-storage\.mjs\n([\s\S]*?)```/.exec(readFileSync('docs/develop/adapters.md', 'utf8'))
user.write('auth-storage.mjs', storage)
const program = `import assert from 'node:assert/strict'
  import { betterAuth } from 'better-auth'
  import { memoryAdapter } from 'better-auth/adapters/memory'
  import { startStore } from 'stretto/node'
  import { secondaryStorage } from './auth-storage.mjs'
  const store = await startStore({ dataDir: 'auth-data', listen: '127.0.0.1:${ports[8]}' })
  const tables = { user: [], account: [], session: [], verification: [] }
  const [one, other] = [1, 2].map(() => betterAuth({
    baseURL: '${origin}', secret: 'a secret for this test, of sufficient length', telemetry: { enabled: false },
    emailAndPassword: { enabled: true }, database: memoryAdapter(tables), secondaryStorage: secondaryStorage(store.db),
    rateLimit: { enabled: true, storage: 'secondary-storage', max: 3, window: 600 }
  }))
  const body = { name: 'Ada', email: 'ada@example.com', password: 'a long password' }
  const response = await one.api.signUpEmail({ body, asResponse: true })
  const headers = new Headers({ cookie: response.headers.getSetCookie()[0].split(';')[0] })
  assert.equal((await other.api.getSession({ headers })).user.name, 'Ada')
  assert.deepEqual(tables.session, [])
  await one.api.signOut({ headers })
  assert.equal(await other.api.getSession({ headers }), null)
  const request = () => new Request('${origin}/api/auth/ok', { headers: { 'x-forwarded-for': '192.0.2.1' } })
  const answers = await Promise.all([one, other, one, other, one].map(auth => auth.handler(request())))
  assert.deepEqual(answers.map(({ status }) => status).sort(), [200, 200, 200, 429, 429])
  await store.stop()`
user.run(process.execPath, [user.write('auth.mjs', program)])
console.log('two instances of better-auth share sessions and rate limits')
