// Lists the files of lib that run for one put and for one get: a warm client and three nodes in this process, on disks
// and sockets. Run: node --import tsx bench/micro/files-per-call.ts [put|get]
import { mkdtempSync, rmSync } from 'node:fs'
import { Session } from 'node:inspector/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { connect } from '../../lib/client/client.ts'
import { startStore } from '../../lib/embedded/embed.ts'

const calls = 200
const directory = mkdtempSync(join(tmpdir(), 'stretto-files-'))
process.once('exit', () => rmSync(directory, { recursive: true, force: true }))
const ports = await freePorts(3)
const cluster = Object.fromEntries(ports.map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`]))
const stores = await Promise.all(
  Object.keys(cluster).map(id => startStore({ id, cluster, thread: false, dataDir: join(directory, id), ballast: '0' }))
)
const db = connect(Object.values(cluster))
const requests: Readonly<Record<string, () => Promise<unknown>>> = {
  put: () => db.put('key', 'value'),
  get: () => db.get('key')
}
const session = new Session()
session.connect()
await session.post('Profiler.enable')

/** How often each function of lib runs during `work`, by file and position. */
async function countsOf(work: () => Promise<unknown>): Promise<Map<string, number>> {
  await session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: false })
  await work()
  const { result } = await session.post('Profiler.takePreciseCoverage')
  await session.post('Profiler.stopPreciseCoverage')
  const counts = new Map<string, number>()
  for (const { url, functions } of result) {
    const file = url.includes('/node_modules/') ? undefined : /\/(lib\/.+)$/.exec(url)?.[1]
    if (file === undefined) continue
    for (const { ranges } of functions) counts.set(`${file}:${ranges[0]!.startOffset}`, ranges[0]!.count)
  }
  return counts
}

/** The files with a function that runs for each call, and not only for timers and the connections between nodes. */
async function filesOf(request: () => Promise<unknown>): Promise<string[]> {
  const repeat = async (): Promise<void> => {
    for (let count = 0; count < calls; count++) await request()
  }
  await repeat()
  const begun = performance.now()
  const busy = await countsOf(repeat)
  const tookMs = performance.now() - begun
  const idle = await countsOf(() => sleep(tookMs))
  const called = [...busy].filter(([name, count]) => count - (idle.get(name) ?? 0) > 0.8 * calls)
  return [...new Set(called.map(([name]) => name.split(':')[0]!))].sort()
}

for (const name of process.argv[2] === undefined ? Object.keys(requests) : [process.argv[2]]) {
  const files = await filesOf(requests[name]!)
  const directories = new Map<string, number>()
  for (const file of files) {
    const directory = file.split('/')[1]!
    directories.set(directory, (directories.get(directory) ?? 0) + 1)
  }
  const each = [...directories].map(([directory, count]) => `${directory} ${count}`)
  console.log(`${files.join('\n')}\n${name}: ${files.length} files: ${each.join(', ')}\n`)
}
await db.close()
await Promise.all(stores.map(store => store.stop()))
