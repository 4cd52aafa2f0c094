// What an operator of a defined machine does in place of `export` and `undo`.
import { join } from 'node:path'
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { startNode } from '../../lib/embedded/embed.ts'
import { defineMachine, machineClient, table } from '../../lib/machine/machine.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'

const machine = defineMachine({
  state: { orders: table<bigint, [string, Date]>() },
  commands: {
    repair({ state }, { key, value }: { key: [string, Date]; value: bigint }) {
      if (state.orders.get(key) === undefined) state.orders.set(key, value)
    },
    remove: ({ state }, key: [string, Date]) => state.orders.delete(key)
  },
  queries: { order: ({ state }, key: [string, Date]) => state.orders.get(key) }
})

const options = { machine, ballast: '0', log: { debug() {}, info() {}, warn() {}, error() {} } }

t.test('a command of the store names the way for a machine', async t => {
  const node = await startNode({ ...options, dataDir: t.testdir({}), listen: '127.0.0.1:0' })
  t.teardown(() => node.stop())
  await node.ready()
  for (const [line, advice] of [
    ['export orders', 'snapshot save FILE.*machine rows TABLE --snapshot FILE'],
    ['export orders --format csv', 'machine rows'],
    ['undo orders --revision 2', 'repair-rows.md'],
    ['undo orders --writes --revision 2', 'repair-rows.md'],
    ['put a 1', 'stretto call'],
    ['user list', '--admin-token-file'],
    ['compact 1', '--physical']
  ] as const) {
    const result = await runCommand([...line.split(' '), '--endpoints', node.address])
    t.match(result, { code: 1, err: new RegExp(`^.*has no keys.*${advice}.*\n$`) }, line)
  }
  t.notMatch((await runCommand(['export', 'orders', '--exact'])).err, /machine/)
})

t.test('a deleted row returns from a copy, whose printed start pauses its tasks', async t => {
  const directory = t.testdir({})
  const node = await startNode({ ...options, dataDir: join(directory, 'data'), listen: '127.0.0.1:0' })
  t.teardown(() => node.stop())
  const { call, query } = machineClient<typeof machine>(node)
  const key: [string, Date] = ['ada', new Date(7)]
  const file = join(directory, 'backup')
  await call.repair({ key, value: 5n })
  await runCommand(['snapshot', 'save', file, '--endpoints', node.address])
  await call.remove(key)

  const cluster = `n1=127.0.0.1:${(await freePorts(1))[0]}`
  const restore = ['snapshot', 'restore', file, '--cluster', cluster, '-o', 'table', '--data-dir']
  t.match((await runCommand([...restore, join(directory, 'successor')])).out, /machine, \.{3}.*\n.*FILE \.{3}/)
  const dataDir = join(directory, 'copy')
  t.match((await runCommand([...restore, dataDir, '--copy'])).out, /pauseTasks: true.*\n.*FILE --pause-tasks/)
  const copy = await startNode({ ...options, id: 'n1', dataDir, cluster, pauseTasks: true })
  t.teardown(() => copy.stop())
  await copy.ready()
  const { out: input } = await runCommand(['machine', 'rows', 'orders', '--endpoints', copy.address])
  await runCommand(['call', 'repair', '-', '--endpoints', node.address], { input })
  t.equal(await query.order(key), 5n)
})
