// How processes end: complete output, signals, terminals, and child processes of commands under a lock.
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { createWriteStream, existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Test, t } from 'tap'
import { launcherFile } from '../../bin/launcher.ts'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { quotedForShell } from '../../bin/support/output/print.ts'
import { builtProgram } from '../helpers/cluster/built-program.ts'
import { isRunning } from '../helpers/cluster/is-running.ts'
import { NodeProcess } from '../helpers/cluster/real-cluster.ts'
import { runCli } from '../helpers/cluster/run-cli.ts'
import { Running } from '../helpers/cluster/running-command.ts'
import { awaited, until } from '../helpers/time/awaited.ts'

const hasScript = isInstalled('script')

/** The address of a new node. */
async function startNode(t: Test): Promise<string> {
  const node = new NodeProcess(['--listen', '127.0.0.1:0', '--data-dir', join(t.testdir({}), 'n1'), '--ballast', '0'])
  t.teardown(() => node.kill())
  return String((await node.ready())['address'])
}

t.test('commands of clients', async t => {
  const address = await startNode(t)
  const end = ['--endpoints', address]

  await t.test('a slow pipe gets the whole value, and a closed pipe is no error', async t => {
    const value = 'x'.repeat(1_000_000)
    t.equal((await runCli(['put', 'big', '-', ...end], { input: value })).code, 0)
    const get = `${quotedForShell(process.execPath)} ${quotedForShell(builtProgram)} get big -o value --endpoints ${address}`
    const text = execFileSync('sh', ['-c', `{ ${get}; echo " $?" >&2; } | { sleep 0.3; wc -c; }`], { encoding: 'utf8' })
    t.equal(Number(text), value.length + 1)
    const early = spawn('sh', ['-c', `{ ${get}; echo "code $?" >&2; } | head -c 1`], {
      stdio: ['ignore', 'pipe', 'pipe']
    })
    let err = ''
    early.stderr.setEncoding('utf8').on('data', (piece: string) => (err += piece))
    await once(early, 'close')
    t.equal(err, 'code 0\n')
  })

  await t.test('a backup can be written to and read from a pipe', async t => {
    const stretto = `${quotedForShell(process.execPath)} ${quotedForShell(builtProgram)}`
    const pipe = `${stretto} snapshot save - --endpoints ${address} | ${stretto} snapshot verify -`
    t.match(JSON.parse(execFileSync('sh', ['-c', pipe], { encoding: 'utf8' })), { file: '-', keys: 1 })
  })

  await t.test('an interrupted command removes its temporary files', async t => {
    const TMPDIR = t.testdir({})
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
      // The command copies its standard input to a temporary file, and this input never ends.
      const verify = spawn(process.execPath, [builtProgram, 'snapshot', 'verify', '-'], { env: { TMPDIR } })
      t.teardown(() => verify.kill('SIGKILL'))
      verify.stdin.write('the beginning of a backup')
      await until('a temporary file', () => readdirSync(TMPDIR, { recursive: true }).length > 1)
      verify.kill(signal)
      await once(verify, 'close')
      t.strictSame(readdirSync(TMPDIR), [], signal)
    }
  })

  await t.test('all processes that a command under a lock has started end with it', async t => {
    // The guard against SIGKILL learns the id of the command just after its start.
    const script = 'sleep 300 & sleep 1; echo "pid $!"; wait'
    const endBy = async (signal: NodeJS.Signals): Promise<void> => {
      const holder = new Running(['lock', signal, ...end, '--', 'sh', '-c', script])
      const [, pid] = await holder.printed(/pid (\d+)/)
      await holder.stop(signal) // waits until no process has the output of the command open
      t.notOk(isRunning(Number(pid)), `after ${signal}`)
    }
    await Promise.all((['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT', 'SIGKILL'] as const).map(endBy))
    const left = await runCli([
      'lock',
      'left',
      ...end,
      '--',
      'sh',
      '-c',
      'sleep 300 > /dev/null 2>&1 & echo $!; exit 7'
    ])
    t.equal(left.code, 7)
    t.notOk(isRunning(Number(left.out)), 'after the command')
  })

  await t.test(
    'the same on a terminal, without ps',
    { skip: hasScript ? false : 'needs the program script' },
    async t => {
      const programs = t.testdir({ sh: t.fixture('symlink', '/bin/sh'), sleep: t.fixture('symlink', '/bin/sleep') })
      const onTerminal = (script: string): string[] => {
        const words = [process.execPath, builtProgram, 'lock', 'terminal', ...end, '--', 'sh', '-c', script]
        const command = `PATH=${quotedForShell(programs)} exec ${words.map(quotedForShell).join(' ')}`
        return ['-qec', command, '/dev/null']
      }
      const out = execFileSync('script', onTerminal('(trap "" HUP; exec sleep 300) & echo "pid $!"'), {
        encoding: 'utf8'
      })
      t.notOk(isRunning(Number(/pid (\d+)/.exec(out)?.[1])), 'a process whose parent has ended')

      // The guard against SIGKILL learns the id of the command just after its start.
      const script = 'trap "" HUP; (sleep 300 & echo "$!"); sh -c "sleep 300; :" & sleep 1; echo "pids $PPID $!"; wait'
      const terminal = spawn('script', onTerminal(script), { stdio: ['ignore', 'pipe', 'ignore'] })
      let text = ''
      terminal.stdout.setEncoding('utf8').on('data', (piece: string) => (text += piece))
      while (!/pids \d+ \d+\s/.test(text)) await once(terminal.stdout, 'data')
      const [orphan, holder, child] = text.match(/\d+/g)!.map(Number)
      const grandchild = await until('a process of the child', () => {
        const listed = spawnSync('ps', ['-o', 'pid=', '--ppid', String(child)], { encoding: 'utf8' }).stdout
        return /\d+/.exec(listed)
      })
      process.kill(holder!, 'SIGKILL')
      for (const pid of [Number(grandchild[0]), orphan!])
        await until(`the end of process ${pid}`, () => !isRunning(pid))
    }
  )

  await t.test('as process 1 of a container, a watch ends on SIGTERM', async t => {
    const isolated = ['--pid', '--fork', '--kill-child', process.execPath, launcherFile]
    if (!isInstalled('unshare') || !succeeds('unshare', ['--pid', '--fork', 'true'])) {
      return t.pass('a watch as process 1', { skip: 'needs root' })
    }
    const watch = spawn('unshare', [...isolated, 'watch', 'k', '--from-revision', '1', ...end], { stdio: 'pipe' })
    t.teardown(() => watch.kill('SIGKILL'))
    await runCli(['put', 'k', 'v', ...end])
    await once(watch.stdout, 'data')
    const [first] = execFileSync('ps', ['-o', 'pid=', '--ppid', String(watch.pid)], { encoding: 'utf8' })
      .trim()
      .split('\n')
    process.kill(Number(first), 'SIGTERM')
    const [code] = await once(watch, 'close')
    t.equal(code, 143)
  })
})

