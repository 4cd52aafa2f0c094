// Operators list, check and drop the indexes of a defined machine, which a restore and a recovery keep.
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { startNode } from '../../lib/embedded/embed.ts'
import { machineClient } from '../../lib/machine/machine.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { memoryRelease } from '../helpers/machine/memory-release.ts'
import { type Release, releaseWith } from '../helpers/sim/index-scenario.ts'

const log = { debug() {}, info() {}, warn() {}, error() {} }
const indexed = releaseWith({ one: ['a'], two: ['-b'] })

async function start(t: Test, dataDir: string, listen: string, machine: Release) {
  const node = await startNode({ id: 'n1', dataDir, listen, machine, log, ballast: '0' })
  t.teardown(() => node.stop())
  await node.ready()
  return { node, ...machineClient<Release>(node) }
}

async function startWithRows(t: Test) {
  const [directory, address] = [t.testdir({}), `127.0.0.1:${(await freePorts(1))[0]}`]
  const dataDir = join(directory, 'data')
  const { node, call } = await start(t, dataDir, address, indexed)
  await call.write([4, 5].map(key => [key, { a: 1, b: key }]))
  return { directory, dataDir, address, node }
}

t.test('indexes are listed, checked and dropped', async t => {
  const { dataDir, address, node } = await startWithRows(t)
  const run = (...words: string[]) => runCommand(['machine', ...words, '--output', 'table', '--endpoints', address])
  const duplicate = { code: 1, out: /5\W+has the same values as 4/, err: /'rows a' has 1 problem\n$/ }
  t.match(await run('check-index', 'rows.by.one'), { code: 0, out: /^no wrong entries\n$/ })
  t.match(await run('check-index', 'rows.by.one', '--unique'), duplicate)
  await node.stop()
  await start(t, dataDir, address, releaseWith({}, { one: ['a'] }))
  t.match((await run('indexes')).out, /rows -b\W+no\W+ready\W+no member\W+rows a\W+rows.by.one\W+yes\W+ready\W+n1 /)
  t.match(await run('check-index', 'rows a'), duplicate)
  t.match(await run('drop-index', 'rows.by.one'), { code: 1, err: /n1 declares the index/ })
  t.match(await run('drop-index', 'rows b'), { code: 3, err: /has no index 'rows b'/ })
  t.match(await run('drop-index', 'rows -b', '--unique'), { code: 2, err: /--unique does not apply/ })
  t.match(await run('drop-index', 'rows -b'), { code: 0, out: /^dropped/ })
  t.notMatch((await run('indexes')).out, /rows -b\W+no\W+ready/)
})

t.test('after a restore and a recovery, the indexes answer without a build', async t => {
  const { directory, dataDir, address, node } = await startWithRows(t)
  const file = join(directory, 'backup')
  await runCommand(['snapshot', 'save', file, '--endpoints', address])
  const { revision } = node.status()
  await node.stop()
  for (const words of [
    ['snapshot', 'restore', file, '--cluster', `n1=${address}`],
    ['recover', dataDir, '--address', address, '--yes']
  ]) {
    const target = join(directory, words[0]!)
    t.match(await runCommand([...words, '--id', 'n1', '--data-dir', target]), { code: 0 })
    const copy = await start(t, target, address, indexed)
    t.strictSame(
      [await copy.query.compare(), copy.node.status().revision],
      [2, revision],
      'a build would raise the revision'
    )
    await copy.node.stop()
  }
})

t.test('an index in memory follows a restore, and operators see its failure', async t => {
  const { directory, address, node } = await startWithRows(t)
  const run = (...words: string[]) => runCommand([...words, '--output', 'table', '--endpoints', address])
  const [file, target] = [join(directory, 'backup'), join(directory, 'restored')]
  await run('snapshot', 'save', file)
  await node.stop()
  await runCommand(['snapshot', 'restore', file, '--cluster', `n1=${address}`, '--id', 'n1', '--data-dir', target])
  const { call } = await start(
    t,
    target,
    address,
    memoryRelease(({ a }) => a < 0)
  )
  const gauges = async () =>
    (await (await fetch(`http://${address}/metrics`)).text()).match(/(?<=^\w+machine_index_).*/gm)
  const post = async () => {
    const options = { method: 'POST', headers: { 'content-type': 'application/json' }, body: 'null' }
    return await (await fetch(`http://${address}/v1/query/count`, options)).text()
  }
  const series = (...values: number[]): string[] =>
    ['entries', 'building', 'failed'].map((gauge, at) => `${gauge}{name="rows.by.keys"} ${values[at]}`)
  t.match([await run('query', 'count'), await post()], [{ code: 0, out: /^2\n/ }, /\b2\b/])
  t.match((await run('machine', 'indexes')).out, /rows.by.keys in memory\W+rows.by.keys\W+no\W+ready on n1: 2 entries/)
  t.strictSame(await gauges(), series(2, 0, 0))
  t.notMatch((await run('status')).out, /index/)
  for (const verb of ['check-index', 'drop-index'])
    t.match(await run('machine', verb, 'rows.by.keys'), { code: 2, err: /is an index in memory/ })

  await call.write([[7, { a: -1, b: 0 }]])
  t.match([await run('query', 'count'), await post()], [{ err: /rows.by.keys has failed/ }, /"index-failed"/])
  t.match((await run('machine', 'indexes')).out, /failed on n1 at the row 7: see its log/)
  t.strictSame(await gauges(), series(0, 0, 1))
  const warning = /the index rows.by.keys has failed on n1: see 'stretto machine indexes'/
  t.match(await run('status'), { code: 0, out: warning })
  const json = await runCommand(['status', '--output', 'json', '--endpoints', address])
  t.match(json.err, warning)
  t.strictSame(JSON.parse(json.out).failedIndexes, [{ id: 'n1', name: 'rows.by.keys' }], 'it has no key of a row')
})
