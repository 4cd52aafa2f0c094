// Commands that run other programs, against a node in this process.
import { once } from 'node:events'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { t } from 'tap'
import { freePorts, LocalCluster } from '../../bin/support/cluster/local-cluster.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { isRunning } from '../helpers/cluster/is-running.ts'
import { runCli } from '../helpers/cluster/run-cli.ts'
import { Running } from '../helpers/cluster/running-command.ts'
import { until } from '../helpers/time/awaited.ts'

t.test('edit and watch', async t => {
  const store = await startStore({ id: 'n1', listen: '127.0.0.1:0', ballast: '0', dataDir: join(t.testdir({}), 'n1') })
  t.teardown(() => store.stop())
  const { db } = store
  await db.ready({ timeout: '30s' })
  const end = ['--endpoints', store.address]

  await t.test('an edited key keeps its lease', async t => {
    const large = String(2n ** 62n + 1n)
    await db.leases.grantAs(large, { ttl: 600_000 })
    await db.put('large', 'one', { lease: large })
    await db.put('ttl', 'one', { ttl: 600_000 })
    for (const key of ['large', 'ttl']) {
      const before = await db.get(key)
      t.match(await runCli(['edit', key, ...end], { env: { VISUAL: '', EDITOR: 'echo two >' } }), { code: 0 })
      const { value, leaseId, leaseIdText } = (await db.get(key))!
      t.match(
        { value, leaseId, leaseIdText },
        { value: 'two', leaseId: before!.leaseId, leaseIdText: before!.leaseIdText },
        key
      )
    }
  })

  await t.test('Ctrl-C during an edit is for the editor', async t => {
    const script = 'echo up; kill -INT "$PPID"; read -r line; echo "$line" > "$1"'
    const editor = join(t.testdir({ 'editor.sh': script }), 'editor.sh')
    const editing = new Running(['edit', 'interrupted', ...end], { VISUAL: '', EDITOR: `sh '${editor}'` })
    await editing.printed(/up/)
    editing.child.kill('SIGINT')
    editing.child.stdin!.end('two\n')
    t.equal(await editing.ended(), 0, editing.err)
    t.equal((await db.get('interrupted'))?.value, 'two')
  })

  await t.test('a Ctrl-C that arrives after the end of the editor does not discard the text', async t => {
    // The editor leaves a named pipe, so the command waits for the text until it has handled the signal.
    const editor = join(t.testdir({ 'editor.sh': 'rm "$1"; mkfifo "$1"; echo "$1"' }), 'editor.sh')
    const editing = new Running(['edit', 'late', ...end], { VISUAL: '', EDITOR: `sh '${editor}'` })
    const [, file] = await editing.printed(/^(.+)\n/)
    const pipe = await open(file!, 'w')
    t.teardown(() => pipe.close())
    editing.child.kill('SIGINT')
    await until('the answer to the signal', () => editing.err.endsWith('\n'))
    await pipe.writeFile('two\n')
    await pipe.close()
    t.equal(await editing.ended(), 0, editing.err)
    t.match(editing.err, `press Ctrl-C again to stop, which leaves your text in ${file}\n`)
    t.equal((await db.get('late'))?.value, 'two')
  })

  await t.test('only what a successful handler has started outlives the watch', async t => {
    const { revision } = await db.put('exit/0', '')
    await db.put('exit/9', '')
    const handler = 'sleep 600 >/dev/null 2>&1 & echo $!; exit $(basename $STRETTO_WATCH_KEY)'
    const watch = ['watch', 'exit/', '--prefix', '--from-revision', String(revision), ...end, '--', 'sh', '-c', handler]
    const { code, out } = await runCli(watch)
    const pids = out.trim().split('\n').map(Number)
    t.equal(code, 9)
    t.strictSame(pids.map(isRunning), [true, false])
    process.kill(pids[0]!)
  })

  await t.test('a watch with a command fails when changes have been compacted', async t => {
    const { revision } = await db.put('w', '1')
    await db.delete('w')
    await db.cluster.compact((await db.put('w', '2')).revision)
    const watch = ['watch', 'w', '--from-revision', String(revision), ...end, '--', 'cat']
    t.match(await runCli(watch), { code: 1, out: '', err: /^stretto watch: .*compacted.*\n$/ })
  })

  await t.test('a watch of bare values reports compacted changes on stderr', async t => {
    const watching = new Running(['watch', 'w', '--from-revision', '1', '-o', 'value', ...end])
    t.teardown(() => watching.stop())
    await watching.printed(/^2\n$/)
    await until('the notice', () => watching.err.endsWith('\n'))
    t.equal(watching.err, 'older changes have been compacted; current state:\n')
  })
})

t.test('watch and elect can be started before the cluster', async t => {
  const [port] = await freePorts(1)
  const listen = `127.0.0.1:${port}`
  const end = ['--endpoints', listen, '--timeout', '500ms', '-o', 'json']
  const commands = [
    ['watch', 'a'],
    ['watch', 'a', ...end, '--', 'cat'],
    ['elect', 'boss'],
    ['elect', 'boss', 'ann']
  ]
  const running = commands.map(args => new Running(args.includes('--') ? args : [...args, ...end]))
  t.teardown(() => Promise.all(running.map(command => command.stop())))
  for (const command of running) {
    while (command.err === '') await once(command.child.stderr!, 'data')
    t.match(
      command.err,
      /^still waiting for the cluster: no node has answered in time \(.*ECONNREFUSED.*\): start a node/
    )
  }
  const store = await startStore({ id: 'n1', listen, ballast: '0', dataDir: join(t.testdir({}), 'n1') })
  t.teardown(() => store.stop())
  await running[3]!.printed(/"leader":"ann"/)
  await running[2]!.printed(/"leader":"ann"/)
  const writing = setInterval(() => void store.db.put('a', '1').catch(() => {}), 200)
  t.teardown(() => clearInterval(writing))
  for (const command of running.slice(0, 2)) await command.printed(/"key":"a"/)
  const directory = new Running(['watch', 'config/', ...end])
  t.teardown(() => directory.stop())
  await once(directory.child.stderr!, 'data')
  t.equal(directory.err, "watching the single key 'config/': add --prefix for all keys below it\n")
  t.match(await runCli(['elect', 'other', 'ann', '--no-wait', '--endpoints', '127.0.0.1:1', '--timeout', '500ms']), {
    code: 5
  })
})

t.test('a local cluster ignores the TLS options that clients of another one use', async t => {
  const dataDir = t.testdir({})
  const names = ['STRETTO_TLS_CA', 'STRETTO_TLS_CERT', 'STRETTO_TLS_KEY']
  for (const name of names) process.env[name] = join(dataDir, 'missing.pem')
  const [port] = await freePorts(1)
  const cluster = new LocalCluster({
    dataDir,
    nodes: new Map([['n1', `127.0.0.1:${port}`]]),
    line: () => {},
    ended: () => {}
  })
  t.teardown(async () => {
    for (const name of names) delete process.env[name]
    await cluster.stop()
  })
  await t.resolves(cluster.start())
})
