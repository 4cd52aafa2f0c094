// examples/chat with tRPC from the registry, as three instances and two pages in Chromium. The instance of the pages
// leads, and is killed between the commit of a message and its answer.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, existsSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { connect, createServer } from 'node:net'
import { join } from 'node:path'
import { freePort, UserDirectory } from '../support/user-directory.mjs'
import { textAt } from '../support/web-server.mjs'

const executablePath = process.env.CHROMIUM ?? '/usr/bin/chromium'
if (!existsSync(executablePath)) {
  console.log('Chromium is not installed')
  process.exit(77)
}
const example = JSON.parse(readFileSync('examples/chat/package.json', 'utf8'))
const packages = Object.entries({ ...example.dependencies, ...example.devDependencies }).map(each => each.join('@'))
const user = new UserDirectory(...packages, 'playwright-core@1')
const require = createRequire(join(user.path, 'package.json'))
cpSync('examples/chat', user.path, { recursive: true })
user.run('npm', ['run', 'build'])

const ports = await Promise.all(Array.from({ length: 6 }, freePort))
const CLUSTER = [0, 1, 2].map(at => `n${at}=127.0.0.1:${ports[3 + at]}`).join()
const instances = [0, 1, 2].map(at => {
  const env = { ...process.env, ID: `n${at}`, PORT: ports[at], CLUSTER }
  return spawn(process.execPath, example.scripts.start.split(' ').slice(1), { cwd: user.path, stdio: 'inherit', env })
})
process.prependListener('exit', () => instances.forEach(child => child.kill('SIGKILL')))
await Promise.all(instances.map((child, at) => textAt(ports[at], '/', () => child.exitCode === null)))
// Under a host name, a page of plain HTTP lacks the functions that need a secure context.
const args = ['--host-resolver-rules=MAP chat.test 127.0.0.1', '--no-proxy-server']
const browser = await require('playwright-core').chromium.launch({ executablePath, args })
const leader = async () => Number(JSON.parse(await textAt(ports[3], '/status')).leader.slice(1))

let target = await leader()
let doomed = null
const pages = []
const balancer = createServer(page => {
  pages.push(page)
  const at = target
  const server = connect(ports[at], '127.0.0.1')
  page.pipe(server)
  server.on('data', bytes => {
    // Both the answer to a command and a live answer follow the commit.
    if (at !== doomed || !bytes.includes('"result"')) return void page.write(bytes)
    instances[at].kill('SIGKILL')
    target = (at + 1) % 3
  })
  for (const [one, other] of [[page, server], [server, page]]) one.on('error', () => {}).on('close', () => other.destroy())
}).listen(0, '127.0.0.1')
await once(balancer, 'listening')
const origin = `http://127.0.0.1:${balancer.address().port}`

const shows = (page, id, hasText) => page.locator(`#${id}`, { hasText }).waitFor()

/** The page empties a form once its command has succeeded. */
async function submit(page, id, text) {
  await page.fill(`#${id} input`, text)
  await page.press(`#${id} input`, 'Enter')
  await page.waitForFunction(form => document.querySelector(`#${form} input`).value === '', id)
}

const sent = []
async function openPage(name) {
  const page = await browser.newPage()
  page.setDefaultTimeout(120_000)
  page.on('pageerror', assert.ifError)
  page.on('websocket', socket => socket.on('framesent', ({ payload }) => sent.push(payload)))
  await page.goto(origin.replace('127.0.0.1', 'chat.test'))
  await shows(page, 'messages', 'choose a name first')
  await submit(page, 'signUp', name)
  await shows(page, 'messages', 'join the room first')
  await shows(page, 'user', `Signed in as ${name}.`)
  await page.fill('#join input', '#general')
  await page.press('#join input', 'Enter')
  await shows(page, 'error', /^a name has 1 to 30/)
  await submit(page, 'join', 'lobby')
  await shows(page, 'rooms', 'lobby')
  return page
}

const [ann, zoe] = [await openPage('Ann'), await openPage('Zoë')]
const markup = '<img src="x"><b>bold</b>'
// The second Enter comes while the first one has no answer.
await zoe.fill('#send input', markup)
for (const page of pages) page.cork()
await zoe.press('#send input', 'Enter')
await zoe.press('#send input', 'Enter')
for (const page of pages) page.uncork()
await zoe.locator('#send button:enabled').waitFor()
for (const page of [ann, zoe]) await shows(page, 'messages', markup)
assert.equal(await leader(), target)
doomed = target
await submit(ann, 'send', 'during the kill')
await submit(zoe, 'send', 'afterwards')
assert(sent.filter(frame => frame.includes('during the kill')).length > 1, 'the page has not retried')
for (const page of [ann, zoe]) {
  await shows(page, 'messages', 'afterwards')
  assert.deepEqual(await page.locator('#messages *').allTextContents(), ['Zoë: afterwards', 'Ann: during the kill', `Zoë: ${markup}`])
}
console.log('both pages show each message once and as text, although the leader was killed before its answer')

await submit(ann, 'join', 'attic')
await submit(ann, 'send', 'a kill in another room')
await submit(zoe, 'search', 'KILL')
assert.deepEqual(await zoe.locator('#found *').allTextContents(), ['Ann: during the kill'])
console.log('a search finds only the messages of its room')

await zoe.click('#leave button')
await shows(zoe, 'messages', 'join the room first')
await zoe.click('#leave button')
await shows(zoe, 'error', 'join the room first')
const cookie = `chat=${(await ann.context().cookies())[0].value}`
for (const headers of [{ origin }, { cookie, origin: 'http://127.0.0.1:1' }])
  await assert.rejects(once(new (require('ws'))(origin, { headers }), 'open'), /401/)
console.log('a former member, a page without a cookie and another origin are refused')

const running = instances.filter(child => !child.killed)
const ends = running.map(child => once(child, 'exit'))
for (const child of running) child.kill('SIGTERM')
assert.deepEqual((await Promise.all(ends)).map(([code]) => code), [0, 0])
await browser.close()
balancer.close()
console.log('the instances stop while pages are open')
