// A node as a service: it notifies systemd, and reopens its log file after a rotation.
import { chmodSync, existsSync, readFileSync, renameSync, rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { exitCode } from '../../bin/support/process/exit-code.ts'
import { Running } from '../helpers/cluster/running-command.ts'
import { eventually } from '../helpers/time/real-time.ts'

t.test('systemd is notified when the node has opened its data', async t => {
  const told = join(t.testdir({ 'systemd-notify': '#!/bin/sh\necho "$@" >> "$NOTIFY_SOCKET"\n' }), 'told')
  chmodSync(join(dirname(told), 'systemd-notify'), 0o755)
  const environment = { NOTIFY_SOCKET: told, PATH: `${dirname(told)}:${process.env['PATH']}` }
  const args = ['start', '--listen', '127.0.0.1:0', '--data-dir', join(dirname(told), 'n1'), '--ballast', '0']
  const node = new Running(args, environment)
  t.teardown(() => node.child.kill('SIGKILL'))
  // The shell creates the file before it writes.
  t.ok(await eventually(() => existsSync(told) && readFileSync(told, 'utf8').endsWith('\n')))
  t.match(readFileSync(told, 'utf8'), /^--ready --status=n1 at 127\.0\.0\.1:\d+\n$/)
  await node.stop()
})

t.test('SIGUSR2 continues the log in a new file, and the first line of each file names node and data', async t => {
  const directory = t.testdir({})
  const [file, dataDir] = [join(directory, 'n1.log'), join(directory, 'n1')]
  const node = new Running([
    'start',
    '--listen',
    '127.0.0.1:0',
    '--data-dir',
    dataDir,
    '--ballast',
    '0',
    '--log-file',
    file
  ])
  t.teardown(() => node.child.kill('SIGKILL'))
  const holds = (path: string, text: string): boolean => existsSync(path) && readFileSync(path, 'utf8').includes(text)
  t.ok(await eventually(() => holds(file, '"event":"ready"')))
  t.match(JSON.parse(readFileSync(file, 'utf8').split('\n')[0]!), { event: 'start', id: 'n1', dataDir })
  renameSync(file, `${file}.1`)
  node.child.kill('SIGUSR2')
  t.ok(await eventually(() => holds(file, '"event":"log"')))
  t.match(JSON.parse(readFileSync(file, 'utf8').split('\n')[0]!), { event: 'log', id: 'n1', dataDir })
  await node.stop()
  t.ok(holds(file, '"event":"stopping"'))
  t.notOk(holds(`${file}.1`, '"event":"stopping"'))
  t.equal(node.out, '')
})

t.test('a node whose data have vanished ends with an exit code of its own, and one line', async t => {
  const dataDir = join(t.testdir({}), 'n1')
  const node = new Running(['start', '--listen', '127.0.0.1:0', '--data-dir', dataDir, '--ballast', '0'])
  t.teardown(() => node.child.kill('SIGKILL'))
  await node.printed(/"event":"ready"/)
  rmSync(dataDir, { recursive: true })
  t.equal(await node.ended(), exitCode.dataVanished)
  t.match(node.err.replace(dataDir, 'DIR'), /^stretto start: DIR has vanished while the node was running: .*\n$/)
})

t.test('a local cluster does not restart nodes without their data', async t => {
  const dataDir = join(t.testdir({}), 'data')
  const [port] = await freePorts(1)
  const args = ['cluster', '--nodes', '1', '--base-port', String(port), '--data-dir', dataDir, '--restart']
  const cluster = new Running(args)
  t.teardown(() => cluster.stop())
  await cluster.printed(/The cluster is ready/)
  rmSync(join(dataDir, 'n1'), { recursive: true })
  t.equal(await cluster.ended(), exitCode.failed)
  t.match(cluster.err, /all nodes have exited/)
})
