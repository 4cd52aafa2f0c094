// The unit file: systemd accepts it, a node works within its few rights, and a removed member is not started again.
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { t } from 'tap'
import { exitCode } from '../../../bin/support/process/exit-code.ts'
import { markRemoved } from '../../../lib/node/run/removed-member.ts'
import { builtProgram } from '../../helpers/cluster/built-program.ts'
import { noContainers } from '../../helpers/deploy/containers.ts'

const unit = fileURLToPath(new URL('../../../deploy/systemd/stretto@.service', import.meta.url))
const analyze = (...args: readonly string[]) => spawnSync('systemd-analyze', [...args, unit], { encoding: 'utf8' })
const skip = analyze('--version').error === undefined ? false : 'systemd is not installed'

t.test('systemd accepts the unit, and counts its exposure as low', { skip }, async t => {
  const { status, stderr } = analyze('verify')
  t.equal(status, 0)
  t.equal(stderr, '')
  // From 0 to 100 here, 10 times the number that systemd shows.
  t.match(analyze('security', '--offline=true', '--threshold=25'), { status: 0 })
})

t.test('a member that was removed, or whose data have vanished, is not started again', async t => {
  const directory = t.testdir({})
  const [program, ...args] = setting('ExecCondition').map(word => word.replace('/var/lib/stretto/%i', directory))
  t.equal(spawnSync(program!, args).status, 0)
  markRemoved(directory)
  t.equal(spawnSync(program!, args).status, 1, 'systemd skips the start, and does not try again')
  t.match(readFileSync(unit, 'utf8'), `\nRestartPreventExitStatus=${exitCode.dataVanished}\n`)
})

function setting(name: string): string[] {
  return new RegExp(`^${name}=(.*)$`, 'm').exec(readFileSync(unit, 'utf8'))![1]!.split(' ')
}

/** The system calls of a group such as `@system-service`, as this systemd defines it. */
function callsOf(name: string): string[] {
  if (!name.startsWith('@')) return [name]
  const { stdout } = spawnSync('systemd-analyze', ['syscall-filter', name], { encoding: 'utf8' })
  return [...stdout.matchAll(/^ +([@\w-]+)$/gm)].flatMap(([, member]) => callsOf(member!))
}

const noRestrictions =
  skip ||
  noContainers ||
  (process.getuid?.() !== 0 && 'this test mounts file systems') ||
  (spawnSync('strace', ['-V']).status !== 0 && 'strace is not installed')

// No systemd runs here, so the test applies the settings itself: the mounts by `unshare`, and the filter by `strace`.
t.test(
  'a node finds its id and writes its backup within the restrictions of the unit',
  { skip: noRestrictions },
  async t => {
    const backups = setting('ReadWritePaths')[0]!.replace(/^-/, '')
    const state = `/var/lib/${setting('StateDirectory')[0]!.replace('%i', 'db')}`
    const directory = t.testdir({
      'db.yaml': `cluster: n1=127.0.0.1:7001\nballast: 0\nbackup-to: file://${backups}\n`,
      state: {},
      backups: {}
    })
    const allowed = setting('SystemCallFilter').flatMap(callsOf)
    const allBut = (calls: string[]): string => `!${calls.map(call => `?${call}`).join()}`
    const script = `ip link set lo up; mount --bind . .; cd "$PWD"
    mount -t tmpfs tmpfs /var; mkdir -p ${state} ${backups}; mount --bind state ${state}; mount --bind backups ${backups}
    mount -o remount,bind,ro /var; mount -o remount,bind,ro /; cd /; exec "$@"`
    const trace = join(directory, 'trace')
    const strace = [
      'strace',
      '-f',
      '-qq',
      '-I1',
      '--seccomp-bpf',
      '-o',
      trace,
      '-e',
      `trace=${allBut(allowed.filter(call => call !== 'socket'))}`
    ]
    const refusal = ['-e', `inject=${allBut(allowed)}:error=${setting('SystemCallErrorNumber')[0]}`]
    const start = [process.execPath, builtProgram, 'start', '--config', join(directory, 'db.yaml'), '--data-dir', state]
    const rights = ['setpriv', '--inh-caps=-all', '--bounding-set=-all', '--no-new-privs']
    const namespaces = ['--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc']
    const child = spawn(
      'unshare',
      [...namespaces, 'sh', '-ec', script, 'sh', ...strace, ...refusal, ...rights, ...start],
      { cwd: directory }
    )
    t.teardown(() => child.kill('SIGKILL'))
    let out = ''
    const isReady = new Promise(resolve => {
      for (const stream of [child.stdout, child.stderr])
        stream.on('data', data => (out += data).includes('"event":"ready"') && resolve(true))
    })
    t.equal(await Promise.race([isReady, once(child, 'close')]), true, out)
    t.not(readdirSync(join(directory, 'backups')).length, 0)
    const families = new Set(readFileSync(trace, 'utf8').match(/(?<=socket\()AF_\w+/g))
    t.ok(families.has('AF_INET'))
    t.same(
      [...families].filter(family => !setting('RestrictAddressFamilies').includes(family)),
      []
    )
  }
)
