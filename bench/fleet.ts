// Measures what further instances of `startStore` cost: connections, and the leader's CPU time for one put at a time.
//
//   npm run build && npx tsx bench/fleet.ts [instances, default 40] [milliseconds of a round, default 2000] [--apart]
//
// Starts the instances on loopback and measures them. Then it removes all but the three voters, and measures again.
// Prints one JSON object, with the ratios to three instances. Needs /proc, and 120 MB of memory for each instance.
//
// On one machine, the learners take CPU time and disk syncs from the voters. `--apart` imitates machines of their own:
// the voters and the client get the first CPU, and the learners the others and a disk in memory. It needs `taskset`.
import { type ChildProcess, execFileSync, fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { availableParallelism, tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePorts } from '../bin/support/cluster/local-cluster.ts'
import { StrettoError } from '../lib/base/errors.ts'
import { connect } from '../lib/client/client.ts'
import type { NodeStatus } from '../lib/node/status.ts'
import { activityOf } from './host.ts'
import { rounded } from './measure.ts'

const voters = 3
const isApart = process.argv.includes('--apart')
const [count = 40, roundMs = 2_000] = process.argv
  .slice(2)
  .filter(word => word !== '--apart')
  .map(Number)
const cpus = availableParallelism()
const rounds = 5
const startsAtOnce = 6
const warmUpRounds = 8
const value = 'x'.repeat(256)

if (
  !(Number.isInteger(count) && count > voters && roundMs > 0) ||
  (isApart && cpus < 2) ||
  activityOf([process.pid]) === null
) {
  console.error(
    `usage, on Linux: tsx bench/fleet.ts [instances, more than ${voters}] [milliseconds of a round] [--apart]`
  )
  process.exit(2)
}

const directory = mkdtempSync(join(tmpdir(), 'stretto-bench-'))
const learnerDirectory = isApart ? mkdtempSync('/dev/shm/stretto-bench-') : directory
const ports = await freePorts(count)
const addresses = ports.map(port => `127.0.0.1:${port}`)
const founders = addresses.slice(0, voters)
const instances: ChildProcess[] = []
// The instances end with this process, but their data would remain.
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(130))
process.once('exit', () => {
  for (const instance of instances) instance.kill('SIGKILL')
  for (const each of [directory, learnerDirectory]) rmSync(each, { recursive: true, force: true, maxRetries: 10 })
})
const db = connect(founders, { timeout: '60s' })
try {
  await startInstances()
  if (isApart) separateLearners()
  for (let round = 0; round < warmUpRounds; round++) await costOfPuts()
  const many = await measure()
  for (const learner of instances.splice(voters)) learner.kill('SIGKILL')
  for (const { id, role } of await db.cluster.members()) if (role === 'learner') await remove(id)
  const few = await measure()
  // Many instances on one machine slow the puts down, and a put costs more when puts are rare.
  const fewAtSameRate = await measure(many.putsPerSecond)
  const ratios = {
    instances: rounded(count / voters, 2),
    connections: rounded(many.connections / few.connections, 2),
    leaderCpuPerPut: rounded(many.leaderCpuUsPerPut / few.leaderCpuUsPerPut, 2),
    leaderCpuPerPutAtSameRate: rounded(many.leaderCpuUsPerPut / fewAtSameRate.leaderCpuUsPerPut, 2)
  }
  console.log(JSON.stringify({ many, few, fewAtSameRate, ratios }))
} finally {
  await db.close()
  for (const instance of instances) instance.disconnect()
}

/** A few start at a time, so that the machine has CPU time left for the heartbeats. */
async function startInstances(): Promise<void> {
  const cluster = founders.map((address, at) => `n${at}=${address}`).join(',')
  while (instances.length < count) {
    const started = addresses.slice(instances.length, instances.length + startsAtOnce).map(listen => {
      const id = `n${instances.length}`
      const membership = instances.length < voters ? { cluster } : { listen, join: founders }
      const options = JSON.stringify({
        id,
        dataDir: join(instances.length < voters ? directory : learnerDirectory, id),
        ...membership
      })
      const instance = fork(new URL('fleet-instance.mjs', import.meta.url), [options], { execArgv: [] })
      instances.push(instance)
      return nextStatus(instance)
    })
    await Promise.all(started)
  }
  for (const instance of instances) while (!(await statusOf(instance)).ready) await sleep(100)
}

function separateLearners(): void {
  for (const [at, { pid }] of [process, ...instances].entries())
    execFileSync('taskset', ['--all-tasks', '--cpu-list', '--pid', at <= voters ? '0' : `1-${cpus - 1}`, String(pid)])
}

/** The leader may have forgotten the learner already. */
async function remove(id: string): Promise<void> {
  await db.cluster.removeMember(id).catch((error: unknown) => {
    if (!(error instanceof StrettoError && error.code === 'CONDITION_FAILED')) throw error
  })
}

async function nextStatus(instance: ChildProcess): Promise<NodeStatus> {
  const [status] = await once(instance, 'message', { signal: AbortSignal.timeout(120_000) })
  return status as NodeStatus
}

function statusOf(instance: ChildProcess): Promise<NodeStatus> {
  instance.send('status')
  return nextStatus(instance)
}

async function measure(perSecondMax?: number) {
  const costs = []
  for (let round = 0; round < rounds; round++) costs.push(await costOfPuts(perSecondMax))
  const sorted = costs.toSorted((a, b) => a.leaderCpuUsPerPut - b.leaderCpuUsPerPut)
  const rangeUs = [sorted[0]!.leaderCpuUsPerPut, sorted.at(-1)!.leaderCpuUsPerPut]
  return { instances: instances.length, connections: countConnections(), ...sorted[rounds >> 1]!, rangeUs }
}

/** The CPU time includes the heartbeats of the round. */
async function costOfPuts(perSecondMax = Number.POSITIVE_INFINITY) {
  const { leader, term } = await statusOf(instances[0]!)
  const pids = [instances[Number(leader!.slice(1))]!.pid!]
  const before = activityOf(pids)!
  let puts = 0
  for (const begunAt = performance.now(); performance.now() < begunAt + roundMs; ) {
    await db.put('bench/lone', value)
    const earlyMs = begunAt + (1_000 * ++puts) / perSecondMax - performance.now()
    if (earlyMs > 0) await sleep(earlyMs)
  }
  const cpuUs = activityOf(pids)!.cpuUs - before.cpuUs
  if ((await statusOf(instances[0]!)).term !== term) throw new Error('the leader has changed: the machine is too busy')
  return { leaderCpuUsPerPut: Math.round(cpuUs / puts), putsPerSecond: Math.round((1_000 * puts) / roundMs) }
}

/** Established connections to the ports of the instances, from nodes and from clients. */
function countConnections(): number {
  const established = readFileSync('/proc/net/tcp', 'latin1').matchAll(/^ *\d+: \w+:(\w+) \S+ 01 /gm)
  return [...established].filter(([, port]) => ports.includes(Number.parseInt(port!, 16))).length
}
