// Describes the machine of a benchmark: hardware, latency of durable writes, and CPU time of processes.
import {
  closeSync,
  existsSync,
  fdatasyncSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeSync
} from 'node:fs'
import { availableParallelism, type CpuInfo, cpus, tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { systemErrorCode } from '../../lib/base/errors/usage-error.ts'
import { medianOf } from './spread.ts'

const syncsCount = 50
const busyLookMs = 300
const busyShareMax = 0.4
const clockTicksPerSecond = 100
const wakeUpsPattern = /^voluntary_ctxt_switches:\s+(\d+)/m

export interface Machine {
  readonly cpus: number
  readonly node: string
  readonly platform: string
  /** The median time of a durable write of 4 KiB; null if the nodes may be on other machines. */
  readonly fsyncMs: number | null
}

export function describeMachine(hostsNodes: boolean): Machine {
  return {
    cpus: availableParallelism(),
    node: process.version,
    platform: `${process.platform}-${process.arch}`,
    fsyncMs: hostsNodes ? measureSync() : null
  }
}

/** Returns a warning if the CPUs are busy. Call it before the benchmark has started any process. */
export async function busyMachineRemarks(
  readCpus = cpus,
  readOwn = (since?: NodeJS.CpuUsage) => process.cpuUsage(since)
): Promise<string[]> {
  const [before, ownBefore] = [readCpus(), readOwn()]
  await sleep(busyLookMs)
  const growthOf = (after: CpuInfo[], read: (times: CpuInfo['times']) => number): number =>
    after.reduce((sum, { times }, at) => sum + read(times) - read(before[at]!.times), 0)
  const after = readCpus()
  const busyMs = growthOf(after, ({ user, nice, sys, irq }) => user + nice + sys + irq)
  // The threads of this process still compile and collect what it has just loaded.
  const own = readOwn(ownBefore)
  const share = (busyMs - (own.user + own.system) / 1_000) / (busyMs + growthOf(after, ({ idle }) => idle))
  const text = `Other processes keep the CPUs ${Math.round(100 * share)} % busy, so the figures will be too low.`
  return share > busyShareMax ? [text] : []
}

function measureSync(): number {
  const directory = mkdtempSync(join(tmpdir(), 'stretto-testbed-'))
  const descriptor = openSync(join(directory, 'sync-probe'), 'w', 0o600)
  const page = new Uint8Array(4_096).fill(1)
  const times: number[] = []
  for (let count = 0; count < syncsCount; count++) {
    const begun = performance.now()
    writeSync(descriptor, page)
    fdatasyncSync(descriptor)
    times.push(performance.now() - begun)
  }
  closeSync(descriptor)
  rmSync(directory, { recursive: true })
  return medianOf(times)
}

/** Resident memory without file pages (`RssAnon`); 0 where the system does not report it. */
export function anonymousBytesOf(pid: number): number {
  const file = `/proc/${pid}/status`
  const [, kib = 0] = (existsSync(file) && /^RssAnon:\s+(\d+) kB/m.exec(readFileSync(file, 'latin1'))) || []
  return 1024 * Number(kib)
}

/** The CPU time of this process so far, in microseconds. */
export function ownCpuUs(): number {
  const { user, system } = process.cpuUsage()
  return user + system
}

/** The CPU time of these processes so far, in microseconds. It includes threads that have ended. */
export function cpuUsOf(pids: readonly number[]): number {
  return sumOfFiles(pids, 'stat', text => {
    // The second field is a name that may hold spaces. User and system time are the 12th and 13th after it.
    const fields = text.slice(text.lastIndexOf(')') + 2).split(' ')
    return ((Number(fields[11]) + Number(fields[12])) * 1e6) / clockTicksPerSecond
  })
}

export function mainThreadCpuUsOf(pids: readonly number[]): number {
  return sumOfFiles(pids, 'schedstat', text => Number.parseInt(text, 10) / 1_000)
}

/** The bytes that these processes have passed to the block layer. */
export function writtenBytesOf(pids: readonly number[]): number {
  return sumOfFiles(pids, 'io', text => Number(/^write_bytes: (\d+)/m.exec(text)![1]))
}

/** NaN if the processes are unknown, one of them has ended, or the operating system has no such file. */
function sumOfFiles(pids: readonly number[], name: string, read: (text: string) => number): number {
  if (pids.length === 0) return Number.NaN
  try {
    return pids.reduce((sum, pid) => sum + read(readFileSync(`/proc/${pid}/${name}`, 'latin1')), 0)
  } catch {
    return Number.NaN
  }
}

interface ThreadActivity {
  /** How often the thread has gone to sleep. */
  readonly wakeUps: number
  /** From the scheduler, which is more exact than the clock ticks of `cpuUsOf`. */
  readonly cpuUs: number
}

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

/** Waits until these processes together use less than so many cores during `lookMs`. */
export async function awaitIdle(
  pids: readonly number[],
  { cores, lookMs, waitMsMax }: Readonly<Record<'cores' | 'lookMs' | 'waitMsMax', number>>
): Promise<void> {
  for (let waitedMs = 0; pids.length > 0 && waitedMs < waitMsMax; waitedMs += lookMs) {
    const before = threadActivitiesOf(pids)
    await sleep(lookMs)
    if (activityBetween(before, threadActivitiesOf(pids)).cpuUs / 1_000 < cores * lookMs) return
  }
}

/** Returns a function that gives what these processes have cost since this call. Without /proc, the costs are NaN. */
export function startCostMeter(pids: readonly number[]): () => Record<'elapsedMs' | 'cpuMs' | 'wakeUps', number> {
  const before = threadActivitiesOf(pids)
  const begunAt = performance.now()
  return () => {
    const after = threadActivitiesOf(pids)
    const elapsedMs = performance.now() - begunAt
    if (after.size === 0) return { elapsedMs, cpuMs: Number.NaN, wakeUps: Number.NaN }
    // A store goes on without one member, and would then seem cheaper than it is.
    if (!pids.every(pid => after.has(pid))) throw new Error('one of its processes has ended')
    const { cpuUs, wakeUps } = activityBetween(before, after)
    return { elapsedMs, cpuMs: cpuUs / 1_000, wakeUps }
  }
}
