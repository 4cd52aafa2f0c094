// A real node with a small heap survives a query that reads more than the heap holds.
import { join } from 'node:path'
import { t } from 'tap'
import { connectMachine } from '../../lib/client/client.ts'
import { machineClient } from '../../lib/machine/machine.ts'
import { freeBasePort } from '../helpers/cluster/free-base-port.ts'
import { Running } from '../helpers/cluster/running-command.ts'

const source = `import { defineMachine, table } from 'stretto/machine'
export default defineMachine({
  state: { texts: table() },
  commands: { fill: ({ state }) => state.texts.set('a', 'x'.repeat(100_000)) },
  queries: {
    keep: ({ state }, length) => Array.from({ length }, () => state.texts.get('a')).length,
    sum: ({ state }, length) => Array.from({ length }).reduce(sum => sum + state.texts.get('a').length, 0)
  }
})`

t.test('only the rows that a query keeps count towards the heap', async t => {
  const directory = t.testdir({ 'machine.mjs': source })
  const listen = `127.0.0.1:${await freeBasePort(1)}`
  const files = ['--data-dir', join(directory, 'data'), '--machine', join(directory, 'machine.mjs')]
  const node = new Running(['start', '--listen', listen, ...files], { NODE_OPTIONS: '--max-old-space-size=96' })
  const connection = connectMachine([listen], { timeout: '60s' })
  t.teardown(() => connection.close().then(() => node.stop()))
  const { call, query } = machineClient(connection)
  await call['fill']!()
  await t.rejects(query['keep']!(10_000), { reason: 'rule-failed', message: /do not fit into the heap/ })
  t.equal(await query['keep']!(300), 300, 'the garbage of the refused query does not count')
  t.equal(await query['sum']!(2_000), 200_000_000)
})
