// Unusual and invalid input for a real node: it is stored unchanged, or refused with one line and not applied.
/* oxlint-disable unicorn/no-thenable -- the branches of a transaction are named so */
import { join } from 'node:path'
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { connect, type Entry, op } from '../../lib/client/client.ts'
import { InProcessNode } from '../helpers/cluster/in-process-node.ts'
import { type CliResult, runCli } from '../helpers/cluster/run-cli.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'

function nested(depth: number): string {
  const inner = JSON.stringify({ then: [{ put: 'word', value: 'y' }] })
  return `${'{"then":[{"txn":'.repeat(depth - 1)}${inner}${'}]}'.repeat(depth - 1)}`
}

t.test('unusual and invalid input', async t => {
  const [port] = await freePorts(1)
  const address = `127.0.0.1:${port}`
  const node = new InProcessNode(['--listen', address, '--data-dir', join(t.testdir({}), 'n1')])
  t.teardown(() => node.stop())
  await node.ready()
  const cli = (...args: string[]): Promise<CliResult> => runCommand(args, { env: { STRETTO_ENDPOINTS: address } })
  /** Commands that listen for signals. */
  const apart = (...args: string[]): Promise<CliResult> => runCli(args, { env: { STRETTO_ENDPOINTS: address } })
  const txn = (asked: object | string): Promise<CliResult> => {
    const input = typeof asked === 'string' ? asked : JSON.stringify(asked)
    return runCommand(['txn'], { input, env: { STRETTO_ENDPOINTS: address } })
  }
  const db = connect([address])
  t.teardown(() => db.close())

  // Two such keys were once returned as the same text: what was listed could not be deleted.
  await t.test('binary keys are returned with their bytes, which other calls accept', async t => {
    const keys = [Uint8Array.of(0xfe, 0x61), Uint8Array.of(0xff, 0x61)]
    const store = db.namespace('b/')
    await Promise.all([store.put('\ufffda', 'text'), ...keys.map(key => store.put(key, String(key[0])))])
    const found: Entry<string>[] = []
    for await (const entry of store.range()) found.push(entry)
    t.same(
      found.map(({ key, keyBytes }) => [key, keyBytes]),
      [['\ufffda', undefined], ...keys.map(key => ['\ufffda', key])]
    )
    t.match(await cli('get', 'b/', '--prefix', '--keys-only'), { out: /"keyBase64":"Yi\/\+YQ=="/ })
    const inTransaction = await store.transact(async tx => (await tx.range({})).map(({ keyBytes }) => keyBytes))
    t.same(inTransaction, [undefined, ...keys])
    for (const { key, keyBytes, value } of found) {
      t.equal((await store.get(keyBytes ?? key))?.value, value)
      t.match(await store.delete(keyBytes ?? key, { previous: true }), { deleted: 1, previous: { value } })
    }
  })

  await t.test('names of object properties are normal keys', async t => {
    const names = ['__proto__', 'constructor', 'hasOwnProperty', 'a\0b', ' ']
    await Promise.all(names.map(name => db.put(name, name)))
    const found = await db.getMany([...names, 'toString'])
    t.same(
      found.map(entry => entry?.value),
      [...names, undefined]
    )
  })

  await t.test('an invalid call does not affect others of the same tick', async t => {
    const results = await Promise.allSettled([
      db.put('beside', '1'),
      db
        .txn()
        .then(op.deleteRange({ from: 'z', to: 'a' }))
        .commit(),
      db.put('short', '1', { ttl: 5 }),
      db.put('beside', '2')
    ])
    t.same(
      results.map(({ status }) => status),
      ['fulfilled', 'rejected', 'rejected', 'fulfilled']
    )
    t.match(await db.getMany(['beside', 'short']), [{ value: '2' }, null])
  })

  await t.test('the command line refuses invalid input with one line', async t => {
    const { revision } = await db.put('word', 'x')
    const get = [{ get: 'word' }]
    const refusals: readonly [Promise<CliResult>, number, string][] = [
      [cli('get', 'z', '--range-end', 'a'), 2, "--range-end 'a' must be greater than 'z'"],
      [cli('del', 'z', '--range-end', 'z'), 2, "--range-end 'z' must be greater than 'z'"],
      [apart('watch', 'z', '--range-end', 'a'), 2, "--range-end 'a' must be greater than 'z'"],
      [apart('lock', 'l', '--no-wait', '--wait', '1s'), 2, 'either --wait or --no-wait'],
      [cli('put', 'word', 'y', '--ttl', '10ms'), 1, 'ttl must be at least 1000 ms'],
      [cli('get', 'word', '--min-revision', '99999', '--timeout', '300ms'), 5, 'waiting for revision 99999'],
      [cli('status', '--endpoints', '127.0.0.1:1'), 5, 'start a node there, or name others with --endpoints'],
      [txn(nested(20)), 2, 'nested more than 8 levels deep'],
      [txn(nested(3_000)), 2, 'values are nested more than 100 levels deep'],
      [txn({ if: [{ key: 'a', prefix: 'b', absent: true }], then: get }), 2, 'has either a key or a range, not both'],
      [txn({ if: [{ key: 'a', exists: false }], then: get }), 2, 'absent and exists must be true or omitted'],
      [txn({ if: [{ prefix: 'a', exists: true }], then: get }), 2, 'a range supports only "absent"'],
      [
        txn({
          then: [
            { put: 'word', value: 'y' },
            { append: 'word', value: 'z' }
          ]
        }),
        1,
        "changes 'word' more than once"
      ],
      [txn({ then: [{ put: 'other', value: 'y' }, { add: 'word' }] }), 1, "the value of 'word' is not an integer"],
      [
        txn({ then: [{ put: 'word', value: 'y' }, { deleteRange: { from: 'b', to: 'a' } }] }),
        1,
        'ends before it begins'
      ]
    ]
    for (const [refusal, code, text] of refusals) {
      const said = await refusal
      t.match(said, { code, out: '' }, text)
      t.match(said.err, text)
      t.match(said.err, /^stretto [a-z]+: [^\n]*\n$/)
    }
    t.match(await db.read('word'), { entry: { value: 'x' }, revision })
  })
})