t.test('output that cannot be written is an error', { skip: existsSync('/dev/full') ? false : 'Linux' }, t => {
  const run = (command: string, limit = 'unlimited') => {
    const script = `ulimit -f ${limit}; ${quotedForShell(process.execPath)} ${quotedForShell(launcherFile)} ${command}`
    const { status, stderr } = spawnSync('sh', ['-c', script], { encoding: 'utf8' })
    return { status, stderr }
  }
  const failed = (code: string) => ({
    status: 1,
    stderr: new RegExp(`^stretto: cannot write the output: ${code}: [^\\n]+\\n$`)
  })
  t.match(run('--help > /dev/full'), failed('ENOSPC'))
  t.match(run('completion bash > /dev/full'), failed('ENOSPC'), 'of a command that writes once, at its end')
  // The limit cuts the only write, as a disk does that becomes full.
  t.match(
    run(`completion bash > ${quotedForShell(join(t.testdir({}), 'cut'))}`, '1'),
    failed('EFBIG'),
    'of which a part was written'
  )
  t.end()
})

t.test('during the start of a node SIGHUP reloads its options afterwards, and SIGUSR2 does not end it', async t => {
  const directory = t.testdir({})
  const config = join(directory, 'config')
  execFileSync('mkfifo', [config])
  const args = ['--listen', '127.0.0.1:0', '--data-dir', join(directory, 'n1'), '--ballast', '0', '--config', config]
  // The launcher keeps these signals from ending a node that is still being loaded.
  const node = new NodeProcess(args, [launcherFile])
  t.teardown(() => node.kill())
  // Opening a named pipe for writing waits until the node opens it for reading.
  const first = createWriteStream(config)
  await once(first, 'open')
  node.signal('SIGHUP')
  node.signal('SIGUSR2')
  first.end('log-level: info\n')
  // The reload blocks the node until the pipe has a writer, so a later line may not be written before that.
  await node.line(({ event }) => event === 'start')
  const second = createWriteStream(config)
  await once(second, 'open')
  second.end('log-level: info\nhistory: 1h\n')
  t.match(await node.line(({ event }) => event === 'options'), { taken: ['history'] })
  t.match(await node.ready(), { id: 'n1' })
  t.match(await node.stop(), { code: 0 })
})

