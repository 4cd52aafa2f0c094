// Real nodes whose states are all corrupt, each at another place: they repair each other, and no call fails.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { FileTableDirectory } from '../../lib/storage/files/file-table-directory.ts'
import { loadManifest } from '../../lib/storage/lsm/manifest.ts'
import { MergePlanner } from '../../lib/storage/lsm/merge-plan.ts'
import { versionOf } from '../../lib/storage/lsm/version.ts'
import { RealCluster, statusOnce } from '../helpers/cluster/real-cluster.ts'
import { until } from '../helpers/time/awaited.ts'

const value = 'x'.repeat(1000)
const keyOf = (at: number): string => `key ${String(at).padStart(4, '0')}`

function stateOf(dataDir: string): string {
  return join(dataDir, readdirSync(dataDir).find(name => name.startsWith('state-'))!)
}

/** Whether a node merges tables of its state next, which reads them before any client does. */
function isMergeDue(dataDir: string): boolean {
  const directory = new FileTableDirectory(stateOf(dataDir))
  return new MergePlanner().next(versionOf(directory, loadManifest(directory))) !== null
}

/**
 * Flips a bit of this key in each table of the state.
 * The first flush, which always ends before the log is compacted, has 200 keys.
 */
function corruption(dataDir: string, key: string): void {
  const directory = stateOf(dataDir)
  let count = 0
  for (const name of readdirSync(directory).filter(each => each.endsWith('.table'))) {
    const bytes = readFileSync(join(directory, name))
    const at = bytes.indexOf(key)
    if (at < 0) continue
    bytes[at] = bytes[at]! ^ 1
    writeFileSync(join(directory, name), bytes)
    count++
  }
  if (count === 0) throw new Error(`${key} is in no table`)
}

t.test('each of three nodes has a corrupt block, and none is replaced', async t => {
  const args = ['--log-max', '1MiB']
  const cluster = await RealCluster.startInProcess(t, { args })
  const client = cluster.client()
  for (let at = 0; at < 3000; at += 100) {
    await Promise.all(Array.from({ length: 100 }, (_, each) => client.put(keyOf(at + each), value)))
  }
  for (const id of cluster.ids) await statusOnce(cluster.address(id), ({ firstIndex }) => firstIndex > 1)
  await Promise.all(cluster.ids.map(id => cluster.node(id).stop()))
  // The first block of a table has a copy, so that a merge can write it anew before anybody notices.
  const corrupt = cluster.ids.map((_, at) => keyOf(80 * at + 20))
  for (const [at, id] of cluster.ids.entries()) corruption(cluster.dataDir(id), corrupt[at]!)
  await cluster.startAll({ args })
  // Each of these writes needs a row that one of the nodes cannot read.
  const versions = await Promise.all(corrupt.map(async key => (await client.put(key, 'new'), client.get(key))))
  t.same(
    versions.map(entry => [entry?.value, entry?.version]),
    corrupt.map(() => ['new', 2])
  )
  for (const id of cluster.ids) {
    await cluster.node(id).line(({ msg }) => msg === 'the state has been repaired')
    t.equal(await cluster.clientOf(id).count({ prefix: 'key ' }), 3000)
    t.notOk(cluster.node(id).lines.some(({ event }) => event === 'snapshot'))
  }
})

t.test('corruption that a read finds is counted at once, so that its alert fires', async t => {
  const cluster = await RealCluster.startInProcess(t, { size: 1, args: ['--log-max', '1MiB'] })
  const [id] = cluster.ids as [string]
  const client = cluster.client()
  for (let at = 0; at < 3000; at += 100) {
    await Promise.all(Array.from({ length: 100 }, (_, each) => client.put(keyOf(at + each), value)))
  }
  await statusOnce(cluster.address(id), ({ firstIndex }) => firstIndex > 1)
  await cluster.node(id).stop()
  // On a busy machine merges are behind. One of them would find the corruption first.
  while (isMergeDue(cluster.dataDir(id))) {
    await cluster.startAll()
    await until('the end of merges', () => !isMergeDue(cluster.dataDir(id)))
    await cluster.node(id).stop()
  }
  corruption(cluster.dataDir(id), keyOf(80))
  await cluster.startAll()
  const found = async (): Promise<string | undefined> => {
    const text = await (await fetch(`http://${cluster.addresses.get(id)}/metrics`)).text()
    return /^stretto_damages_found_total (\d+)$/m.exec(text)?.[1]
  }
  t.equal(await found(), '0', 'the start does not read every row')
  for (let read = 0; read < 3; read++) await t.rejects(client.get(keyOf(80), { timeout: 1_000 }))
  t.equal(await found(), '1')
})
