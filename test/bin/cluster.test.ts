// `stretto cluster` with data of a cluster that was restored, or has lost or removed nodes.
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { splitWords } from '../../bin/prompt.ts'
import { ignoredDirectories, nodesOf, readShape, recordRemoved } from '../../bin/support/cluster/cluster-shape.ts'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { adoptRestoredCluster } from '../../bin/support/cluster/restored-cluster.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { freeBasePort } from '../helpers/cluster/free-base-port.ts'
import { ask } from '../helpers/cluster/real-cluster.ts'
import { runCli } from '../helpers/cluster/run-cli.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { Running } from '../helpers/cluster/running-command.ts'

t.test('removed nodes are left out, also once their directories are deleted', async t => {
  const state = () => ({ 'state-1': {} })
  const directory = t.testdir({
    'cluster.json': '{"nodes":5,"basePort":7101,"removed":["n2","n4"]}',
    n1: state(),
    n3: { ...state(), removed: '' },
    n4: state(),
    n5: state()
  })
  const shape = readShape(directory, {})
  t.same([...nodesOf(shape)], Object.entries({ n1: '127.0.0.1:7101', n4: '127.0.0.1:7104', n5: '127.0.0.1:7105' }))
  t.same(shape.removed, ['n2', 'n3'], 'n4 has joined again')
  t.same(readShape(directory, { nodes: '3' }), shape)
  t.throws(() => readShape(directory, { nodes: '5' }), { message: /contains a cluster of 3 nodes from port 7101/ })
  recordRemoved(directory)
  rmSync(join(directory, 'n3'), { recursive: true })
  t.same(readShape(directory, {}), shape)
  const gone = t.testdir({ 'cluster.json': '{"nodes":1,"basePort":7101}', n1: { removed: '' } })
  t.throws(() => readShape(gone, {}), { message: /all nodes in .* have been removed from their cluster/ })
})

t.test('without data of a cluster, the usual nodes are created', async t => {
  const usual = ['n1', 'n2', 'n3']
  const anew = t.testdir({ 'cluster.json': '{"nodes":3,"basePort":7101,"removed":["n3"]}', 'peer-secret': 'x' })
  t.same([...nodesOf(readShape(anew, {})).keys()], usual, 'the removed one belonged to a cluster that is gone')
  const other = t.testdir({ n4: { 'state-1': {} } })
  t.same([...nodesOf(readShape(other, {})).keys()], usual, 'beside a node of its own')
  t.throws(() => readShape(other, { nodes: '4' }), { message: /contains data of 'stretto start'/ })
})

t.test('a cluster goes on without a removed node, and gives its data to one that has lost its disk', async t => {
  const dataDir = join(t.testdir({}), 'data')
  const args = ['cluster', '--base-port', String(await freeBasePort(4)), '--data-dir', dataDir]
  let cluster = new Running([...args, '--nodes', '4', '--restart'])
  t.teardown(() => cluster.child.kill('SIGTERM'))
  const [, endpoints = ''] = await cluster.printed(/endpoints +(\S+)/)
  t.match(await runCommand(['put', 'k', 'v', '--endpoints', endpoints]), { code: 0 })
  t.match(await runCommand(['members', 'remove', 'n4', '--endpoints', endpoints]), { code: 0 })
  await cluster.printed(
    /n4 \| was removed from the cluster; 3 of 3 nodes are running: the cluster still has a majority/
  )
  t.match(JSON.parse(readFileSync(join(dataDir, 'cluster.json'), 'utf8')), { nodes: 4, removed: ['n4'] })
  t.equal(await cluster.stop('SIGINT'), 0)
  t.notMatch(cluster.out, /restarting/)

  for (const id of ['n2', 'n4']) rmSync(join(dataDir, id), { recursive: true })
  cluster = new Running([...args, '--nodes', '3', '--restart'])
  await cluster.printed(/The cluster is ready/)
  const [, all = ''] = await cluster.printed(/endpoints +(\S+)/)
  t.equal((await runCommand(['get', 'k', '-o', 'value', '--endpoints', all])).out, 'v\n', 'n2 joins with an empty disk')
  t.equal(await cluster.stop(), 0)
  t.notOk(existsSync(join(dataDir, 'n4')))
  t.notMatch(cluster.out, /restarting/)
})

