// Runs a command so that all processes it starts can be ended with it.
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { constants } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { formatText } from '../output/print.ts'
import { CommandError, exitCode } from '../process/exit-code.ts'

/** Time for a command to stop after a signal to this process. */
export const stopGraceMs = 10_000
const pollMs = 50
/**
 * A shell script that reads the id of a process or group, and kills it when its input ends, which happens when this
 * process ends. It also kills the descendants, after stopping each so that it cannot start others. Finally it kills the
 * orphans in the group that is named next, except the processes that are listed after that.
 */
const guardProgram = `
list() {
  [ -e /proc/self/stat ] || { ps -A -o pid=,ppid=,pgid=; return; }
  for file in /proc/[0-9]*/stat; do
    read -r pid facts < "$file" && facts=\${facts##*) } && echo "$pid \${facts#* }"
  done
}
end() {
  kill -s STOP -- "$1"
  list | while read -r pid parent rest; do [ "$parent" != "$1" ] || end "$pid"; done
  kill -s KILL -- "$1"
}
read -r id group members && ! read -r line || exit
end "$id"
left=$(list | while read -r pid parent its rest; do [ "$its" != "$group" ] || echo "$pid $parent"; done)
present=$(echo "$left" | while read -r pid parent; do printf '%s ' "$pid"; done)
echo "$left" | while read -r pid parent; do
  case " $members " in *" $pid "*) continue ;; esac
  case " $members $present" in *" $parent "*) ;; *) end "$pid" ;; esac
done`

/**
 * A command in its own process group. On a terminal it shares the group of this process, since only that group can
 * prompt for passwords. Its processes are then found through their parents, and its orphans by searching the group.
 */
export class CommandGroup {
  /** Resolves with the exit code of the command; 128 + number for a signal, as in a shell. */
  readonly exited: Promise<number>
  readonly #child: ChildProcess
  readonly #ownGroup = !process.stdin.isTTY && process.platform !== 'win32'
  /** Ends the command also when this process is killed, as by SIGKILL. Started first: the command may be quick. */
  readonly #guard = startGuard()
  /** The processes that were in this process's group before the command started. */
  readonly #earlier = this.#ownGroup ? [] : groupIn(listProcesses())
  readonly #kill = (): void => {
    send(this.#processes(), 'SIGKILL')
    this.#guard.kill('SIGKILL')
  }

  /** @param input - Its standard input; by default that of this process. */
  constructor([program, ...args]: readonly string[], env: NodeJS.ProcessEnv, input?: string) {
    const stdin = input === undefined ? 'inherit' : 'pipe'
    const child = spawn(program!, args, { stdio: [stdin, 'inherit', 'inherit'], env, detached: this.#ownGroup })
    this.#child = child
    if (child.pid !== undefined) {
      const others = [this.#earlier[0]?.group, ...this.#earlier.map(({ pid }) => pid)].join(' ')
      this.#guard.stdin!.write(this.#ownGroup ? `${-child.pid}\n` : `${child.pid} ${others}\n`)
    }
    child.stdin?.on('error', () => {}) // a command need not read its input
    child.stdin?.end(input)
    this.exited = new Promise((resolve, reject) => {
      child.on('error', error => {
        reject(new CommandError(exitCode.failed, `cannot run '${formatText(program!)}': ${error.message}`))
      })
      child.on('exit', (code, signal) => resolve(code ?? 128 + (signal === null ? 0 : constants.signals[signal])))
    })
    process.once('exit', this.#kill)
  }

  /** Ends all processes with SIGTERM, and those that still run after the grace time with SIGKILL. */
  async end(graceMs: number): Promise<void> {
    const processes = this.#processes()
    const deadline = performance.now() + graceMs
    send(processes, 'SIGTERM')
    while (send(processes, 0) && !areZombies(processes) && performance.now() < deadline) await sleep(pollMs)
    send(processes, 'SIGKILL')
    this.release()
  }

  /** Lets the remaining processes run, also after the end of this one. */
  release(): void {
    this.#guard.kill('SIGKILL')
    process.off('exit', this.#kill)
  }

  /** Process ids; a negative one names a group. */
  #processes(): number[] {
    const { pid } = this.#child
    if (pid === undefined) return []
    if (this.#ownGroup) return [-pid]
    const all = listProcesses()
    const left = orphansIn(all).filter(orphan => !this.#earlier.some(({ pid }) => pid === orphan))
    return [pid, ...left].flatMap(each => [each, ...descendantsOf(each, all)])
  }
}

function startGuard(): ChildProcess {
  const guard = spawn('sh', ['-c', guardProgram], { stdio: ['pipe', 'ignore', 'ignore'], detached: true })
  // A container need not have a shell.
  guard.on('error', () => {})
  guard.stdin.on('error', () => {})
  guard.unref()
  return guard
}

/** Returns false if none of the processes exists any more. Signal 0 only tests that. */
function send(processes: readonly number[], signal: NodeJS.Signals | 0): boolean {
  const sent = processes.map(id => {
    try {
      return process.kill(id, signal)
    } catch {
      return false
    }
  })
  return sent.includes(true)
}

interface ProcessFacts {
  readonly pid: number
  readonly parent: number
  readonly group: number
  readonly isZombie: boolean
}

/** Lists all processes. Container images often have no `ps`, and only Linux has /proc. */
function listProcesses(): ProcessFacts[] {
  return (existsSync('/proc/self/stat') ? readStats() : runPs()).flatMap(line => {
    const [pid, state, parent, group] = line.trim().split(/\s+/, 4)
    if (group === undefined) return []
    return [{ pid: Number(pid), parent: Number(parent), group: Number(group), isZombie: state!.startsWith('Z') }]
  })
}

function readStats(): string[] {
  return readdirSync('/proc').flatMap(name => {
    if (!/^\d+$/.test(name)) return []
    try {
      const stat = readFileSync(`/proc/${name}/stat`, 'latin1')
      // After the name of the program, which can contain spaces and parentheses.
      return [`${name} ${stat.slice(stat.lastIndexOf(')') + 1).trim()}`]
    } catch {
      return [] // it has ended
    }
  })
}

function runPs(): string[] {
  const args = ['-A', '-o', 'pid=,stat=,ppid=,pgid=']
  const { stdout } = spawnSync('ps', args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] })
  return (stdout ?? '').split('\n')
}

/** True for processes that have ended but are not reaped by their new parent, which is process 1 of a container. */
function areZombies(processes: readonly number[]): boolean {
  const left = listProcesses().filter(({ pid, group }) => processes.includes(pid) || processes.includes(-group))
  return left.length > 0 && left.every(({ isZombie }) => isZombie)
}

/**
 * Returns the orphans of this group: processes that the system has given to a parent outside the group. The shell that
 * started this process does not count as such a parent. There are none if this process adopts orphans itself, as
 * process 1 of a container does.
 */
function orphansIn(all: readonly ProcessFacts[]): number[] {
  const members = groupIn(all)
  const parents = new Set([process.ppid, ...members.map(({ pid }) => pid)])
  return members.filter(({ parent }) => !parents.has(parent)).map(({ pid }) => pid)
}

/** The processes in the group of this one. */
function groupIn(all: readonly ProcessFacts[]): ProcessFacts[] {
  const own = all.find(({ pid }) => pid === process.pid)
  return all.filter(({ group }) => group === own?.group)
}

function descendantsOf(pid: number, all: readonly ProcessFacts[]): number[] {
  const found = [pid]
  for (const ancestor of found) found.push(...all.flatMap(each => (each.parent === ancestor ? [each.pid] : [])))
  return found.slice(1)
}
