// Commands that read and write, against a node in this process: lost responses, lost output, and
// arguments and text to refuse.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, existsSync, openSync } from 'node:fs'
import { type AddressInfo, connect, createServer } from 'node:net'
import { join } from 'node:path'
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { refuseLostResponse } from '../../bin/support/process/exit-code.ts'
import { tupleKey } from '../../lib/client/values/tuple-key.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { packageVersion } from '../../lib/node/package-version.ts'
import { builtProgram } from '../helpers/cluster/built-program.ts'
import { runCli } from '../helpers/cluster/run-cli.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'

const store = await startStore({ id: 'n1', listen: '127.0.0.1:0', ballast: '0', dataDir: join(t.testdir({}), 'n1') })
t.teardown(() => store.stop())
const { db } = store
await db.ready({ timeout: '30s' })
const end = ['--endpoints', store.address]

t.test('a response that gets lost with its connection is sent again', async t => {
  const value = 'x'.repeat(300)
  let losses = 0
  const proxy = createServer(near => {
    const far = connect(Number(store.address.split(':')[1]), '127.0.0.1')
    for (const [from, to] of [
      [near, far],
      [far, near]
    ] as const) {
      from.on('error', () => {})
      from.on('close', () => to.destroy())
    }
    near.pipe(far)
    far.on('data', bytes => {
      if (losses > 0 || !bytes.includes('x'.repeat(100))) return near.write(bytes)
      losses++
      return near.destroy()
    })
  })
  proxy.listen(0, '127.0.0.1')
  await once(proxy, 'listening')
  t.teardown(() => proxy.close())
  const endpoints = ['--endpoints', `127.0.0.1:${(proxy.address() as AddressInfo).port}`]
  for (const args of [
    ['put', 'k', 'new'],
    ['del', 'k']
  ]) {
    losses = 0
    const { revision } = await db.put('k', value)
    const { code, out } = await runCommand([...args, '--prev', '--timeout', '30s', ...endpoints])
    t.equal(losses, 1)
    t.equal(code, 0, args.join(' '))
    t.match(JSON.parse(out), { revision: revision + 1, previous: { value, modRevision: revision } })
  }
})

t.test('a response that no node has any more is not reported as no entry', t => {
  refuseLostResponse({ revision: 5, previous: null })
  const refused = { exitCode: 6, message: /applied at revision 5, but the response was lost: .*--at-revision 4'/ }
  t.throws(() => refuseLostResponse({ revision: 5, resultGone: true }), refused)
  t.end()
})

t.test('a write without its output may have been applied', { skip: !existsSync('/dev/full') && 'Linux' }, async t => {
  const full = openSync('/dev/full', 'w')
  t.teardown(() => closeSync(full))
  const run = async (...args: string[]): Promise<unknown> => {
    const child = spawn(process.execPath, [builtProgram, ...args, ...end], { stdio: ['ignore', full, 'ignore'] })
    const [code] = await once(child, 'exit')
    return code
  }
  t.equal(await run('incr', 'n'), 6)
  t.equal((await db.get('n'))?.value, '1')
  t.equal(await run('members', 'list'), 1, 'an action that only reads')
})

t.test('a transaction can name a lease above 2^53', async t => {
  const lease = String(2n ** 62n + 1n)
  await db.leases.grantAs(lease, { ttl: 600_000 })
  const txn = (input: string) => runCommand(['txn', ...end], { input })
  t.match(await txn(`{"then":[{"put":"leased","value":"1","lease":"${lease}"}]}`), { code: 0, err: '' })
  t.equal((await db.get('leased'))?.leaseIdText, lease)
  const compared = await txn(`{"if":[{"key":"leased","lease":{"eq":"${lease}"}}]}`)
  t.match(compared, { code: 0, out: /"succeeded":true/ })
})

t.test('the bytes of a value can be printed with the timings', async t => {
  await db.put('raw', 'bytes')
  t.match(await runCommand(['get', 'raw', '--raw', '--explain', ...end]), { code: 0, out: /^bytes$/, err: /"total":/ })
})

t.test('an import from etcd uses TLS only with a file for it', async t => {
  const [port] = await freePorts(1)
  const from = ['import', '--from-etcd', `127.0.0.1:${port}`, ...end]
  const env = { ETCDCTL_CACERT: '', ETCDCTL_CERT: '' }
  t.match(await runCommand(from, { env }), { code: 5, err: `http://127.0.0.1:${port}: ` })
})

t.test('an import refuses unpaired surrogates: different keys would become equal', async t => {
  const input = '{"key":"file-\\udcff","value":"1"}\n'
  const refused = await runCommand(['import', ...end], { input })
  t.match(refused, { code: 2, out: '', err: /line 1 is not a key with its value: .*unpaired surrogate/ })
})

t.test('an import names each field that it ignores once', async t => {
  const lines = [
    { key: 'ignored/a', value: '1', base64: true, ttl: '1m' },
    { key: 'ignored/b', value: '2', base64: true, version: 2 },
    { key: 'ignored/c', value: 'Mw==', flags: 0 },
    { key: 'ignored/d', value: 'NA==', flags: 7 }
  ]
  const input = lines.map(line => JSON.stringify(line)).join('\n')
  const { code, err } = await runCommand(['import', ...end], { input })
  t.equal(code, 0)
  t.strictSame(err.match(/'\w+' is ignored, first in line \d/g), [
    "'base64' is ignored, first in line 1",
    "'version' is ignored, first in line 2",
    "'flags' is ignored, first in line 4"
  ])
  const { out } = await runCommand(['get', 'ignored/b', '-o', 'json', '--consistency', 'stale', ...end])
  t.equal((await runCommand(['import', ...end], { input: out })).err, '', 'the output of `get`')
  const many = Object.fromEntries(Array.from({ length: 50 }, (_, at) => [`field${at}`, at]))
  const flood = await runCommand(['import', '--dry-run'], { input: JSON.stringify({ ...lines[2], ...many }) })
  t.equal(flood.err.match(/is ignored/g)?.length, 20)
})

t.test('a value or command that looks like an option of the program does not print the version', async t => {
  const dashes = /^stretto: unknown option '-v(erbose)?': write '--' before a key or value that begins with a dash\n$/
  t.match(await runCommand(['put', ...end, 'k', '-verbose']), { code: 2, out: '', err: dashes })
  t.match(await runCli(['lock', ...end, 'job', 'echo', '-v']), { code: 2, out: '', err: dashes })
  t.match(await runCli(['lock', ...end, 'job', '--', 'echo', '-v']), { code: 0, out: '-v\n' })
  for (const args of [['-v'], ['--version', 'put'], ['put', '--version']])
    t.match(await runCli(args), { code: 0, out: `${packageVersion}\n`, err: '' }, args.join(' '))
})

t.test('a tuple key is shown as its parts in tables, and as it is stored in the output for programs', async t => {
  const key = `index/${tupleKey('open', 7)}`
  await db.put(key, 'x')
  const print = async (line: string): Promise<string> => (await runCommand([...line.split(' '), ...end])).out
  for (const command of ['ls index/', 'get index/ --prefix', `history ${key}`]) {
    t.match(await print(`${command} -o table`), 'index/("open", 7)', command)
    t.equal(JSON.parse(await print(command)).key, key, command)
  }
  t.equal(await print('ls index/ -o value'), `${key}\n`)
})