t.test('a node ends with the process that has started it, also while it is being loaded', async t => {
  const args = ['start', '--listen', '127.0.0.1:0', '--data-dir', join(t.testdir({}), 'n1'), '--ballast', '0']
  const node = spawn(process.execPath, [launcherFile, ...args], { stdio: ['ignore', 'ignore', 'inherit', 'ipc'] })
  t.teardown(() => node.kill('SIGKILL'))
  node.disconnect()
  const [code] = (await awaited('the end of the node', once(node, 'exit'), 30_000)) as [number]
  t.equal(code, 0)
})

t.test('a node on a terminal', { skip: hasScript ? false : 'needs the program script' }, async t => {
  const [port] = await freePorts(1)
  const address = `127.0.0.1:${port}`
  const words = [process.execPath, builtProgram, 'start', '--listen', address, '--ballast', '0', '--data-dir']
  const command = [...words, join(t.testdir({}), 'n1')].map(quotedForShell).join(' ')
  const terminal = spawn('script', ['-qfc', `exec ${command}`, '/dev/null'], { stdio: 'pipe' })
  t.teardown(() => terminal.kill('SIGKILL'))
  let out = ''
  terminal.stdout.setEncoding('utf8').on('data', (text: string) => (out += text))
  while (!/is ready at/.test(out)) await once(terminal.stdout, 'data')
  const pid = Number(/process (\d+)/.exec(out)?.[1])

  terminal.stdin.write('\u0013') // Ctrl-S
  for (let line = 0; line < 20; line++) {
    process.kill(pid, 'SIGHUP') // each writes a line to the log
    await sleep(10) // signals that arrive together count as one
  }
  t.equal((await fetch(`http://${address}/readyz`)).status, 200, 'serves while its output is held')

  terminal.kill('SIGKILL')
  await until('the end of a node whose terminal is closed', () => !isRunning(pid))
})

t.test('a cluster on a paused terminal restarts its nodes', { skip: hasScript ? false : 'needs script' }, async t => {
  const [port] = await freePorts(1)
  const options = ['--nodes', '1', '--base-port', String(port), '--restart', '--data-dir', join(t.testdir({}), 'c')]
  const command = [process.execPath, builtProgram, 'cluster', ...options].map(quotedForShell).join(' ')
  const terminal = spawn('script', ['-qfc', `exec ${command}`, '/dev/null'], { stdio: 'pipe' })
  t.teardown(() => terminal.kill('SIGKILL'))
  let out = ''
  terminal.stdout.setEncoding('utf8').on('data', (text: string) => (out += text))
  while (!/The cluster is ready/.test(out) || !/process \d+/.test(out)) await once(terminal.stdout, 'data')
  t.match(out, /a new, empty cluster begins/)
  t.notMatch(out, /starts with the data/, 'a terminal gets no routine lines before the banner')
  const first = Number(/process (\d+)/.exec(out)?.[1])
  terminal.stdin.write('\u0013') // Ctrl-S
  await sleep(100) // nothing tells when the terminal has stopped the output
  process.kill(first, 'SIGKILL')
  await until('the end of the killed node', () => !isRunning(first))
  await until('a node that was restarted', () => isReady(`127.0.0.1:${port}`))
  terminal.stdin.write('\u0011') // Ctrl-Q
  await until('the routine lines of the restart', () => /starts with the data/.test(out))
})

t.test('a node whose log output is not read serves requests and stops', async t => {
  const [port] = await freePorts(1)
  const address = `127.0.0.1:${port}`
  const args = ['start', '--listen', address, '--ballast', '0', '--data-dir', join(t.testdir({}), 'n1')]
  const node = spawn(process.execPath, [builtProgram, ...args, '--log-level', 'debug'], {
    stdio: ['ignore', 'pipe', 'ignore']
  })
  t.teardown(() => node.kill('SIGKILL'))
  await once(node.stdout, 'readable')
  await until('a node that is ready', () => isReady(address))
  for (let line = 0; line < 1_500; line++) {
    node.kill('SIGHUP')
    if (line % 10 === 0) await sleep(1) // signals that arrive together count as one
  }
  t.equal((await fetch(`http://${address}/readyz`)).status, 200)
  node.kill('SIGTERM')
  const [code] = await once(node, 'exit')
  t.equal(code, 0)
})

function isReady(address: string): Promise<boolean> {
  return fetch(`http://${address}/readyz`).then(
    ({ ok }) => ok,
    () => false
  )
}

function isInstalled(program: string): boolean {
  return succeeds('sh', ['-c', `command -v ${program}`])
}

function succeeds(program: string, args: readonly string[]): boolean {
  try {
    execFileSync(program, args, { stdio: 'ignore' })
    return true
  } catch {
    return false
  }
}
