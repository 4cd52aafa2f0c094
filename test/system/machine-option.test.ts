// `stretto cluster --machine` and `stretto start --machine`, in processes that load the module as a user's would.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { freeBasePort } from '../helpers/cluster/free-base-port.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { Running } from '../helpers/cluster/running-command.ts'

const source = `import { defineMachine, effect } from 'stretto/machine'
export default defineMachine({
  state: { mail: effect() },
  commands: { send: ({ state }, to) => state.mail(to, { id: to }) },
  queries: { ping: () => 'pong', broken: () => null.field }
})
// Like a pool of connections, this must not keep a stopped process alive.
setInterval(() => {}, 1000)
`
const directory = t.testdir({
  'mailer.mjs': `${source}export const effects = { mail: to => console.log('mail to', to) }`,
  'unhandled.mjs': source,
  'compiled.cjs': `exports.default = require('stretto/machine').defineMachine({ state: {}, commands: {} })
    exports.effects = { fax() {} }`,
  'seats.mjs': `import { effect } from 'stretto/machine'
    import { jsonMachine } from 'stretto/node'
    const seats = { sold: [], apply(to, { state }) { state.mail(to); return this.sold.push(to) }, query() { return this.sold } }
    export default jsonMachine(seats, { state: { mail: effect() } })
    export const effects = { mail: to => console.log('mail to', to) }`,
  'named.mjs': `import { jsonMachine } from 'stretto/node'
    export const seats = jsonMachine({ sold: 0, apply() { this.sold++ }, query() {} })`,
  'other.mjs': 'export default {}',
  'throws.mjs': "throw new Error('no settings')",
  'typed.mts': 'export default 1 as number',
  client: 'one\n',
  admin: 'two\n'
})
const file = (name: string): string => join(directory, name)
const mailer = ['--machine', file('mailer.mjs')]

t.test('a cluster runs the module, with its tokens, and its effects unless they are paused', async t => {
  const port = await freeBasePort(1)
  const args = ['cluster', '--nodes', '1', '--base-port', String(port), '--data-dir', file('data')]
  const tokens = ['--client-token-file', file('client'), '--admin-token-file', file('admin')]
  const run = (token: string, ...line: string[]) =>
    runCommand([...line, '--token-file', file(token), '-o', 'value', '--endpoints', `127.0.0.1:${port}`])
  let cluster = new Running([...args, ...mailer, ...tokens, '--pause-tasks'])
  t.teardown(() => cluster.stop())
  await cluster.printed(/stretto machine show --token-file .*admin.*\n.* call send JSON --.*\n.* query ping --/)
  t.match(await run('client', 'call', 'send', '"ada"'), { code: 0, out: 'ada\n' })
  t.match(await run('client', 'machine', 'show'), { code: 7 })
  t.match(await run('admin', 'machine', 'effects', 'mail'), { code: 0, out: 'ada\n' })
  t.match(await run('client', 'query', 'broken'), { code: 1 })
  await cluster.printed(/^n1 \| {5}at .*mailer\.mjs:5/m)
  // The standard input of this process is a pipe that never ends.
  const piped = new Running(['query', 'ping', '--token-file', file('client'), '--endpoints', `127.0.0.1:${port}`])
  t.equal(await piped.ended(), 0)
  t.match(piped.err, /^stretto query: warning: standard input is ignored.*\n$/)
  t.equal(await cluster.stop(), 0)
  t.notMatch(cluster.out, /mail to|greeting/)
  t.match(cluster.out, /stopped/)

  cluster = new Running(args)
  t.not(await cluster.ended(), 0, 'the key-value store does not take the data over')
  t.match(cluster.err, /belongs to a machine of defineMachine/)

  cluster = new Running(args, { STRETTO_MACHINE: file('mailer.mjs'), STRETTO_ADMIN_TOKEN: 'of an application' })
  await cluster.printed(/mail to ada/)
  t.match(cluster.err, /STRETTO_ADMIN_TOKEN is ignored: did you mean STRETTO_ADMIN_TOKEN_FILE/)
  t.equal(await cluster.stop(), 0)
})

t.test('a cluster runs a jsonMachine, and the same module reads its backup', async t => {
  const port = await freeBasePort(1)
  const [module, endpoints] = [
    ['--machine', file('seats.mjs')],
    ['--endpoints', `127.0.0.1:${port}`]
  ]
  const cluster = new Running([
    'cluster',
    '--nodes',
    '1',
    '--base-port',
    String(port),
    '--data-dir',
    file('seats'),
    ...module
  ])
  t.teardown(() => cluster.stop())
  await cluster.printed(/stretto call JSON.*\n.*stretto query JSON/)
  t.match(await runCommand(['call', '"ada"', ...endpoints]), { code: 0, out: '{"result":1}' })
  await cluster.printed(/mail to ada/)
  t.match(await runCommand(['snapshot', 'save', file('seats.backup'), ...endpoints]), { code: 0 })
  t.equal(await cluster.stop(), 0)
  const query = new Running(['query', 'null', '--snapshot', file('seats.backup'), ...module])
  t.strictSame([await query.ended(), query.out, query.err], [0, '{"result":["ada"]}\n', ''])
})

t.test('a cluster runs the ticket example', async t => {
  const port = await freeBasePort(1)
  const args = ['cluster', '--nodes', '1', '--base-port', String(port), '--data-dir', file('tickets')]
  const cluster = new Running([...args, '--machine', 'examples/tickets/machine.ts'], { NODE_OPTIONS: '--import tsx' })
  t.teardown(() => cluster.stop())
  await cluster.printed(/stretto machine show/)
  for (const name of ['hold', 'buy']) {
    const order = '{"id":"A7","buyer":"ada@example.com"}'
    t.match(await runCommand(['call', name, order, '--endpoints', `127.0.0.1:${port}`]), { code: 0 }, name)
  }
  await cluster.printed(/to ada@example.com: You have bought seat A7/)
})

t.test('a mistake gets one line, and leaves no data', async t => {
  const cluster = ['cluster', '--base-port', String(await freeBasePort(3))]
  const start = ['start', '--listen', '127.0.0.1:0']
  const ofTypeScript = Reflect.get(process.features, 'typescript') ? 'exports no machine' : 'does not run TypeScript'
  for (const [text = '', ...args] of [
    ['no such file', ...cluster, '--machine', file('missing.mjs')],
    ['exports no machine', ...cluster, '--machine', file('other.mjs')],
    ["write 'export default seats'", ...start, '--machine', file('named.mjs')],
    ['no settings', ...cluster, '--machine', file('throws.mjs')],
    [ofTypeScript, ...cluster, '--machine', file('typed.mts')],
    ['requires --client-token-file', ...cluster, ...mailer, '--admin-token-file', file('admin')],
    ['requires --machine', ...start, '--client-token-file', file('client')],
    ['cannot be used with --machine', ...start, ...mailer, '--etcd-api'],
    ['mail', ...start, '--machine', file('unhandled.mjs')],
    ['declares no effect fax', ...start, '--machine', file('compiled.cjs')]
  ]) {
    const command = new Running([...args, '--data-dir', file('unused')], { NODE_OPTIONS: '' })
    t.teardown(() => command.stop())
    t.equal(await command.ended(), 2, text)
    t.match(command.err, new RegExp(`^stretto \\w+: .*${text}.*\n$`))
    t.notOk(existsSync(file('unused')))
  }
})
