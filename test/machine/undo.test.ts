// The history of a row shows its latest runs, and whether an undo has taken one of them back already.
import { type Test, t } from 'tap'
import { startNode } from '../../lib/embedded/embed.ts'
import type { RuleBatch } from '../../lib/machine/changes.ts'
import type { MachineChannel } from '../../lib/machine/client.ts'
import { correctRows, rowCorrectionOf } from '../../lib/machine/corrections.ts'
import { defineMachine, machineClient, table } from '../../lib/machine/machine.ts'
import { latestRunsReader } from '../../lib/machine/row-lookup.ts'
import { findUndone, readRun, reversedChanges } from '../../lib/machine/undo.ts'

const machine = defineMachine({
  history: '7d',
  state: { orders: table<number>() },
  commands: {
    add({ state }, keys: string[]) {
      for (const key of keys) state.orders.set(key, 1)
    },
    set: ({ state }, value: number) => state.orders.set('a', value)
  }
})

async function start(t: Test) {
  const log = { debug() {}, info() {}, warn() {}, error() {} }
  const node = await startNode({ id: 'n1', listen: '127.0.0.1:0', dataDir: t.testdir({}), ballast: '0', log, machine })
  t.teardown(() => node.stop())
  const client = machineClient<typeof machine>(node)
  await client.history('orders', 'a').since()
  const counted = { queries: 0 }
  const query: MachineChannel['query'] = (...terms) => {
    counted.queries++
    return node.query(...terms)
  }
  return { node, ...client, counted, counting: { query } as MachineChannel }
}

async function all(runs: AsyncIterable<RuleBatch>): Promise<RuleBatch[]> {
  const found: RuleBatch[] = []
  for await (const run of runs) found.push(run)
  return found
}

t.test('the check of one run does not read the later changes of other rows', async t => {
  const { node, call, history, counted, counting } = await start(t)
  await call.add(['a', 'b'])
  await call.add(Array.from({ length: 2_000 }, (_, at) => `other ${at}`))
  const first = await history('orders', 'a')[Symbol.asyncIterator]().next()
  const run = await readRun(node, first.value.position)
  const undo = { ...run, changes: reversedChanges(run) }

  t.equal((await findUndone(counting, [undo])).size, 0)
  t.equal(counted.queries, 2)

  await correctRows(node, 'undo', { rows: undo.changes.map(rowCorrectionOf), undoes: run.position })
  t.equal((await findUndone(node, [undo])).size, 1)
})

t.test('the undo of a later, equal run does not count as that of an earlier one', async t => {
  const { node, call, history } = await start(t)
  for (const value of [1, 2, 1, 2]) await call.set(value)
  for (const run of (await all(history('orders', 'a'))).slice(1).toReversed()) {
    const undo = { ...run, changes: reversedChanges(run) }
    t.equal((await findUndone(node, [undo])).size, 0)
    t.equal(
      await correctRows(node, 'undo', { rows: undo.changes.map(rowCorrectionOf), undoes: run.position }),
      'applied'
    )
    t.equal((await findUndone(node, [undo])).size, 1)
  }
})

t.test('the latest runs of a busy row take one query', async t => {
  const { call, counted, counting } = await start(t)
  await Promise.all(Array.from({ length: 1_000 }, (_, value) => call.set(value)))
  const { runs } = await latestRunsReader(counting, { table: 'orders', key: 'a' }, 3)(new AbortController().signal)
  t.strictSame([runs.map(({ changes }) => changes[0]!.value), counted.queries], [[999, 998, 997], 1])
})

t.test('each loop over the history of a row reads it anew', async t => {
  const { call, history } = await start(t)
  const runs = history('orders', 'a')
  await runs.since()
  t.equal((await all(runs)).length, 0)
  await call.set(1)
  t.equal((await all(runs)).length, 1)
})
