// The clients in a node's process are blocked together with it, so they get the answer of a slow query.
import { t } from 'tap'
import { startNode } from '../../lib/embedded/embed.ts'
import { defineMachine } from '../../lib/machine/machine.ts'

t.test('a query over HTTP that outlasts the patience of a distant client is answered by its first run', async t => {
  let runs = 0
  const report = (): number => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3_600)
    return ++runs
  }
  const machine = defineMachine({ state: {}, commands: {}, queries: { report } })
  const log = { info() {}, warn() {}, error() {} }
  const node = await startNode({ dataDir: t.testdir({}), listen: '127.0.0.1:0', ballast: '0', machine, log })
  t.teardown(() => node.stop())
  await node.ready()
  const headers = { 'content-type': 'application/json' }
  const response = await fetch(`http://${node.address}/v1/query/report`, { method: 'POST', headers })
  t.strictSame(await response.json(), { result: 1 })
})
