// Commands with several keys against a real node: transactions, range deletes, locks and elections.
/* oxlint-disable unicorn/no-thenable -- the branches of a transaction are named so */
import { join } from 'node:path'
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { builtProgram } from '../helpers/cluster/built-program.ts'
import { InProcessNode } from '../helpers/cluster/in-process-node.ts'
import { type CliResult, runCli } from '../helpers/cluster/run-cli.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { Running } from '../helpers/cluster/running-command.ts'
import type { Line } from '../helpers/cluster/running-node.ts'

function jsonOf(said: CliResult): unknown {
  return JSON.parse(said.out)
}

t.test('transactions, range deletes, locks and elections', async t => {
  const [port] = await freePorts(1)
  const address = `127.0.0.1:${port}`
  const end = ['--endpoints', address]
  const node = new InProcessNode(['--listen', address, '--data-dir', join(t.testdir({}), 'n1'), '--slow', '1ms'])
  t.teardown(() => node.stop())
  await node.ready()
  const cli = (...args: string[]): Promise<CliResult> => runCommand([args[0]!, ...end, ...args.slice(1)])
  const lock = (...args: string[]): Promise<CliResult> => runCli(['lock', ...end, 'l', ...args])
  const txn = (input: object | string, ...args: string[]): Promise<CliResult> => {
    return runCommand(['txn', ...args, ...end], { input: typeof input === 'string' ? input : JSON.stringify(input) })
  }

  await t.test('a transaction', async t => {
    const bytes = Buffer.from([0, 255]).toString('base64')
    const first = await txn({
      if: [
        { key: 'a', version: { eq: 0 } },
        { prefix: 'c/', absent: true }
      ],
      then: [
        { put: 'a', value: '1', previous: true },
        { put: 'b', valueBase64: bytes },
        { add: 'n', by: 5 },
        { max: 'm', number: 3 },
        { append: 'l', value: 'x' },
        { get: 'a' },
        { getRange: { prefix: '', limit: 1 } },
        { count: { from: 'b' } },
        { delete: 'zz', previous: true },
        { deleteRange: { prefix: 'c/' } },
        { txn: { if: [{ key: 'n', value: { eq: '4' } }], else: [{ get: 'b' }] } }
      ]
    })
    t.match(first, { code: 0, err: '' })
    const { revision } = jsonOf(first) as { readonly revision: number }
    const a = { key: 'a', value: '1', createRevision: revision, modRevision: revision, version: 1, leaseId: 0 }
    t.match(jsonOf(first), {
      succeeded: true,
      responses: [
        { previous: null },
        Object,
        { value: 5 },
        { value: 3 },
        { length: 1 },
        a,
        { entries: [a], more: true },
        4,
        { deleted: 0, previous: null },
        { deleted: 0 },
        { succeeded: false, responses: [{ key: 'b', valueBase64: bytes }] }
      ]
    })
    const again = {
      if: [
        { key: 'a', exists: true },
        { key: 'a', modRevision: { lt: 2 } }
      ],
      else: [{ get: 'a' }]
    }
    t.match(jsonOf(await txn(again)), { succeeded: false, responses: [a], revision })
    t.match(await txn(again, '--fail-on-else'), { code: 4, err: /a comparison failed/ })
    t.equal((await txn(again, '-o', 'value')).out, 'else\n')
    t.match((await txn(again, '-o', 'table')).out, /^a comparison failed; revision \d+\n\{"key":"a",/)
    const file = join(t.testdir({ 'txn.json': JSON.stringify({ then: [{ min: 'n', number: -7 }] }) }), 'txn.json')
    t.match(jsonOf(await cli('txn', file)), { responses: [{ value: -7 }] })
  })

  await t.test('a malformed transaction is refused with the reason, and nothing is applied', async t => {
    const faults: [string | object, RegExp][] = [
      ['{', /not valid JSON/],
      [{ when: [] }, /unknown field 'when' in a transaction: use if, then, else/],
      [{ then: [{ deleteRange: {} }] }, /has no bounds/]
    ]
    for (const [input, err] of faults) {
      const said = await txn(input)
      t.match(said, { out: '', err }, JSON.stringify(input))
      t.ok(said.code === 2 || said.code === 1, `${said.code}`)
      t.match(said.err, /^stretto txn: [^\n]*\n$/)
    }
    t.match(await txn({ then: [{ put: 'two', value: '' }, { delete: 'two' }] }), { code: 1 })
    t.match(await cli('get', 'two'), { code: 3 })
  })

  await t.test('binary keys are written and printed in base64', async t => {
    const [key, after] = ['/wA=', '/wE=']
    const given = (...args: string[]): Promise<CliResult> => cli(args[0]!, '--key-base64', ...args.slice(1))
    t.match(jsonOf(await given('put', key, 'x')), { keyBase64: key })
    t.match(jsonOf(await given('get', key)), { keyBase64: key, value: 'x' })
    t.match(jsonOf(await given('get', key, '--range-end', after)), { keyBase64: key })
    t.match(jsonOf(await given('get', '/w==', '--prefix', '--count-only')), { count: 1 })
    t.match(await given('get', key, '--range-end', key), { code: 2, err: /the range is empty/ })
    t.match(await given('get', '?'), { code: 2, err: /invalid base64: \?/ })
    const written = await txn({
      if: [{ key: { keyBase64: key }, value: { eq: 'x' } }],
      then: [{ put: { keyBase64: after }, value: 'y' }, { getRange: { from: { keyBase64: key }, limit: 9 } }]
    })
    const entries = [
      { keyBase64: key, value: 'x' },
      { keyBase64: after, value: 'y' }
    ]
    t.match(jsonOf(written), { succeeded: true, responses: [Object, { entries }] })
    t.match(await txn({ then: [{ get: { key } }] }), { code: 2, err: /unknown field 'key' in get: use keyBase64/ })
    t.match(jsonOf(await given('del', '/w==', '--prefix')), { deleted: 2 })
  })

  await t.test('several keys at one revision, and unusual keys and values', async t => {
    const certificate = '-----BEGIN CERTIFICATE-----\nAA==\n'
    for (const args of [
      ['put', 'm/1', '-5'],
      ['put', 'm/2', certificate, '--ttl', '1h'],
      ['put', '-3', '- item'],
      ['put', '--', '-x', '--prefix']
    ]) {
      t.match(await cli(...args), { code: 0, err: '' }, args.join(' '))
    }
    const all = await runCommand(['get', '-o', 'value', ...end, '--', 'm/1', '-3', '-x'])
    t.match(all, { code: 0, out: '-5\n- item\n--prefix\n' })
    t.equal((await cli('get', 'm/2', '--raw')).out, certificate)
    t.match(await cli('get', 'm/1', 'm/9', 'm/8'), {
      code: 3,
      out: /^[^\n]*"-5"[^\n]*\n$/,
      err: /keys 'm\/9', 'm\/8' not found/
    })
    t.match(await cli('del', 'm/1', 'm/2', '-3'), { code: 0, out: /"deleted":3/ })
    t.match(await cli('del', 'm/1', 'a'), { code: 3, out: /"deleted":1/, err: /key 'm\/1' not found/ })
  })

  await t.test('folders and keys of one level, and what is below a missing key', async t => {
    const many = Array.from({ length: 70 }, (_, at) => `dir/many/${at}`)
    const keys = ['dir', 'dir/a', 'dir/b/1', 'dir/b/c/2', 'dir-x/1', "dir/it's/1", ...many, 'dir/z', '/root/x/1']
    await txn({
      then: [...keys.map(key => ({ put: key, value: '' })), { put: { keyBase64: 'ZGlyL2Iv/w==' }, value: '' }]
    })
    const said = await cli('ls', 'dir/')
    t.match(said, { code: 0, err: '' })
    const items = said.out.trimEnd().split('\n')
    t.match(
      items.map(line => JSON.parse(line) as unknown),
      [
        { key: 'dir/a', modRevision: Number },
        { folder: 'dir/b/', keys: 3 },
        { folder: "dir/it's/", keys: 1 },
        { folder: 'dir/many/', keys: 70 },
        { key: 'dir/z' }
      ]
    )
    t.equal(items.length, 5)
    t.equal((await cli('ls', 'dir')).out, said.out, 'the slash at the end can be left out')
    t.match((await cli('ls', '-o', 'value')).out, /\/root\/\n(?:.*\n)*dir\ndir-x\/\ndir\/\n/)
    t.match((await cli('ls', 'dir', '-o', 'table')).out, /│ dir\/a +│ +│\n│ dir\/b\/ +│ 3 +│/)
    t.match(await cli('ls', 'di'), { code: 3, out: '', err: "stretto ls: no keys below 'di/'\n" })

    const shown = "'dir/a', 'dir/b/', 'dir/it's/' and others: run stretto ls 'dir/'"
    const below = { code: 3, err: `key 'dir/' not found; it is the folder of ${shown}\n` }
    for (const command of ['get', 'history', 'del'])
      t.match(await cli(command, 'dir/', '-o', 'table'), { ...below, out: '' })
    t.match(
      (await cli('get', "dir/it's")).err,
      /it is the folder of 'dir\/it's\/1': run stretto ls 'dir\/it'\\''s\/'\n$/
    )
    t.match(await cli('get', 'no/1', 'no/2', '-o', 'table'), {
      code: 3,
      out: '',
      err: /keys 'no\/1', 'no\/2' not found\n/
    })
    t.match(await cli('del', 'dir', '--prefix'), { code: 0 })
    t.match(await cli('del', '/root', '--prefix'), { code: 0 })
  })

  await t.test('range deletes', async t => {
    await txn({ then: ['r/1', 'r/2', 'r/3', 's'].map(key => ({ put: key, value: '' })) })
    t.match(jsonOf(await cli('del', 'r/1', '--range-end', 'r/2')), { deleted: 1 })
    t.match(jsonOf(await cli('del', 'r/', '--prefix', '--paged')), { deleted: 2 })
    t.match(await cli('del', 'r/', '--prefix', '-o', 'value'), { code: 0, out: '0\n' })
    t.match(await cli('get', 's'), { code: 0 })
    t.match(await cli('del', 's', '--prefix', '--prev'), { code: 2 })
    t.match(await cli('del', 's', '--paged'), { code: 2 })
  })

  await t.test('errors name the key, lease or limit concerned, in one line', async t => {
    const { revision } = jsonOf(await cli('put', 'r', '1')) as { readonly revision: number }
    t.match(await cli('compact', String(revision)), { code: 0 })
    const refusals: readonly [readonly string[], number, string][] = [
      [
        ['compact', String(revision - 1)],
        1,
        `revision ${revision - 1} is compacted; the oldest readable revision is ${revision}`
      ],
      [['get', 'r', '--at-revision', '1'], 1, `nothing below ${revision} can be read`],
      [['lease', 'renew', '7'], 3, 'lease 7 does not exist or has ended'],
      [['put', 'r', '2', '--lease', '7'], 3, 'lease 7 does not exist or has ended'],
      [['put', 'r', '2', '--if-absent'], 4, `'r' must not exist, but is at revision ${revision}`],
      [['get', 'k'.repeat(9000)], 1, 'the key has 9000 bytes; the limit is 8192']
    ]
    await Promise.all(
      refusals.map(async ([args, code, text]) => {
        const said = await cli(...args)
        t.match(said, { code, out: '' }, args.join(' ').slice(0, 40))
        t.match(said.err, text)
        t.match(said.err, /^stretto [a-z]+: [^\n]*\n$/)
      })
    )
  })

  await t.test('timings are printed, logged and counted, and `status --hot` shows clients and keys', async t => {
    const largePut = () => runCommand(['put', 'big/one', '-', '--explain', ...end], { input: 'x'.repeat(1_000_000) })
    const isSlow = ({ event, client, address, operation, prefix }: Line): boolean =>
      event === 'slow' &&
      client === 'stretto-js' &&
      /^127\.0\.0\.1:\d+$/.test(String(address)) &&
      operation === 'put' &&
      prefix === 'big/'
    let put = await largePut()
    // There are five such lines a second at most, and calls before may have taken them.
    while (put.code === 0 && !node.lines.some(isSlow)) put = await largePut()
    t.equal(put.code, 0)
    const { timings } = JSON.parse(put.err) as { readonly timings: Record<string, number> }
    const stages = ['queue', 'append', 'sync', 'replicate', 'commit', 'apply', 'reply']
    t.same(Object.keys(timings).toSorted(), [...stages, 'client', 'total', 'wire'].toSorted())
    const get = await cli('get', 'big/one', '--explain', '-o', 'table')
    for (const stage of ['client', 'wire', 'confirm', 'query', 'total'])
      t.match(get.err, new RegExp(` ${stage} +│ +[\\d.]+ `))
    const hot = jsonOf(await cli('status', '--hot', '-o', 'json'))
    t.match(hot, { id: 'n1', endpoint: address, clients: [{ client: 'stretto-js', address: '127.0.0.1' }] })
    t.match(hot, { keys: [{ readsPerSecond: Number, writesPerSecond: Number, watchers: 0 }] })
    t.match(await (await fetch(`http://${address}/metrics`)).text(), /stretto_slow_requests_total [1-9]/)
  })

  await t.test('a lock has one holder at a time, and its command gets the token', async t => {
    const script = 'console.log("token", process.env.STRETTO_LOCK_FENCING_TOKEN); process.exitCode = 7'
    const ran = await runCli(['lock', 'l', '--ttl', '2s', '--endpoints', address, '--', process.execPath, '-e', script])
    t.match(ran, { code: 7, out: /^token [1-9]\d*\n$/, err: '' })
    const holder = new Running(['lock', 'l', ...end])
    t.teardown(() => holder.child.kill('SIGKILL'))
    await holder.printed(/"fencingToken":\d+/)
    t.match(await lock('--no-wait'), { code: 4, out: '' })
    t.match(await lock('--wait', '100ms'), { code: 5, out: '' })
    const waiter = new Running(['lock', 'l', '-o', 'value', '--endpoints', address])
    t.teardown(() => waiter.child.kill('SIGKILL'))
    t.equal(await holder.stop('SIGINT'), 130)
    await waiter.printed(/^\d+\n$/)
    t.equal(await waiter.stop('SIGTERM'), 130)
    t.match(await lock('--no-wait', '--', process.execPath, '-e', ''), { code: 0, out: '', err: '' })
    t.match(await lock('--', join(t.testdir({}), 'nothing')), { code: 1, err: /cannot run/ })
  })

  await t.test('the cluster refuses writes of a command whose lock is lost', async t => {
    const put = [process.execPath, builtProgram, 'put', 'guarded', 'x', '--fenced', ...end]
    const ran = await runCli(['lock', 'l', ...end, '--', ...put])
    t.match(ran, { code: 0, out: /"key":"guarded"/, err: '' })
    const print = 'console.log(process.env.STRETTO_LOCK_KEY, process.env.STRETTO_LOCK_FENCING_TOKEN)'
    const { out } = await runCli(['lock', 'l', ...end, '--', process.execPath, '-e', print])
    const [STRETTO_LOCK_KEY = '', STRETTO_LOCK_FENCING_TOKEN = ''] = out.trim().split(' ')
    const env = { STRETTO_LOCK_KEY, STRETTO_LOCK_FENCING_TOKEN }
    for (const args of [
      ['put', 'guarded', 'late'],
      ['del', 'guarded']
    ]) {
      const late = await runCommand([...args, '--fenced', ...end], { env })
      t.match(late, { code: 4, out: '', err: /the lock 'l' is no longer held/ })
      t.match(await runCommand([...args, '--fenced', ...end]), { code: 2, err: /'stretto lock'/ })
    }
    t.match(jsonOf(await cli('get', 'guarded')), { value: 'x', version: 1 })
  })

  await t.test('a stale read shows node, revision and age', async t => {
    const served = { servedBy: 'n1', revision: Number, age: Number }
    t.match(jsonOf(await cli('get', 'guarded', '--consistency', 'stale')), served)
    const { out } = await cli('get', 'guarded', '--consistency', 'stale', '-o', 'table')
    t.match(out, /served by n1 at revision \d+[^\n]*\n$/)
  })

  await t.test('an election', async t => {
    const observer = new Running(['elect', 'e', ...end])
    t.teardown(() => observer.child.kill('SIGKILL'))
    await observer.printed(/"leader":null/)
    const first = new Running(['elect', 'e', 'one', ...end])
    t.teardown(() => first.child.kill('SIGKILL'))
    await observer.printed(/"leader":"one"/)
    const second = new Running(['elect', 'e', 'two', ...end])
    t.teardown(() => second.child.kill('SIGKILL'))
    t.match(await runCli(['elect', 'e', 'three', '--no-wait', ...end]), { code: 4 })
    await first.stop('SIGINT')
    await observer.printed(/"leader":"two"/)
    await second.printed(/"leader":"two"/)
    await second.stop('SIGINT')
    await observer.stop('SIGINT')
  })

  await t.test('a command under a lock is stopped when the lock cannot be renewed', async t => {
    const script = 'setInterval(() => {}, 1000)'
    const words = ['lock', 'l', '--ttl', '1s', '--endpoints', address, '--timeout', '1s', '--']
    const holder = new Running([...words, process.execPath, '-e', `console.log("up"); ${script}`])
    t.teardown(() => holder.child.kill('SIGKILL'))
    await holder.printed(/up/)
    await node.stop()
    t.equal(await holder.ended(), 4)
    t.match(holder.err, /the lock is lost/)
  })
})
