// What several independent Raft groups cost: three processes host a replica of each group, and puts are
// spread over the groups.
//
//   npx tsx bench/groups.ts [groups] [puts in flight] [seconds]
//
// Groups share nothing here, neither connections nor syncs: the difference to one group is what
// sharing could save at most.
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { freePorts } from '../bin/support/cluster/local-cluster.ts'
import { connect } from '../lib/client/client.ts'
import { startStore } from '../lib/embedded/embed.ts'
import { killAll } from './processes.ts'

const replicas = 3
const value = 'x'.repeat(256)

const [role = '', ...args] = process.argv.slice(2)
if (role === 'host') await host(args)
else await measure(Number(role || 1), Number(args[0] ?? 256), Number(args[1] ?? 5))

/** Runs one replica of each group, and answers each message with the CPU time of this process. */
async function host([directory = '', self = '', ...groups]: readonly string[]): Promise<void> {
  for (const [group, ports] of groups.entries()) {
    const addresses = ports.split(',').map(port => `127.0.0.1:${port}`)
    const cluster = Object.fromEntries(addresses.map((address, at) => [`n${at}`, address]))
    await startStore({
      id: `n${self}`,
      cluster,
      thread: false,
      dataDir: join(directory, `${group}-${self}`),
      memory: '32MiB'
    })
  }
  process.on('message', () => process.send!(process.cpuUsage()))
  process.send!('ready')
}

async function measure(groups: number, inFlight: number, seconds: number): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'stretto-groups-'))
  const all = await freePorts(groups * replicas)
  const ports = Array.from({ length: groups }, (_, at) => all.slice(at * replicas, (at + 1) * replicas))
  const hosts = Array.from({ length: replicas }, (_, self) =>
    fork(fileURLToPath(import.meta.url), ['host', directory, String(self), ...ports.map(String)])
  )
  try {
    await Promise.all(hosts.map(host => once(host, 'message')))
    const clients = ports.map(some => connect(some.map(port => `127.0.0.1:${port}`)))
    await Promise.all(clients.map(db => db.put('first', value, { timeout: '30s' })))
    const idleUs = await cpuDuring(hosts, () => new Promise(resolve => setTimeout(resolve, 3_000)))
    let puts = 0
    const load = (ms: number): Promise<unknown> => {
      const until = performance.now() + ms
      const call = async (at: number): Promise<void> => {
        for (; performance.now() < until; puts++) await clients[at % groups]!.put(`key ${puts % 10_000}`, value)
      }
      return Promise.all(Array.from({ length: inFlight }, (_, at) => call(at)))
    }
    await load(3_000)
    puts = 0
    const busyUs = await cpuDuring(hosts, () => load(seconds * 1_000))
    const idlePercent = ((100 * idleUs) / 3_000_000 / groups).toFixed(2)
    console.log(`${groups} groups, ${inFlight} in flight: ${Math.round(puts / seconds)} puts/s`)
    console.log(`${(busyUs / puts).toFixed(1)} us of server CPU a put; an idle group takes ${idlePercent} % of a core`)
    await Promise.all(clients.map(db => db.close()))
  } finally {
    await killAll(hosts)
    rmSync(directory, { recursive: true, force: true, maxRetries: 5 })
  }
}

/** Microseconds of CPU that the processes take meanwhile. */
async function cpuDuring(hosts: readonly ChildProcess[], work: () => Promise<unknown>): Promise<number> {
  const cpu = async (): Promise<number> => {
    const answers = hosts.map(host => once(host, 'message'))
    for (const host of hosts) host.send('cpu')
    const usages = (await Promise.all(answers)) as [NodeJS.CpuUsage][]
    return usages.reduce((sum, [{ user, system }]) => sum + user + system, 0)
  }
  const before = await cpu()
  await work()
  return (await cpu()) - before
}
