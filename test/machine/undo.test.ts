// Whether an undo has taken a run back already is read from the history.
import { t } from 'tap'
import { startNode } from '../../lib/embedded/embed.ts'
import type { MachineChannel } from '../../lib/machine/client.ts'
import { correctRows, rowCorrectionOf } from '../../lib/machine/corrections.ts'
import { defineMachine, machineClient, table } from '../../lib/machine/machine.ts'
import { findUndone, readRun, reversedChanges } from '../../lib/machine/undo.ts'

const machine = defineMachine({
  history: '7d',
  state: { orders: table<number>() },
  commands: {
    add({ state }, keys: string[]) {
      for (const key of keys) state.orders.set(key, 1)
    }
  }
})

t.test('the check of one run does not read the later changes of other rows', async t => {
  const log = { debug() {}, info() {}, warn() {}, error() {} }
  const node = await startNode({ id: 'n1', listen: '127.0.0.1:0', dataDir: t.testdir({}), ballast: '0', log, machine })
  t.teardown(() => node.stop())
  const { call, history } = machineClient<typeof machine>(node)
  await history('orders', 'a').since()
  await call.add(['a', 'b'])
  await call.add(Array.from({ length: 2_000 }, (_, at) => `other ${at}`))
  const first = await history('orders', 'a')[Symbol.asyncIterator]().next()
  const run = await readRun(node, first.value.position)
  const undo = { ...run, changes: reversedChanges(run) }

  let queries = 0
  const query: MachineChannel['query'] = (...terms) => {
    queries++
    return node.query(...terms)
  }
  const counting = { query } as MachineChannel
  t.equal((await findUndone(counting, [undo])).size, 0)
  t.equal(queries, 2)

  await correctRows(node, 'undo', { rows: undo.changes.map(rowCorrectionOf) })
  t.equal((await findUndone(node, [undo])).size, 1)
})
