// The table of `stretto status --hot`.
import { t } from 'tap'
import { formatHotKeys } from '../../bin/support/cluster/hot-keys.ts'

t.test('the busiest clients and keys of each node, and nodes without this information', async t => {
  const hot = {
    clients: [{ client: 'ann', address: '10.0.0.9', operationsPerSecond: 12.5, bytesPerSecond: 4_096 }],
    keys: [
      { key: 'a\u001b', readsPerSecond: 3, writesPerSecond: 1, watchers: 7 },
      { keyBase64: '/wA=', cut: true, readsPerSecond: 0, writesPerSecond: 2, watchers: 0 }
    ],
    contended: [{ key: 'stock', conflictsPerSecond: 40 }]
  } as const
  const nodes = [
    { id: 'n1', endpoint: '10.0.0.1:7001', hot, error: null },
    { id: 'n2', endpoint: '10.0.0.2:7001', hot: null, error: 'no response in time' }
  ]
  const table = await formatHotKeys(nodes, 'table')
  t.match(table, /│ n1 +│ ann +│ 10\.0\.0\.9 +│ 12\.5 +│ 4 KiB +│/)
  t.match(table, /│ n1 +│ a\\u001b +│ 3 +│ 1 +│ 7 +│/)
  t.match(table, /│ n1 +│ \/wA= \(base64\)\.\.\. +│ 0 +│ 2 +│ 0 +│/)
  t.match(table, /│ n1 +│ stock +│ 40 +│/)
  t.match(table, /\nn2: no response in time$/)
  const lines = (await formatHotKeys(nodes, 'json')).split('\n').map(line => JSON.parse(line) as unknown)
  t.same(lines, [
    { id: 'n1', endpoint: '10.0.0.1:7001', ...hot },
    { id: 'n2', endpoint: '10.0.0.2:7001', error: 'no response in time' }
  ])
})
