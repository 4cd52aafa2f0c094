// Machines for the commands of the manual, made of Linux namespaces. Each has its own processes, /etc, /var/lib and an
// address in 10.0.0.0/24, on a network that has no connection to any other. No systemd runs on them: small scripts take
// the place of `systemctl` and `journalctl`, and run the command of the unit file as its user.
import { type ChildProcessWithoutNullStreams, execFile, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import type { Test } from 'tap'
import { awaited } from '../time/awaited.ts'

const execute = promisify(execFile)
const root = fileURLToPath(new URL('../../..', import.meta.url))
const probe = 'mount -t tmpfs tmpfs /var/lib && ip link add type bridge && ip link add type veth'

/** The reason why machines cannot run here; false if they can. */
export const noMachines: string | false =
  spawnSync('unshare', ['--net', '--mount', 'sh', '-c', probe]).status !== 0 &&
  'this user may not create a network of namespaces'

function unitSetting(name: string): string {
  const unit = readFileSync(join(root, 'deploy/systemd/stretto@.service'), 'utf8')
  return new RegExp(`^${name}=(.*)$`, 'm').exec(unit)![1]!.replaceAll('%i', 'db')
}

const user = unitSetting('User')

const systemctl = `
is_running() { [ -e /run/pid ] && kill -0 "$(< /run/pid)" 2> /dev/null; }
start() {
  is_running && return
  install -d -o ${user} -m ${unitSetting('StateDirectoryMode')} /var/lib/${unitSetting('StateDirectory')}
  rm -f /run/ready
  env -i --chdir=/ PATH="$PATH" NOTIFY_SOCKET=/run/ready ${unitSetting('Environment')} \\
    setpriv --reuid=${user} --regid=${user} --clear-groups ${unitSetting('ExecStart')} &>> /run/journal &
  echo $! > /run/pid
  until [ -e /run/ready ]; do
    is_running || { tail /run/journal >&2; exit 1; }
    sleep 0.1
  done
}
stop() {
  is_running && kill "$(< /run/pid)"
  SECONDS=0
  while is_running; do
    ((SECONDS < ${unitSetting('TimeoutStopSec')})) || kill -KILL "$(< /run/pid)"
    sleep 0.1
  done
}
case "$*" in
  'start stretto@db' | 'enable --now stretto@db') start ;;
  'stop stretto@db') stop ;;
  'restart stretto@db') stop; start ;;
  *) echo "these machines do not support systemctl $*" >&2; exit 2 ;;
esac`

const scripts = {
  systemctl,
  journalctl: `[ "$*" = '-u stretto@db' ] && cat /run/journal`,
  'systemd-notify': 'touch "$NOTIFY_SOCKET"',
  stretto: 'exec node "$(dirname "$0")/../package/bin/stretto.js" "$@"'
}

// The user of the service may be unable to reach Node and the repository at their real paths.
const bootScript = `
mount --bind "$1" bin/node; mount --bind "$2" package
mount -t tmpfs -o mode=755 tmpfs /etc; mount -t tmpfs tmpfs /run; mount -t tmpfs -o mode=755,size=256m tmpfs /var/lib
printf '%s\\n' root:x:0:0::/:/bin/sh ${user}:x:999:999::/:/bin/sh > /etc/passwd
printf '%s\\n' root:x:0: ${user}:x:999: > /etc/group
ip link set lo up; echo up; cat; exit`

export class Machine {
  readonly #directory: string
  /** Its child is process 1 of the machine, which ends with its input, and so also when the test is killed. */
  readonly #holder: ChildProcessWithoutNullStreams
  readonly #closed: Promise<unknown>

  private constructor(directory: string) {
    this.#directory = directory
    const namespaces = ['--net', '--mount', '--pid', '--fork', '--mount-proc']
    const boot = ['bash', '-ec', bootScript, 'boot', process.execPath, root]
    this.#holder = spawn('unshare', [...namespaces, ...boot], { cwd: directory })
    this.#closed = once(this.#holder, 'close')
  }

  /** Starts the first machine of a new network. All its machines share their working directory. */
  static async first(t: Test, address: string): Promise<Machine> {
    const directory = mkdtempSync(join(tmpdir(), 'stretto-machines-'))
    t.teardown(() => rmSync(directory, { recursive: true }))
    for (const name of ['bin', 'package']) mkdirSync(join(directory, name))
    chmodSync(directory, 0o755)
    writeFileSync(join(directory, 'bin/node'), '')
    for (const [name, script] of Object.entries(scripts))
      writeFileSync(join(directory, 'bin', name), `#!/bin/bash\n${script}\n`, { mode: 0o755 })
    const machine = await Machine.#boot(t, directory)
    await machine.run(`ip link add switch address ${macOf(address)} up type bridge`)
    await machine.run(`ip address add ${address}/24 dev switch`)
    return machine
  }

  static async #boot(t: Test, directory: string): Promise<Machine> {
    const machine = new Machine(directory)
    t.teardown(() => machine.destroy())
    const { stdout, stderr } = machine.#holder
    const failed = text(stderr).then(reason => Promise.reject(new Error(`a machine has not started: ${reason}`)))
    await Promise.race([once(stdout, 'data'), failed])
    return machine
  }

  /** Starts a further machine in the network of this one, which must be the first. */
  async addNeighbor(t: Test, address: string): Promise<Machine> {
    const machine = await Machine.#boot(t, this.#directory)
    const { pid } = machine.#holder
    const link = `ip link add to${pid} master switch up type veth peer name eth0 address ${macOf(address)} netns ${pid}`
    await execute('nsenter', [`--target=${this.#holder.pid}`, '--net', ...link.split(' ')])
    await machine.run(`ip address add ${address}/24 dev eth0; ip link set eth0 up`)
    return machine
  }

  /** Runs commands as root, and returns their output. Rejects if one fails. */
  async run(commands: string): Promise<string> {
    const { pid } = this.#holder
    const namespaces = [`--target=${pid}`, '--net', '--mount', '--wd', `--pid=/proc/${pid}/ns/pid_for_children`]
    const env = { PATH: `${this.#directory}/bin:/usr/sbin:/usr/bin:/sbin:/bin` }
    const running = execute('nsenter', [...namespaces, 'bash', '-eo', 'pipefail', '-c', commands], { env })
    return (await awaited(`the end of ${commands}`, running)).stdout
  }

  /** Kills its processes, and loses its disk. */
  async destroy(): Promise<void> {
    this.#holder.stdin.destroy()
    await this.#closed
  }
}

/** A successor at the same address has the same hardware address, so that nobody waits for an ARP entry to expire. */
function macOf(address: string): string {
  return [2, 0, ...address.split('.').map(Number)].map(byte => byte.toString(16)).join(':')
}
