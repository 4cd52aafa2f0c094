// A corrupt state that no log and no other member can replace: `recover` keeps all entries that can be
// read, and names the rest.
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pino } from 'pino'
import { type Test, t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { inspectDirectory } from '../../lib/offline/inspect.ts'
import { compareSurvivors, recoverCluster } from '../../lib/offline/recover.ts'
import { repairDirectory } from '../../lib/offline/repair.ts'
import { type ServerOptions } from '../../lib/options/options.ts'
import { locateNode } from '../../lib/server/locate-node.ts'
import { startServer } from '../../lib/server/server.ts'
import { createStateDatabase } from '../../lib/storage/files/compat/state-database.ts'
import { authKey, isRowKey, rowKind } from '../../lib/storage/rows/row-format.ts'
import {
  copyOf,
  directoryOf,
  optionsFor,
  pictureOf,
  removeUnusedTables,
  runNode,
  toOldState
} from '../helpers/cluster/data-directories.ts'
import { replaceFunction } from '../helpers/replace-function.ts'
import { eventually } from '../helpers/time/real-time.ts'

const count = 3000
const keyOf = (at: number): string => `key/${String(at).padStart(4, '0')}`
const value = 'x'.repeat(1000)
const oldKey = keyOf(500)
/** Written again at the end, with few others: its block covers many older keys. */
const newKey = keyOf(1500)
const shortLived = keyOf(499)
/** Every so many keys are written again. */
const step = 15
const rewritten = Array.from({ length: count / step }, (_, at) => keyOf(at * step))

const home = mkdtempSync(join(tmpdir(), 'stretto-salvage-'))
t.teardown(() => rmSync(home, { recursive: true, force: true }))

/**
 * Flips a bit of the key in the newest table that has its entry. The key also occurs in rows of the history and in
 * indexes, and the timing of the flushes decides whether those are in a newer table.
 */
function corruption(directory: string, key: string): void {
  const stateDirectory = join(directory, 'state-1')
  for (const name of readdirSync(stateDirectory).toSorted().toReversed()) {
    const bytes = readFileSync(join(stateDirectory, name))
    const row = new RegExp(`(?<=${String.fromCharCode(rowKind.entry)})${key}.{0,64}x{100}`, 's')
    const at = name.endsWith('.table') ? bytes.toString('latin1').search(row) : -1
    if (at < 0) continue
    bytes[at]! ^= 1
    return writeFileSync(join(stateDirectory, name), bytes)
  }
  throw new Error(`${key} is in no table`)
}

/** A node that had to compact its log, so that only the state has its first entries. */
const filled = (async () => {
  const directory = join(home, 'n1')
  const options = { ...(await optionsFor(directory)), logBytesMax: 1_048_576 }
  await runNode(options, async (client, server) => {
    for (let at = 0; at < count; at += 100) {
      const keys = Array.from({ length: 100 }, (_, each) => keyOf(at + each))
      await Promise.all(keys.map(key => client.put(key, value, key === shortLived ? { ttl: '1h' } : {})))
    }
    await client.quotas.set('key/', { maxKeys: 10_000 })
    t.ok(await eventually(() => server.status().firstIndex > 1))
  })
  await runNode(options, client => Promise.all(rewritten.map(key => client.put(key, `new ${value}`))))
  await removeUnusedTables(directory)
  return options
})()

t.test('a single node with lost blocks becomes a new cluster with everything else', async t => {
  const { dataDir } = await filled
  const corrupt = copyOf(t, dataDir)
  for (const key of [oldKey, newKey]) corruption(corrupt, key)
  const before = pictureOf(corrupt)
  const comparison = await compareSurvivors([corrupt])
  t.match(comparison.best, { unusable: null, lost: [/'key\/0499'/] })
  // A block that crosses the border of two partitions is reported for each, and the borders depend on timing.
  t.match(comparison.best.lost.slice(1).join('\n'), /among them .*'key\/1500'/)
  t.match(comparison.risks.join('\n'), /a corrupt block with entries from 'key\/0\d+' to before 'key\/0\d+' is lost/)
  t.notMatch(comparison.risks.join('\n'), /start them again/)
  t.match((await repairDirectory(corrupt)).unmendable, [/stretto recover keeps what can be read/])
  const target = await optionsFor(join(directoryOf(t), 'new'))
  await recoverCluster({ comparison, directory: target.dataDir, id: 'n1', address: target.advertise })
  t.strictSame(pictureOf(corrupt), before, 'the corrupt directory is not changed')
  await runNode(target, async client => {
    const found = new Map<string, string>()
    for await (const { key, value } of client.range({ prefix: 'key/' })) found.set(key, value)
    t.ok(found.size >= count - 12, `${found.size} of ${count} keys are left`)
    for (const key of [oldKey, shortLived, newKey]) t.notOk(found.has(key))
    t.ok([...found].every(([key, text]) => text === (rewritten.includes(key) ? `new ${value}` : value)))
    await client.put(shortLived, 'again')
    // The node counts in steps.
    let [quota] = await client.quotas.list()
    while (quota?.counting === true) {
      await new Promise(resolve => setTimeout(resolve, 50))
      ;[quota] = await client.quotas.list()
    }
    t.equal(quota?.keys, found.size + 1, 'the quota is counted again')
  })
})

t.test('a full directory for temporary files does not count as corruption', async t => {
  const { dataDir } = await filled
  const corrupt = copyOf(t, dataDir)
  corruption(corrupt, oldKey)
  const before = pictureOf(corrupt)
  replaceFunction(t, 'writeSync', () => {
    throw Object.assign(new Error('ENOSPC: no space left on device, write'), { code: 'ENOSPC' })
  })
  await t.rejects(compareSurvivors([corrupt]), { fault: 'io', message: /no space is left .* TMPDIR/ })
  t.strictSame(pictureOf(corrupt), before)
})

/** A copy of the state in the form of an older version, with single corrupt rows: of these kinds, and one entry. */
async function corruptOldState(t: Test, kinds: readonly number[]): Promise<string> {
  const { dataDir } = await filled
  const directory = copyOf(t, dataDir)
  await toOldState(directory, 1)
  const level = createStateDatabase(join(directory, 'state-1'))
  await level.open()
  for (const [key, row] of await level.iterator().all()) {
    if (!isRowKey(key) || !(kinds.includes(key[2]!) || Buffer.from(key).toString('latin1', 3) === oldKey)) continue
    const changed = Buffer.from(row)
    changed[0]! ^= 1
    await level.put(key, changed)
  }
  if (kinds.includes(rowKind.auth)) await level.put(authKey, Buffer.of(1, 2, 3, 4, 5, 6))
  await level.close()
  return directory
}

async function recovered(t: Test, directory: string): Promise<ServerOptions> {
  const comparison = await compareSurvivors([directory])
  const target = await optionsFor(join(directoryOf(t), 'new'))
  await recoverCluster({ comparison, directory: target.dataDir, id: 'n1', address: target.advertise })
  return target
}

t.test('corrupt rows of leases and quotas in the state of an older version are lost alone', async t => {
  const kinds = [rowKind.lease, rowKind.leaseKey, rowKind.leaseSum, rowKind.requestedCompaction, rowKind.quotas]
  const directory = await corruptOldState(t, kinds)
  const { best } = await compareSurvivors([directory])
  t.match(best, {
    unusable: null,
    lost: [
      `the entry of '${oldKey}' is corrupt, and is lost`,
      new RegExp(`^the end of lease \\d+ is lost: its keys stay until they are deleted: '${shortLived}'$`),
      'all quotas are lost'
    ]
  })
  await runNode(await recovered(t, directory), async client => {
    t.equal(await client.count({ prefix: 'key/' }), count - 1)
    t.match(await client.get(shortLived), { value })
    t.same(await client.quotas.list(), [])
    t.ok(await client.delete(shortLived), 'its lease is whole')
  })
})

t.test('after the loss of all users, a recovered cluster does not let everybody in', async t => {
  const directory = await corruptOldState(t, [rowKind.auth])
  const { best } = await compareSurvivors([directory])
  t.match(best, {
    unusable: null,
    lost: [/^the entry of/, /^all users, roles and tokens are lost: only `root` can log in/]
  })
  await runNode(await recovered(t, directory), async client => {
    await t.rejects(client.get(shortLived), { code: 'UNAUTHENTICATED' })
    await t.rejects(client.put(shortLived, 'another'), { code: 'UNAUTHENTICATED' })
  })
})

t.test('a member with lost blocks keeps its state, because the running node repairs it', async t => {
  const options = await filled
  const directory = copyOf(t, options.dataDir)
  await runNode({ ...options, dataDir: directory }, async () => {
    const [port] = await freePorts(1)
    const flags = {
      id: 'n2',
      listen: `127.0.0.1:${port}`,
      'data-dir': join(directoryOf(t), 'n2'),
      join: options.advertise
    }
    const server = await startServer(await locateNode({ flags, env: {}, directory: '/' }), pino({ level: 'silent' }))
    t.ok(await eventually(() => server.readiness().ready))
    await server.stop()
  })
  corruption(directory, oldKey)
  const before = pictureOf(directory)
  const repair = await repairDirectory(directory)
  t.match(repair, { mended: [], unmendable: [], notes: [/the running node repairs it with the help of other members/] })
  t.match(await inspectDirectory(directory), { sound: false, needsRepair: false })
  t.strictSame(pictureOf(directory), before)
})
