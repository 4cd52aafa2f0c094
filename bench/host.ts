// Describes the machine of a benchmark: hardware, latency of durable writes, and CPU time of processes.
import { closeSync, existsSync, fdatasyncSync, openSync, readdirSync, readFileSync, rmSync, writeSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { systemErrorCode } from '../lib/base/usage-error.ts'
import type { Machine } from './report.ts'

const syncsCount = 50
const clockTicksPerSecond = 100
const wakeUpsPattern = /^voluntary_ctxt_switches:\s+(\d+)/m

/** `directory` is on the disk of the nodes; null if the benchmark has not started them. */
export function describeMachine(directory: string | null): Machine {
  return {
    cpus: availableParallelism(),
    node: process.version,
    platform: `${process.platform}-${process.arch}`,
    fsyncMs: directory === null ? null : measureSync(directory)
  }
}

function measureSync(directory: string): number {
  const file = join(directory, 'sync-probe')
  const descriptor = openSync(file, 'w', 0o600)
  const page = new Uint8Array(4_096).fill(1)
  const times: number[] = []
  for (let count = 0; count < syncsCount; count++) {
    const begun = performance.now()
    writeSync(descriptor, page)
    fdatasyncSync(descriptor)
    times.push(performance.now() - begun)
  }
  closeSync(descriptor)
  rmSync(file)
  times.sort((a, b) => a - b)
  return Number(times[Math.floor(syncsCount / 2)]!.toFixed(3))
}

/** Resident memory without file pages (`RssAnon`); 0 where the system does not report it. */
export function anonymousBytesOf(pid: number): number {
  const file = `/proc/${pid}/status`
  const [, kib = 0] = (existsSync(file) && /^RssAnon:\s+(\d+) kB/m.exec(readFileSync(file, 'latin1'))) || []
  return 1024 * Number(kib)
}

/** Microseconds of CPU time of these processes together; null where the system does not report it. */
export function cpuUsOf(pids: readonly number[]): number | null {
  try {
    return pids.reduce((sum, pid) => sum + cpuUsOfOne(pid), 0)
  } catch {
    return null
  }
}

function cpuUsOfOne(pid: number): number {
  const text = readFileSync(`/proc/${pid}/stat`, 'latin1')
  // The second field is a name in parentheses and may hold spaces; user and system time are the 12th and 13th after it.
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ')
  return ((Number(fields[11]) + Number(fields[12])) * 1e6) / clockTicksPerSecond
}

/** Microseconds of CPU time of the main threads of these processes; null where the system does not report it. */
export function mainThreadCpuUsOf(pids: readonly number[]): number | null {
  const nanosecondsOf = (pid: number): number =>
    Number.parseInt(readFileSync(`/proc/${pid}/task/${pid}/schedstat`, 'latin1'), 10)
  try {
    return pids.reduce((sum, pid) => sum + nanosecondsOf(pid), 0) / 1_000
  } catch {
    return null
  }
}

/** What processes have done since their start, summed over their threads. */
export interface ProcessActivity {
  /** How often a thread has gone to sleep. */
  readonly wakeUps: number
  /** From the scheduler, which is more exact than the clock ticks of `cpuUsOf`. */
  readonly cpuUs: number
  /** Bytes that were passed to the block layer. */
  readonly writtenBytes: number
}

/** Null where the system does not report it. */
export function activityOf(pids: readonly number[]): ProcessActivity | null {
  const sum = (paths: readonly string[], pattern: RegExp): number =>
    paths.reduce((total, path) => total + Number(pattern.exec(readFileSync(path, 'latin1'))![1]), 0)
  try {
    const threads = pids.flatMap(pid => readdirSync(`/proc/${pid}/task`).map(id => `/proc/${pid}/task/${id}`))
    const files = (name: string): string[] => threads.map(thread => `${thread}/${name}`)
    return {
      wakeUps: sum(files('status'), wakeUpsPattern),
      cpuUs: sum(files('schedstat'), /^(\d+)/) / 1_000,
      writtenBytes: sum(files('io'), /^write_bytes: (\d+)/m)
    }
  } catch {
    return null
  }
}

type ThreadActivity = Omit<ProcessActivity, 'writtenBytes'>

/** By the id of the thread. The main thread has the id of its process. */
type ThreadActivities = ReadonlyMap<number, ThreadActivity>

/** Whether this system has the files that `threadActivitiesOf` reads. */
export function reportsThreads(): boolean {
  return threadActivitiesOf([process.pid]).has(process.pid)
}

/** What each living thread of these processes and of their descendants has done since its start. */
export function threadActivitiesOf(pids: readonly number[]): ThreadActivities {
  const threads = new Map<number, ThreadActivity>()
  const addThread = (pid: number, id: number): void => {
    const read = (name: string): string => readFileSync(`/proc/${pid}/task/${id}/${name}`, 'latin1')
    for (const child of read('children').match(/\d+/g) ?? []) addProcess(Number(child))
    const wakeUps = Number(wakeUpsPattern.exec(read('status'))![1])
    threads.set(id, { wakeUps, cpuUs: Number.parseInt(read('schedstat'), 10) / 1_000 })
  }
  const addProcess = (pid: number): void =>
    unlessEnded(() => {
      for (const id of readdirSync(`/proc/${pid}/task`)) unlessEnded(() => addThread(pid, Number(id)))
    })
  for (const pid of pids) addProcess(pid)
  return threads
}

function unlessEnded(readThreads: () => void): void {
  try {
    readThreads()
  } catch (error) {
    if (!['ENOENT', 'ESRCH'].includes(systemErrorCode(error) ?? '')) throw error
  }
}

/** Subtracts thread by thread, because a sum would fall by the whole past of a thread that has ended in between. */
export function activityBetween(before: ThreadActivities, after: ThreadActivities): ThreadActivity {
  const growthOf = (name: keyof ThreadActivity): number =>
    [...after].reduce((sum, [id, thread]) => sum + thread[name] - (before.get(id)?.[name] ?? 0), 0)
  return { wakeUps: growthOf('wakeUps'), cpuUs: growthOf('cpuUs') }
}
