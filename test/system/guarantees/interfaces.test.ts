// Each way in which a program uses the store, once: with clients of other systems, without a server process,
// and without the store.
import { join } from 'node:path'
import { Etcd3 } from 'etcd3'
import { Keyv } from 'keyv'
import { t } from 'tap'
import { KeyvStore } from '../../../lib/adapters/keyv/keyv.ts'
import { connect } from '../../../lib/client/client.ts'
import { startNode, startStore } from '../../../lib/embedded/embed.ts'
import { simulate } from '../../../lib/sim/simulate.ts'
import { runCli } from '../../helpers/cluster/run-cli.ts'
import { Tally } from '../../helpers/machine/counting-machine.ts'

const patient = { timeout: '60s' }

t.test('one store', async t => {
  const directory = t.testdir({})
  const settings = { id: 'n1', listen: '127.0.0.1:0', ballast: '0', etcdApi: true }
  const store = await startStore({ ...settings, dataDir: join(directory, 'n1') })
  t.teardown(() => store.stop())
  await store.db.put('greeting', 'hello', patient)
  const cli = (...args: string[]) => runCli([...args, '--endpoints', store.address])

  await t.test('client of the key-value cluster', async t => {
    await using db = connect([store.address])
    const watch = db.watch({ prefix: 'w/' })
    await db.withLock('job', lock => db.put('w/1', 'x', { fencing: lock, ...patient }))
    for await (const { changes } of watch) {
      t.match(changes, [{ type: 'put', entry: { key: 'w/1', value: 'x' } }])
      break
    }
  })

  await t.test('command line', async t => t.match(await cli('get', 'greeting', '--raw'), { out: 'hello', code: 0 }))

  await t.test('HTTP', async t => {
    const response = await fetch(`http://${store.address}/v1/kv/greeting`)
    t.match(await response.json(), { value: 'hello' })
  })

  await t.test('clients of etcd', async t => {
    const etcd = new Etcd3({ hosts: store.address })
    t.teardown(() => etcd.close())
    t.equal(await etcd.get('greeting').string(), 'hello')
    await etcd.put('greeting').value('hello from etcd3')
    t.equal((await store.db.get('greeting'))?.value, 'hello from etcd3')
  })

  await t.test('adapters', async t => {
    const keyv = new Keyv({ store: new KeyvStore(store.db) })
    await keyv.set('a', { b: 1 })
    t.same(await keyv.get('a'), { b: 1 })
  })

  await t.test('backups', async t => {
    const [file, next] = [join(directory, 'backup'), join(directory, 'restored')]
    t.match(await cli('snapshot', 'save', file), { code: 0 })
    const target = ['--id', 'n1', '--data-dir', next, '--cluster', 'n1=127.0.0.1:1']
    t.match(await runCli(['snapshot', 'restore', file, ...target]), { code: 0 })
  })
})

t.test('replication of your own state machine', async t => {
  const options = { id: 'n1', listen: '127.0.0.1:0', dataDir: t.testdir({}) }
  for (const expected of [1, 2]) {
    const node = await startNode({ ...options, machine: new Tally() })
    const { answer } = await node.propose(Uint8Array.of(1))
    t.equal(Buffer.from(answer!).toString(), String(expected), 'the state outlives the process')
    await node.stop()
  }
})

t.test('deterministic simulator', async t => {
  const { operations, violations } = await simulate({ nodes: 5, seeds: 4, faults: 'all', duration: '5s' })
  t.ok(operations > 500)
  t.strictSame(violations, [])
})