t.test('the nodes of a cluster accept web pages of --allow-origin', async t => {
  const ports = await freePorts(1)
  const args = ['cluster', '--nodes', '1', '--base-port', String(ports[0]), '--data-dir', t.testdir({})]
  const invalid = await runCli([...args, '--allow-origin', 'localhost:5173'])
  t.match(invalid, { code: 2, err: /^stretto cluster: n1: invalid origin 'localhost:5173' in --allow-origin: .+\n$/ })
  const cluster = new Running([...args, '--allow-origin', 'http://localhost:5173,https://app.example'])
  t.teardown(() => cluster.stop())
  const [, endpoint = ''] = await cluster.printed(/endpoints +(\S+)/)
  const { headers } = await ask(endpoint, '/status', { headers: { origin: 'https://app.example' } })
  t.equal(headers['access-control-allow-origin'], 'https://app.example')
})

t.test('a cluster names the nodes in its directory that it does not run', async t => {
  const state = () => ({ 'state-1': {} })
  const dataDir = t.testdir({ db1: state(), n4: state(), n5: { ...state(), removed: '' }, certs: {}, notes: '' })
  const cluster = new Running([
    'cluster',
    '--nodes',
    '1',
    '--base-port',
    String(await freeBasePort(1)),
    '--data-dir',
    dataDir
  ])
  t.teardown(() => cluster.stop())
  await cluster.printed(/The cluster is ready/)
  t.match(cluster.err, /^stretto cluster: warning: .* does not run: db1, n4; .*\n$/)
  t.strictSame(ignoredDirectories(dataDir, readShape(dataDir, {})), ['db1', 'n4'], 'also now that n1 has a state')
  t.match(cluster.out, /starts with the data/, 'a pipe gets the whole log')
})

t.test('restored nodes run as a cluster, and the printed command starts one that has ended', async t => {
  const directory = t.testdir({})
  const [backup, dataDir] = [join(directory, 'backup'), join(directory, 'the data')]
  const store = await startStore({ listen: '127.0.0.1:0', ballast: '0', dataDir: join(directory, 'n1') })
  await store.ready()
  await store.db.put('k', 'v')
  t.match(await runCommand(['snapshot', 'save', backup, '--endpoints', store.address]), { code: 0 })
  await store.stop()
  await adoptRestoredCluster(directory)
  t.notOk(existsSync(join(directory, 'cluster.json')), 'a node that has run is not adopted')

  const nodes = nodesOf({ nodes: 3, basePort: await freeBasePort() })
  const list = [...nodes].map(node => node.join('=')).join(',')
  const restore = (id: string, members = list) => {
    rmSync(join(dataDir, id), { recursive: true, force: true })
    return runCommand([
      'snapshot',
      'restore',
      backup,
      '--id',
      id,
      '--data-dir',
      join(dataDir, id),
      '--cluster',
      members
    ])
  }
  const refusalOf = (id: string) => ({ message: new RegExp(`${id} is not restored as .* --cluster ${list}$`) })
  const otherList = list.replace('127.0.0.1', '127.0.0.2')
  await restore('n1', otherList)
  await t.rejects(adoptRestoredCluster(dataDir), refusalOf('n1'), 'another address')
  await restore('n1')
  await restore('n2', otherList)
  await t.rejects(adoptRestoredCluster(dataDir), refusalOf('n2'), 'another cluster')
  await restore('n2')
  await t.rejects(adoptRestoredCluster(dataDir), refusalOf('n3'), 'a missing node')
  await restore('n3')

  const cluster = new Running(['cluster', '--data-dir', dataDir])
  t.teardown(() => cluster.stop())
  await cluster.printed(/The cluster is ready: 3 nodes/)
  const kill = async (id: string, state = '2 of 3 nodes are running: .* has a majority'): Promise<void> => {
    const [, pid] = await cluster.printed(new RegExp(`${id} is ready at \\S+, process (\\d+)`))
    process.kill(Number(pid), 'SIGKILL')
    await cluster.printed(new RegExp(`${id} \\| was killed by SIGKILL; ${state}`))
  }
  await kill('n2')
  const [, command = ''] = await cluster.printed(/n2 \| start it again in another terminal: npx stretto (.*)\n/)
  const again = new Running(splitWords(command))
  t.teardown(() => again.stop())
  await again.printed(/n2 is ready/)
  await kill('n3')
  const get = ['get', 'k', '-o', 'value', '--timeout', '30s', '--endpoints', nodes.get('n2')!]
  t.equal((await runCommand(get)).out, 'v\n')

  // The whole cluster cannot start again while n2 has its port.
  await kill('n1', '1 of 3 nodes are running: no majority')
  await cluster.printed(/n1 \| start it again in another terminal/)
  await cluster.ended()
  t.match(cluster.err, /stop n2, which you have started elsewhere, before you run it again/)
})
