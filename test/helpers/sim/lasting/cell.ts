// Runs one cell of the matrix of lasting faults: production nodes and clients in virtual time.
import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import { Load } from '../../../tools/scoreboard/testbed/load.ts'
import { onStore, type Testbed } from '../../../tools/scoreboard/testbed/testbed.ts'
import { type Impairment, type ImpairmentName, impairments } from './impairments.ts'

/** Node 0 leads at first. Without `afterSeconds`, the impairment begins immediately. */
type Fault = readonly [impairment: ImpairmentName, nodes: readonly number[] | 'all', afterSeconds?: number]

export interface Cell {
  /** For example `n5 slow3000:12 down:0@4`: of five voters, 1 and 2 sync slowly, and the leader dies after 4 s. */
  readonly name: string
  readonly voters: number
  readonly faults: readonly Fault[]
  readonly writeOptions?: { readonly timeout: number }
  /** Writes arrive at this rate, whatever becomes of the earlier ones. Otherwise two callers await their answers. */
  readonly writesPerSecond?: number
}

export interface Outcome {
  /** The longest time without a successful write, or without a successful read, while the faults lasted. */
  readonly pauseMs: number
  readonly failedCalls: number
  readonly newTerms: number
  /** The time from the end of the faults until all nodes have applied a new write. */
  readonly recoveryMs: number
}

/** This includes the 3 s after which a client leaves a node that does not answer. */
const detectionMs = 4_500
const restartMs = 500

export function cellOf(voters: number, ...faults: Fault[]): Cell {
  const names = faults.map(
    ([name, nodes, after]) => `${name}:${nodes === 'all' ? nodes : nodes.join('')}${after ? `@${after}` : ''}`
  )
  return { name: `n${voters} ${names.join(' ')}`, voters, faults }
}

/**
 * Calls may pause for the detection of a fault and four commits of the fastest majority. The four syncs of an election
 * are added only if that majority lacks the leader, so that a futile handover exceeds the bound. Without a usable
 * majority, the bound is Infinity.
 */
export function pauseBoundMs(cell: Cell): number {
  const commitMs = majorityCommitMs(cell)
  return detectionMs + (commitMsOf(cell, 0) > commitMs ? 8 : 4) * commitMs
}

function faultsOf({ faults }: Cell, node: number): Fault[] {
  return faults.filter(([, nodes]) => nodes === 'all' || nodes.includes(node))
}

function commitMsOf(cell: Cell, node: number): number {
  return faultsOf(cell, node).reduce((sum, [name]) => sum + impairments[name].commitMs, 0)
}

function majorityCommitMs(cell: Cell): number {
  const times = Float64Array.from({ length: cell.voters }, (_, node) => commitMsOf(cell, node))
  return times.toSorted()[Math.floor(cell.voters / 2)]!
}

/** The faults outlast the bound by far, and also the time after which a node counts as stuck. */
function durationMs(cell: Cell): number {
  const lastBeginsMs = 1_000 * Math.max(...cell.faults.map(([, , afterSeconds = 0]) => afterSeconds))
  const commitMs = majorityCommitMs(cell)
  return lastBeginsMs + Math.max(14_000, Number.isFinite(commitMs) ? 9_000 + 12 * commitMs : 0)
}

/** @throws Error if the cluster never recovers */
export async function runCell(cell: Cell, seed: number): Promise<Outcome> {
  let outcome!: Outcome
  await onStore({ nodes: 'ABCDE'.slice(0, cell.voters) }, async testbed => {
    outcome = await measure(testbed, cell)
    return {}
  })(seed)
  return outcome
}

async function measure(testbed: Testbed, cell: Cell): Promise<Outcome> {
  const { cluster, leader, term } = testbed
  const [writer, reader] = await Promise.all([testbed.connect(), testbed.connect()])
  const writes = new Load(testbed)
  const put = (): Promise<unknown> => writer.put('key', 'value', cell.writeOptions)
  if (cell.writesPerSecond === undefined) writes.callers(2, put, 300)
  else void writes.arrivals(cell.writesPerSecond, durationMs(cell) + 60_000, put)
  const loads = [writes, new Load(testbed).callers(1, () => reader.get('key'), 250)]
  await testbed.sleep(700)

  const endAt = testbed.now + durationMs(cell)
  for (const [number, node] of [...new Set([leader, ...cluster.nodes])].entries())
    void impair(testbed, node, faultsOf(cell, number), endAt)
  await testbed.sleep(endAt - testbed.now)
  const pauseMs = Math.max(...loads.map(longestPauseMs))
  const failedCalls = loads.flatMap(({ errors }) => errors).length
  const newTerms = Math.max(0, testbed.term - term)

  const isServedAgain = ({ served, elapsedMs }: Load): boolean =>
    served.some(({ endedAt, waitMs }) => elapsedMs - (endedAt - waitMs) <= testbed.now - endAt)
  await testbed.until(() => loads.every(isServedAgain))
  const applied = Math.max(...cluster.running.map(({ node }) => node!.applied))
  await testbed.until(() => cluster.nodes.every(({ node }) => node !== null && node.applied >= applied))
  return { pauseMs, failedCalls, newTerms, recoveryMs: testbed.now - endAt }
}

/** Begins the faults of a node, and restarts its process as a service manager does, until the simulation ends. */
async function impair(testbed: Testbed, node: SimNode, faults: readonly Fault[], endAt: number): Promise<never> {
  let downUntil = 0
  for (const [name, , afterSeconds = 0] of faults) {
    const { begin, staysDown }: Impairment = impairments[name]
    void testbed.sleep(1_000 * afterSeconds).then(() => {
      if (staysDown) downUntil = endAt
      return begin({ testbed, node, endAt })
    })
  }
  for (;;) {
    await testbed.sleep(restartMs + testbed.random.below(restartMs))
    if (node.processRun === null && testbed.now >= downUntil) node.start()
  }
}

function longestPauseMs({ served, elapsedMs }: Load): number {
  const times = [...served.map(({ endedAt }) => endedAt), elapsedMs]
  return Math.max(...times.map((time, at) => time - (times[at - 1] ?? 0)))
}
