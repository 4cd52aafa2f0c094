// Limits processes to a share of a CPU: with control groups if available, otherwise by stopping them periodically.
import { mkdirSync, rmdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

const periodUs = 100_000
/** The period in which processes are stopped and continued. */
const turnMs = 50

export interface CpuShare {
  readonly by: 'cgroup' | 'signals'
  end(): void
}

/** Limits each process to `share` of one CPU. */
export function holdCpu(pids: readonly number[], share: number): CpuShare {
  return byGroups(pids, share) ?? bySignals(pids, share)
}

/** Creates a control group for each process; null without permission. */
function byGroups(pids: readonly number[], share: number): CpuShare | null {
  const made: string[] = []
  const end = (): void => {
    for (const [at, directory] of made.entries()) {
      try {
        // A group can be removed once its process has moved to another one or has ended.
        writeFileSync(join(directory, '..', 'cgroup.procs'), String(pids[at]))
      } catch {
        // It has ended.
      }
      removeGroup(directory)
    }
  }
  try {
    for (const pid of pids) {
      const quota = Math.round(share * periodUs)
      made.push(holdInGroup(pid, quota))
    }
    return { by: 'cgroup', end }
  } catch {
    end()
    return null
  }
}

/** The system may need a moment to see that a group is empty. One that remains does no harm. */
function removeGroup(directory: string): void {
  for (let tries = 0; tries < 20; tries++) {
    try {
      return rmdirSync(directory)
    } catch {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10)
    }
  }
}

function holdInGroup(pid: number, quotaUs: number): string {
  const name = `stretto-bench-${pid}`
  try {
    const directory = `/sys/fs/cgroup/cpu/${name}`
    mkdirSync(directory)
    writeFileSync(`${directory}/cpu.cfs_period_us`, String(periodUs))
    writeFileSync(`${directory}/cpu.cfs_quota_us`, String(quotaUs))
    writeFileSync(`${directory}/cgroup.procs`, String(pid))
    return directory
  } catch {
    const directory = `/sys/fs/cgroup/${name}`
    mkdirSync(directory)
    writeFileSync(`${directory}/cpu.max`, `${quotaUs} ${periodUs}`)
    writeFileSync(`${directory}/cgroup.procs`, String(pid))
    return directory
  }
}

/** Stops and continues all processes at the same times. */
function bySignals(pids: readonly number[], share: number): CpuShare {
  let runs = true
  let timer: NodeJS.Timeout
  const turn = (): void => {
    runs = !runs
    for (const pid of pids) signal(pid, runs ? 'SIGCONT' : 'SIGSTOP')
    timer = setTimeout(turn, turnMs * (runs ? share : 1 - share))
  }
  timer = setTimeout(turn, turnMs * share)
  const end = (): void => {
    clearTimeout(timer)
    for (const pid of pids) signal(pid, 'SIGCONT')
  }
  return { by: 'signals', end }
}

function signal(pid: number, name: NodeJS.Signals): void {
  try {
    process.kill(pid, name)
  } catch {
    // It has ended.
  }
}
