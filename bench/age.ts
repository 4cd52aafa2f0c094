// Measures restart, join and failover for the same data after more and more writes. Each step uses a new cluster.
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePorts } from '../bin/support/cluster/local-cluster.ts'
import { connect } from '../lib/client/client.ts'
import { nodeLimits } from '../lib/node/limits.ts'
import { appendWrites } from './aged-log.ts'
import { anonymousBytesOf, cpuUsOf } from './host.ts'
import { rounded } from './measure.ts'
import type { ScalingSettings } from './scaling.ts'
import { TestCluster } from './test-cluster.ts'
import type { StoreSize } from './workloads.ts'

/** The median of several starts, with the lowest and highest CPU time. */
export interface StartCost {
  readonly readyMs: number
  /** Up to the first flush after the node is ready; 0 where the system does not report it, as for the memory. */
  readonly cpuMs: number
  readonly cpuMsRange: readonly [number, number]
  readonly memoryMiB: number
}

/** Field names are stable; more may be added. */
export interface AgeResult {
  readonly writes: number
  readonly logMiB: number
  readonly restart: StartCost
  readonly join: StartCost
  /** From the kill of the leader to the next acknowledged write. */
  readonly failoverMs: number
}

export interface AgeReport {
  readonly aged: readonly AgeResult[]
  readonly leftOut: readonly { readonly dimension: 'age'; readonly at: number; readonly why: string }[]
}

const store: StoreSize = { keys: 1_000, valueBytes: 256 }
/** The size of a single write in the log, rounded up so that the last step stays just below the limit. */
const writeBytes = 400
const usualWrites = [1, 10, 100, Math.floor(nodeLimits.logBytesMax / writeBytes / store.keys)].map(n => n * store.keys)
const starts = 3
/** Work that a start leaves to the background counts up to the first flush, which a snapshot has already included. */
const afterReadyMs = nodeLimits.flushAfterMs + 500
const mebibyte = 1_048_576

export async function measureAge(
  { fillMsMax, progress }: Pick<ScalingSettings, 'fillMsMax' | 'progress'>,
  steps: readonly number[] = usualWrites
): Promise<AgeReport> {
  const aged: AgeResult[] = []
  const leftOut: AgeReport['leftOut'][number][] = []
  let fillMsPerWrite = 0
  for (const [number, writes] of steps.entries()) {
    progress(number, steps.length, `age, ${writes.toLocaleString('en')} writes`)
    const fillMs = writes * fillMsPerWrite
    if (fillMs > fillMsMax) {
      leftOut.push({ dimension: 'age', at: writes, why: `filling would take ${Math.round(fillMs / 1_000)} s` })
      continue
    }
    const cluster = await TestCluster.begin(1)
    try {
      fillMsPerWrite = (await age(cluster, writes)) / writes
      aged.push(await measureStep(cluster, writes))
    } finally {
      cluster.remove()
    }
  }
  progress(steps.length, steps.length, 'done')
  return { aged, leftOut }
}

/** Returns the milliseconds for writing and applying, without those that any start takes. */
async function age(cluster: TestCluster, writes: number): Promise<number> {
  const { readyMs } = await restart(cluster)
  await cluster.killAndWait(['n1'])
  const begun = performance.now()
  await appendWrites(join(cluster.directory, 'n1'), store, writes)
  await cluster.startNode('n1')
  const fillMs = performance.now() - begun - readyMs
  await sleep(afterReadyMs)
  return Math.max(0, fillMs)
}

async function measureStep(cluster: TestCluster, writes: number): Promise<AgeResult> {
  const logMiB = Math.round((await cluster.status('n1')).logBytes / mebibyte)
  const restarts: Start[] = []
  for (let round = 0; round < starts; round++) restarts.push(await restart(cluster))
  const addresses = (await freePorts(starts)).map(port => `127.0.0.1:${port}`)
  const joins: Start[] = []
  for (const [at, address] of addresses.entries())
    joins.push(await measureStart(cluster, () => cluster.startNode(`n${at + 2}`, address)))
  return {
    writes,
    logMiB,
    restart: costOf(restarts),
    join: costOf(joins),
    failoverMs: await failover(cluster, addresses)
  }
}

type Start = Omit<StartCost, 'cpuMsRange'>

async function restart(cluster: TestCluster): Promise<Start> {
  await cluster.killAndWait(['n1'])
  return await measureStart(cluster, () => cluster.startNode('n1'))
}

async function measureStart(cluster: TestCluster, start: () => Promise<void>): Promise<Start> {
  const begun = performance.now()
  await start()
  const readyMs = performance.now() - begun
  await sleep(afterReadyMs)
  const pid = cluster.pids.at(-1)!
  return { readyMs, cpuMs: (cpuUsOf([pid]) ?? 0) / 1_000, memoryMiB: anonymousBytesOf(pid) / mebibyte }
}

async function failover(cluster: TestCluster, addresses: readonly string[]): Promise<number> {
  const db = connect([...addresses], { timeout: '60s' })
  try {
    await db.put('bench/failover', 'before')
    const { leader } = await cluster.status('n1')
    const begun = performance.now()
    await cluster.killAndWait([leader!])
    await db.put('bench/failover', 'after')
    return Math.round(performance.now() - begun)
  } finally {
    await db.close()
  }
}

function costOf(all: readonly Start[]): StartCost {
  const sorted = (name: keyof Start): number[] => all.map(each => Math.round(each[name])).sort((a, b) => a - b)
  const middle = Math.floor(all.length / 2)
  const cpuMs = sorted('cpuMs')
  return {
    readyMs: sorted('readyMs')[middle]!,
    cpuMs: cpuMs[middle]!,
    cpuMsRange: [cpuMs[0]!, cpuMs.at(-1)!],
    memoryMiB: sorted('memoryMiB')[middle]!
  }
}

export const ageColumns = [
  'writes',
  'log MiB',
  'start',
  'ready ms',
  'cpu ms',
  'cpu range',
  'cpu to new',
  'memory MiB',
  'memory to new',
  'failover ms'
]

/** Two rows for each step, with the ratios to the first one. */
export function rowsOfAgeResults(aged: readonly AgeResult[]): (string | number)[][] {
  const ratio = (value: number, first: number): string => (first === 0 ? '' : rounded(value / first, 2).toFixed(2))
  return aged.flatMap(step =>
    (['restart', 'join'] as const).map(kind => {
      const { readyMs, cpuMs, cpuMsRange, memoryMiB } = step[kind]
      const first = aged[0]![kind]
      const cpu = [cpuMs, cpuMsRange.join(' to '), ratio(cpuMs, first.cpuMs)]
      const memory = [memoryMiB, ratio(memoryMiB, first.memoryMiB)]
      return [step.writes.toLocaleString('en'), step.logMiB, kind, readyMs, ...cpu, ...memory, step.failoverMs]
    })
  )
}
