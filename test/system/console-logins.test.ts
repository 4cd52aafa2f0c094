// Logins and limited users of the console in a real browser: directly, over TLS, and behind a proxy.
import { createHash, X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import http from 'node:http'
import net, { type AddressInfo } from 'node:net'
import { pipeline } from 'node:stream'
import { type Test, t } from 'tap'
import { type Client, connect } from '../../lib/client/client.ts'
import { createQueue } from '../../lib/queue/queue.ts'
import { canImportCertificates, chromiumFile, OpenedPage } from '../helpers/client/chromium.ts'
import { RealCluster } from '../helpers/cluster/real-cluster.ts'
import { TcpProxy } from '../helpers/node/tcp-proxy.ts'
import { until } from '../helpers/time/awaited.ts'
import { CertificateDirectory, TestAuthority } from '../helpers/tls/certificates.ts'

const skip = chromiumFile === null ? 'no Chromium here' : false
const password = 'a long password'

async function enableUsers({ auth }: Client): Promise<void> {
  for (const user of ['root', 'ada']) await auth.addUser(user, password)
  await auth.grantRole('root', 'root')
  await auth.addRole('team')
  await auth.grantPermission('team', 'read', { prefix: 'orders/' })
  await auth.grantPermission('team', 'readwrite', { prefix: 'team-a/' })
  for (const key of ['currency', 'unused']) await auth.grantPermission('team', 'read', { key })
  await auth.grantPermission('team', 'read', { from: 'log/1', to: 'log/5' })
  await auth.grantRole('ada', 'team')
  await auth.enable()
}

function connectRoot(t: Test, address: string): Client {
  const db = connect([address], { user: 'root', password, timeout: '30s' })
  t.teardown(() => db.close())
  return db
}

async function submitLogin(page: OpenedPage, user: string, secret: string): Promise<void> {
  await page.fill('[name=user]', user)
  await page.fill('[name=secret]', secret)
  await page.click('Log in')
}

async function logIn(page: OpenedPage, user: string, secret: string): Promise<void> {
  await submitLogin(page, user, secret)
  await page.shows('Log out')
}

const textsOf = (page: OpenedPage, selector: string): Promise<unknown> =>
  page.evaluate(`[...document.querySelectorAll('${selector}')].map(each => each.textContent)`)

/** Ends a login with a password and one with a token, while the page is hidden as behind a terminal. */
async function endLogins(t: Test, page: OpenedPage, db: Client): Promise<void> {
  await logIn(page, 'ada', password)
  await page.evaluate("location.hash = '#/keys/at/team-a%2Fnote'")
  await page.fill('textarea', 'unsaved')
  await page.evaluate("Object.defineProperty(document, 'hidden', { value: true, configurable: true })")
  await db.auth.setPassword('ada', 'another password')
  await page.shows('Your login has ended')
  await page.evaluate('delete document.hidden')
  await logIn(page, 'ada', 'another password')
  t.strictSame(await textsOf(page, '.user'), ['ada'], 'the new password works at the first attempt')
  await page.click('Save')
  await page.shows('Created at')
  t.equal((await db.get('team-a/note'))?.value, 'unsaved', 'an edit outlasts the login')

  await page.click('Log out')
  await logIn(page, '', await db.auth.createToken('browser', { user: 'root' }))
  await until('the user of the token', async () => String(await textsOf(page, '.user')) === 'root')
  await page.click('Backup')
  await page.click('Download a backup')
  await page.shows('complete and unaltered')
  await db.auth.revokeToken('browser')
  await page.shows('Your login has ended')
}

t.test('a limited user is offered only what it may do', { skip }, async t => {
  const cluster = await RealCluster.startInProcess(t, { size: 1 })
  const address = cluster.address('n1')
  const page = await OpenedPage.open(t, chromiumFile!, `http://${address}/`)
  await page.shows('Members')
  await page.evaluate(`
    challenges = []
    fetchNow = fetch
    fetch = async (...terms) => {
      const response = await fetchNow(...terms)
      if (response.status === 401) challenges.push(response.headers.get('www-authenticate'))
      return response
    }`)
  await enableUsers(cluster.client())
  await page.shows('The cluster needs a login')
  t.match(await page.evaluate('challenges'), [/^Bearer /], 'a browser has no password box for this scheme')

  // The refusal of this login takes longer than the pause between two checks of a login.
  await page.evaluate(`
    sendNow = WebSocket.prototype.send
    WebSocket.prototype.send = function (data) { setTimeout(sendNow.bind(this, data.slice(0)), 1200) }`)
  await submitLogin(page, 'nobody', password)
  await until('the form with the refusal', async () =>
    /or token\s+(wrong user|Your login has ended)/.test(await page.text())
  )
  await page.evaluate('WebSocket.prototype.send = sendNow')

  const db = connectRoot(t, address)
  for (const key of ['orders/1', 'team-a/plan', 'currency', 'log/2', 'log/7', 'secret']) await db.put(key, 'a value')
  for (const namespace of ['orders/', 'team-a/']) await createQueue(db.namespace(namespace), 'mail').add({})
  const lock = await db.namespace('team-a/').lock('nightly', { ttl: '2m' })
  await logIn(page, 'ada', password)
  await page.click('Keys')
  await page.shows('log/2')
  t.strictSame(await textsOf(page, '.keys a'), ['orders/', 'team-a/', 'currency', 'unused', 'log/2'])
  await page.shows('unused\ndoes not exist')
  await page.click('orders/')
  await page.shows('a value')
  t.strictSame(await textsOf(page, 'main button'), [])
  await page.click('1')
  await page.shows('You may only read this key')
  t.strictSame(await textsOf(page, 'main button'), [])
  await page.evaluate("location.hash = '#/keys/in/private/'")
  await page.shows('This needs the permission read for private/')
  await page.evaluate("location.hash = '#/keys/at/secret'")
  await page.shows('This needs the permission read for secret')
  await page.evaluate("location.hash = '#/keys/table/'")
  await page.shows('You may read only these keys')

  await page.click('Locks')
  await page.click('team-a/')
  await page.shows('nightly')
  await lock[Symbol.asyncDispose]()
  await page.fill('[type=search]', 'private/')
  await page.shows('This needs the permission read for private/')
  await page.click('Queues')
  await page.click('mail')
  await page.shows('Show data')
  t.strictSame(await textsOf(page, 'li button, .actions button'), ['Show data'])
  await page.click('team-a/')
  await page.shows('mail\tteam-a/')
  await page.click('mail')
  await page.click('Pause')
  await page.shows('paused')
  await page.click('Cluster')
  await page.shows('Members')
  await page.evaluate("location.hash = '#/queues/team-a%2F/mail'")
  await page.click('Resume')
  await page.evaluate("location.hash = '#/queues/private%2F/mail'")
  await page.shows('This needs the permission read for private/')
  await page.fill('[type=search]', 'orders/eu/')
  await page.shows('No queue has jobs or workers in orders/eu/.')

  await db.put('secret', 'a value', { ttl: '1h' })
  for (const view of ['Leases', 'Traffic', 'Quotas', 'Backup']) {
    await page.click(view)
    await page.shows('This needs the permission admin')
    await page.click('Cluster')
    await page.shows('Members')
  }
  t.strictSame(await textsOf(page, 'main button'), [])
  await db.auth.grantPermission('team', 'admin')
  await page.click('Traffic')
  await page.shows('All nodes')
  await page.click('Leases')
  await page.shows('1 key that you may not read')
  t.strictSame(await textsOf(page, 'main button'), [])
})

t.test('a login begins and ends while the node of the page is down', { skip }, async t => {
  const cluster = await RealCluster.startInProcess(t)
  await enableUsers(cluster.client())
  const page = await OpenedPage.open(t, chromiumFile!, `http://${cluster.address('n1')}/`)
  await logIn(page, 'root', password)
  await page.shows('3 alive')
  await cluster.node('n1').stop()
  await page.shows('2 alive')
  await page.click('Log out')
  await logIn(page, 'ada', password)
  await page.shows('2 alive')
  t.strictSame(await textsOf(page, '.user'), ['ada'])
  await connectRoot(t, cluster.address('n2')).auth.setPassword('ada', 'another password')
  await page.shows('Your login has ended')
})

t.test('the end of a login drops what belongs to it', { skip }, async t => {
  const cluster = await RealCluster.startInProcess(t, { size: 1 })
  await enableUsers(cluster.client())
  const db = connectRoot(t, cluster.address('n1'))
  await db.put('team-a/note', 'stored')
  const page = await OpenedPage.open(t, chromiumFile!, `http://${cluster.address('n1')}/#/keys/at/team-a/note`)
  const editorText = async (): Promise<unknown> => {
    await page.shows('Created at')
    return await page.evaluate("document.querySelector('textarea').value")
  }
  const endLogin = async (token: string): Promise<void> => {
    await db.auth.revokeToken(token)
    await page.shows('Your login has ended')
  }
  await logIn(page, '', await db.auth.createToken('first', { user: 'ada' }))
  await page.fill('textarea', 'private')
  await endLogin('first')
  await submitLogin(page, 'root', 'a wrong password')
  await page.shows('wrong user or password')
  await logIn(page, '', await db.auth.createToken('second', { user: 'ada' }))
  t.equal(await editorText(), 'private', 'the same user finds the draft')
  await endLogin('second')
  await logIn(page, 'root', password)
  await page.evaluate("location.hash = '#/keys/at/team-a/note'")
  t.equal(await editorText(), 'stored', 'another user does not')

  // The backup has arrived, and its check is held until the user has logged out.
  await page.evaluate(`
    saved = 0
    URL.createObjectURL = () => (saved++, 'data:,')
    released = Promise.withResolvers()
    Blob.prototype.slice = (slice => function (...bounds) {
      const bytes = slice.apply(this, bounds).arrayBuffer()
      window.isChecking = true
      return { arrayBuffer: () => released.promise.then(() => bytes) }
    })(Blob.prototype.slice)`)
  for (const text of ['Backup', 'Download a backup']) await page.click(text)
  await until('the check of the backup', async () => (await page.evaluate('window.isChecking')) === true)
  await page.click('Log out')
  await page.evaluate('released.resolve()')
  await logIn(page, 'root', password)
  for (const text of ['Backup', 'Download a backup']) await page.click(text)
  await page.shows('complete and unaltered')
  t.equal(await page.evaluate('saved'), 1, 'only the second download is saved')
  t.notMatch(await page.text(), /Dismiss/)
})

t.test('a login and its permissions change under an open page', { skip }, async t => {
  const cluster = await RealCluster.startInProcess(t, { size: 1 })
  await enableUsers(cluster.client())
  const db = connectRoot(t, cluster.address('n1'))
  for (const key of ['hr/layoffs/17', 'team-a/note']) await db.put(key, 'stored')
  const page = await OpenedPage.open(t, chromiumFile!, `http://${cluster.address('n1')}/#/keys/at/hr/layoffs/17`)
  const address = (): Promise<unknown> => page.evaluate('location.hash')
  const editorText = (): Promise<unknown> => page.evaluate("document.querySelector('textarea')?.value")
  const withoutReloads = `
    reloadTimes = []
    dispatchNow = EventTarget.prototype.dispatchEvent
    EventTarget.prototype.dispatchEvent = () => reloadTimes.push(performance.now())`
  const withReloads = 'EventTarget.prototype.dispatchEvent = dispatchNow'
  const goBack = (): Promise<unknown> =>
    page.evaluate(
      "new Promise(resolve => (addEventListener('popstate', () => setTimeout(resolve, 50)), history.back()))"
    )

  await t.test('a link outlasts the form, and a reload keeps the place for the same user only', async t => {
    await logIn(page, 'root', password)
    await page.shows('Created at')
    await page.evaluate('location.reload()')
    await page.shows('Password or token')
    t.equal(await address(), '')
    await logIn(page, 'root', password)
    await page.shows('Created at')
    t.equal(await address(), '#/keys/at/hr/layoffs/17')
    await page.click('Log out')
    const token = await db.auth.createToken('browser', { user: 'root' })
    await logIn(page, '', token)
    await page.shows('Members')
    t.equal(await address(), '', 'a logout keeps nothing')
    await page.click('Quotas')
    await page.evaluate('location.reload()')
    await logIn(page, '', token)
    t.equal(await address(), '#/quotas')
  })

  await t.test('neither the form nor the next user finds an address of the last one', async t => {
    await page.evaluate("location.hash = '#/keys/in/hr%2F'")
    await page.shows('layoffs/')
    t.equal(await page.evaluate('document.forms[0].autocomplete'), 'off', 'the browser suggests no typed key later')
    // A link to the open page replaces its entry in the history.
    await page.evaluate("Object.assign(document.createElement('a'), { href: location.hash }).click()")
    for (const text of ['layoffs/', '17']) await page.click(text)
    await page.fill('textarea', 'unsaved')
    await page.answer(false)
    await db.auth.revokeToken('browser')
    await page.shows('Your login has ended')
    t.equal(await address(), '')
    await goBack()
    t.equal(await address(), '')
    await logIn(page, 'ada', password)
    await page.shows('Members')
    await goBack()
    t.equal(await address(), '')
    t.notMatch(await page.text(), /hr\//)
    t.strictSame(await page.evaluate('questions'), [])
  })

  await t.test('a view that has failed recovers', async t => {
    const { auth } = db
    await page.evaluate("location.hash = '#/keys/at/team-a/note'")
    await page.shows('Created at')
    // The page would otherwise read the roles again, and replace the view with a refusal.
    await page.evaluate(withoutReloads)
    await auth.revokeRole('ada', 'team')
    await page.click('History')
    const faults = async (): Promise<number> => ((await textsOf(page, 'main .bad')) as string[]).length
    await until('the refusals of the entry and its history', async () => (await faults()) === 2)
    await auth.grantRole('ada', 'team')
    await until('the end of the refusals', async () => (await faults()) === 0)
    await page.evaluate(withReloads)
    const hasty = await page.evaluate('reloadTimes.filter((time, at) => time - reloadTimes[at - 1] < 2_000)')
    t.strictSame(hasty, [], 'denials in a row cause one reload')
    await page.fill('textarea', 'changed')
    await page.click('Save')
    await page.shows('Compare')
    await until('the new text', async () => (await editorText()) === 'changed')
    t.equal((await db.get('team-a/note'))?.value, 'changed')
  })

  await t.test('"Try again" appears in the open view, and ends a refusal as soon as the role is back', async t => {
    // The page would also read the roles again after a minute.
    await page.evaluate('timeNow = setTimeout; setTimeout = (run, ms) => (ms === 60_000 ? 0 : timeNow(run, ms))')
    await page.click('Locks')
    await page.shows('No client holds a lock')
    await db.auth.revokeRole('ada', 'team')
    await page.shows('This needs the permission read')
    await db.auth.grantRole('ada', 'team')
    await page.click('Try again')
    await page.shows('No client holds a lock')
    t.notMatch(await page.text(), /This needs/)
    await page.evaluate('setTimeout = timeNow')
  })

  await t.test('Traffic, which loads from each member, notices a revoked role too', async t => {
    await db.auth.grantRole('ada', 'root')
    await page.evaluate('setTimeout = (run, ms) => (ms === 60_000 ? 0 : timeNow(run, ms))')
    await page.click('Traffic')
    await page.shows('All nodes')
    await db.auth.revokeRole('ada', 'root')
    await page.shows('Try again')
    t.match(await page.text(), /This needs the permission admin/)
    await page.evaluate('setTimeout = timeNow')
  })

  await t.test('a refusal in the last row of jobs appears in the window, and ends with the login', async t => {
    const mails = createQueue(db.namespace('team-a/'), 'mail')
    for (let at = 10; at < 30; at++) await mails.add({}, { id: `job-${at}` })
    await page.evaluate("location.hash = '#/queues/team-a%2F/mail'")
    await page.shows('job-29')
    await page.evaluate(withoutReloads)
    await db.auth.revokeRole('ada', 'team')
    await page.answer(true)
    await page.evaluate(
      "(last => (last.scrollIntoView(), last.click()))(document.querySelector('li:last-child button'))"
    )
    await page.shows('Delete job-29: ')
    t.ok(await page.isInWindow('footer .bad'))
    await page.evaluate(withReloads)
    await page.click('Log out')
    await logIn(page, 'root', password)
    t.notMatch(await page.text(), /job-29/)
  })

  await t.test('a filter leaves the address with its user', async t => {
    await page.evaluate("location.hash = '#/collections/hr%2F?index=1&value=layoff'")
    await page.shows('These keys have no index')
    await page.click('Log out')
    await logIn(page, 'ada', password)
    await page.shows('Members')
    t.equal(await address(), '')
  })
})

t.test('two tokens that a cluster ignores do not count as one user', { skip }, async t => {
  const cluster = await RealCluster.startInProcess(t, { size: 1 })
  await enableUsers(cluster.client())
  const page = await OpenedPage.open(t, chromiumFile!, `http://${cluster.address('n1')}/`)
  await page.shows('Password or token')
  await connectRoot(t, cluster.address('n1')).auth.disable()
  await logIn(page, '', 'the-old-token-of-ada')
  await page.evaluate("location.hash = '#/keys/in/hr%2F'")
  for (const text of ['Cluster', 'Log out']) await page.click(text)
  await logIn(page, '', 'the-old-token-of-bob')
  await page.evaluate("new Promise(resolve => (addEventListener('popstate', resolve), history.back()))")
  t.equal(await page.evaluate('location.hash'), '')
})

for (const isCached of [false, true]) {
  t.test(`Back shows nothing of the last user, ${isCached ? 'with' : 'without'} the cache`, { skip }, async t => {
    const cluster = await RealCluster.startInProcess(t, { size: 1 })
    await enableUsers(cluster.client())
    await connectRoot(t, cluster.address('n1')).put('hr/layoffs', 'stored')
    // A browser keeps no page that has received `no-store`, but a proxy may replace that header.
    const port = await startReverseProxy(t, cluster.address('n1'), { 'cache-control': 'private' })
    const flags = [isCached ? '--enable-features=DisconnectWebSocketOnBFCache' : '--disable-back-forward-cache']
    const page = await OpenedPage.open(t, chromiumFile!, `http://127.0.0.1:${port}/#/keys/at/hr/layoffs`, flags)
    await logIn(page, 'root', password)
    await page.shows('Created at')
    await page.evaluate("isFirstPage = true; location.href = '/?second'")
    await logIn(page, 'root', password)
    await page.click('Log out')
    // The login check of the first page cannot end, because the node stops answering it.
    await page.beforeEachLoad('WebSocket.prototype.send = () => {}')
    await page.evaluate('history.back()')
    await until('the first page', async () => (await page.evaluate('location.search')) === '')
    await until('the login check', async () => /Connecting|Password|Log out/.test(await page.text()))
    t.equal(await page.evaluate("'isFirstPage' in window"), isCached, 'the browser has restored the page, or loaded it')
    t.equal(await page.evaluate('location.hash'), '')
    t.notMatch(await page.text(), /layoffs|Log out/)
    if (!isCached) return
    await logIn(page, 'ada', password)
    await page.shows('Members')
    t.equal(await page.evaluate('location.hash'), '')
  })
}

t.test('without a majority, only the right password logs in', { skip }, async t => {
  const cluster = await RealCluster.start(t, { size: 2 })
  await enableUsers(cluster.client())
  const page = await OpenedPage.open(t, chromiumFile!, `http://${cluster.address('n1')}/`)
  await logIn(page, 'root', password)
  await cluster.node('n2').kill()
  await page.shows('No majority')
  await page.click('Log out')
  await submitLogin(page, 'ada', 'a wrong password')
  await page.shows('No node has accepted this login')
  await logIn(page, 'ada', password)
  await page.shows('No majority')
  t.strictSame(await textsOf(page, '.user'), ['ada'])
})

t.test('a history that has timed out loads when the majority is back', { skip }, async t => {
  const cluster = await RealCluster.startInProcess(t, { size: 2 })
  await cluster.client().put('note', 'kept')
  const page = await OpenedPage.open(t, chromiumFile!, `http://${cluster.address('n1')}/#/keys/at/note`)
  await page.shows('Created at')
  await cluster.node('n2').discard()
  await page.shows('n1 has no leader')
  await page.click('History')
  await page.shows('timed out')
  cluster.start('n2')
  await until('the history', async () => String(await textsOf(page, '.changes code')) === 'kept')
  t.strictSame(await textsOf(page, 'details .bad'), [])
})

t.test('an ended login returns to the form, behind a proxy', { skip }, async t => {
  const cluster = await RealCluster.startInProcess(t)
  await enableUsers(cluster.client())
  const address = cluster.address((await cluster.followers())[0]!)
  const proxy = new TcpProxy(() => Number(address.split(':')[1]))
  await proxy.listen()
  t.teardown(() => proxy.close())
  // The other members refuse the origin of this page, so the browser reaches only one.
  const page = await OpenedPage.open(t, chromiumFile!, `http://127.0.0.1:${proxy.port}/`)
  await endLogins(t, page, connectRoot(t, address))
  await logIn(page, 'root', password)
  await page.click('Traffic')
  await page.shows(`--allow-origin http://127.0.0.1:${proxy.port}`)
})

t.test('a refusal by another member is shown as one, and does not end the session', { skip }, async t => {
  const cluster = await RealCluster.startInProcess(t, { size: 2, ownArgs: { n2: ['--require-auth'] } })
  const page = await OpenedPage.open(t, chromiumFile!, `http://${cluster.address('n1')}/#/traffic`)
  await page.shows('The browser is refused by n2')
  t.notMatch(await page.text(), /Password or token/)
})

t.test('an ended login returns to the form, at a closed node with TLS', { skip }, async t => {
  const directory = new CertificateDirectory()
  t.teardown(() => directory.remove())
  const authority = await TestAuthority.create()
  const own = await authority.node('n1')
  const { cert, key, ca } = directory.write('n1', own)
  const args = ['--require-auth', '--tls-cert', cert, '--tls-key', key, '--tls-ca', ca]
  const address = (await RealCluster.startInProcess(t, { size: 1, args })).address('n1')
  const db = connect([`wss://${address}`], {
    tls: directory.write('root', await authority.client('root')),
    timeout: '30s'
  })
  t.teardown(() => db.close())
  await enableUsers(db)
  const publicKey = new X509Certificate(own.cert).publicKey.export({ type: 'spki', format: 'der' })
  const trust = `--ignore-certificate-errors-spki-list=${createHash('sha256').update(publicKey).digest('base64')}`
  await endLogins(t, await OpenedPage.open(t, chromiumFile!, `https://${address}/`, [trust]), db)
})

const skipCertificate = skip || (!canImportCertificates && 'no openssl, certutil or pk12util here')

t.test('a client certificate logs in, with the permissions of its user', { skip: skipCertificate }, async t => {
  const directory = new CertificateDirectory()
  t.teardown(() => directory.remove())
  const authority = await TestAuthority.create()
  const { cert, key, ca } = directory.write('n1', await authority.node('n1'))
  const args = ['--require-auth', '--tls-cert', cert, '--tls-key', key, '--tls-ca', ca]
  const address = (await RealCluster.startInProcess(t, { size: 1, args })).address('n1')
  const certificateOf = async (user: string) => directory.write(user, await authority.client(user))
  const db = connect([`wss://${address}`], { tls: await certificateOf('root'), timeout: '30s' })
  t.teardown(() => db.close())
  await enableUsers(db)
  const page = await OpenedPage.open(t, chromiumFile!, `https://${address}/`, [], await certificateOf('ada'))
  await page.shows('1 voter, 1 alive')
  await page.evaluate("location.hash = '#/keys/at/team-a/note'")
  await page.fill('textarea', 'by certificate')
  await page.click('Save')
  await page.shows('Created at')
  t.equal((await db.get('team-a/note'))?.value, 'by certificate')
  t.strictSame(await textsOf(page, 'header .user, header button'), ['ada'], 'the page cannot end this login')
  await page.click('Backup')
  await page.shows('This needs the permission admin')
  await db.auth.grantRole('ada', 'root')
  for (const text of ['Cluster', 'Traffic']) await page.click(text)
  await page.shows('All nodes')
  for (const text of ['Backup', 'Download a backup']) await page.click(text)
  await page.shows('complete and unaltered')
  await db.auth.deleteUser('ada')
  await page.shows('The cluster needs a login')
})

/** Forwards requests and WebSockets as a reverse proxy does, for a client at another machine. Returns its port. */
async function startReverseProxy(t: Test, address: string, replaced: http.OutgoingHttpHeaders = {}): Promise<number> {
  const target = { host: '127.0.0.1', port: Number(address.split(':')[1]) }
  const forwarded = ({ headers }: http.IncomingMessage) => ({ ...headers, 'x-forwarded-for': '192.0.2.7' })
  const server = http.createServer((request, response) => {
    const { method, url: path } = request
    const onward = http.request({ ...target, method, path, headers: forwarded(request), agent: false }, answer =>
      answer.pipe(response.writeHead(answer.statusCode!, { ...answer.headers, ...replaced }))
    )
    request.pipe(onward).on('error', () => response.destroy())
  })
  server.on('upgrade', (request, near) => {
    const far = net.connect(target)
    const lines = Object.entries(forwarded(request)).map(([name, value]) => `${name}: ${String(value)}\r\n`)
    far.write(`GET ${request.url} HTTP/1.1\r\n${lines.join('')}\r\n`)
    pipeline(near, far, near, () => {})
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => server.close().closeAllConnections())
  return (server.address() as AddressInfo).port
}

t.test('the console works under the name of a reverse proxy, and only with a login', { skip }, async t => {
  const name = 'console.example'
  const cluster = await RealCluster.startInProcess(t, { size: 1 })
  const address = cluster.address('n1')
  await enableUsers(cluster.client())
  await cluster.node('n1').stop()
  await cluster.start('n1', { args: ['--allow-host', name] }).ready()
  const url = `http://${name}:${await startReverseProxy(t, address)}/`
  // The browser reaches nothing but the proxy.
  const flags = ['--no-proxy-server', `--host-resolver-rules=MAP ${name} 127.0.0.1, MAP * ~NOTFOUND`]
  const page = await OpenedPage.open(t, chromiumFile!, url, flags)
  const db = connectRoot(t, address)
  await endLogins(t, page, db)
  await logIn(page, 'root', password)
  await page.click('Cluster')
  await page.shows('1 voter, 1 alive')
  await createQueue(db, 'mail').add({})
  for (const text of ['Queues', 'mail']) await page.click(text)
  await page.shows('Show data')
  await page.click('Traffic')
  await page.shows('Most active clients')
  t.notMatch(await page.text(), /missing here/)
})
