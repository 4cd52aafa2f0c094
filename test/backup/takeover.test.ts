// A cluster with the data of another one takes its backup over only with its peer secret or with `replaceCluster`, and
// a copy never does.
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { type Test, t } from 'tap'
import { readLineage } from '../../lib/backup/objects/lineage.ts'
import { openBackupStore } from '../../lib/backup/open-backup-store.ts'
import { type StoreOptions, startStore } from '../../lib/embedded/embed.ts'
import { silentLog } from '../../lib/node/run/log.ts'
import { freeBasePort } from '../helpers/cluster/free-base-port.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { until } from '../helpers/time/awaited.ts'

const peerSecret = 'the secret of production'
const foreign = { peerSecret: 'the secret of a developer' }

/** Runs production once, which leaves a closed backup and the file `saved`. */
async function afterProduction(t: Test, ephemeral: boolean) {
  const directory = t.testdir({ backup: {}, staging: {}, laptop: {} })
  const path = (name: string): string => join(directory, name)
  const backupTo = pathToFileURL(path('backup')).href
  const listen = `127.0.0.1:${await freeBasePort()}`
  const common = { id: 'n1', listen, ballast: '0', thread: false, timeout: '1m', log: silentLog }
  const start = (name: string, more: Partial<StoreOptions> = {}) =>
    startStore<string>({ ...common, ephemeral, peerSecret, backupTo, dataDir: path(name), ...more })
  const owners = async () => (await readLineage(openBackupStore(backupTo, [null]))).map(({ cluster }) => cluster)
  const restore = (name: string, source: string, ...more: string[]) =>
    runCommand(['snapshot', 'restore', source, '--data-dir', path(name), '--cluster', `n1=${listen}`, ...more])
  /** Runs a node until it uploads, and returns the id of its cluster and how many runs its data have seen. */
  const serve = async (name: string, more?: Partial<StoreOptions>, file?: string) => {
    const store = await start(name, more)
    const { value: runs } = await store.db.increment('runs')
    await until('the node uploads', () => store.status().backup!.restorableIndex > 0)
    if (file !== undefined) await runCommand(['snapshot', 'save', path(file), '--endpoints', listen])
    const id = store.status().clusterId
    await store.stop()
    return { id, runs }
  }
  const refusal = async (name: string, more?: Partial<StoreOptions>) => {
    const store = await start(name, more)
    await until('the node is refused', () => store.status().backup?.refused === true)
    const { problem } = store.status().backup!
    await store.stop()
    return problem
  }
  const { id } = await serve('production', {}, 'saved')
  return { id, path, backupTo, start, owners, restore, serve, refusal }
}

for (const ephemeral of [true, false]) {
  t.test(`a restored ${ephemeral ? 'ephemeral' : 'persistent'} cluster needs the secret or the id`, async t => {
    const { id, backupTo, owners, restore, serve, refusal } = await afterProduction(t, ephemeral)
    await restore('restored', backupTo)
    const reason = new RegExp(`has another peer secret: .* is lost, --replace-cluster ${id}`)
    for (const more of [foreign, { peerSecret: undefined }, { ...foreign, replaceCluster: 'f'.repeat(32) }])
      t.match(await refusal('restored', more), reason)
    t.strictSame(await owners(), [id])

    const second = await serve('restored', { ...foreign, replaceCluster: id })
    await restore('rotated', backupTo)
    t.match(await refusal('rotated', { replaceCluster: id }), `--replace-cluster ${second.id}`, 'the id counts once')
    const third = await serve('rotated', { oldPeerSecret: foreign.peerSecret })
    t.strictSame(await owners(), [id, second.id, third.id])
    t.equal(third.runs, 3)
  })
}

t.test('a new container replaces a cluster whose secret is lost', async t => {
  const { id, start, serve } = await afterProduction(t, true)
  await t.rejects(start('new', { replaceCluster: 'n1' }), { message: "`replaceCluster` 'n1' is not a cluster id" })
  const withoutBackup = { replaceCluster: id, backupTo: undefined, ephemeral: false }
  await t.rejects(start('new', withoutBackup), { message: 'requires `backupTo`' })
  t.equal((await serve('new', { ...foreign, replaceCluster: id })).runs, 2)
})

t.test('an older clone of the data directory needs the secret too', async t => {
  const { id, path, owners, serve, refusal } = await afterProduction(t, false)
  cpSync(path('production'), path('clone'), { recursive: true })
  await serve('production')
  t.match(await refusal('clone', foreign), /has another peer secret/)
  t.strictSame(await owners(), [id])
})

t.test('a copy never takes over, and can have a backup of its own', async t => {
  const { id, path, backupTo, owners, restore, serve, refusal } = await afterProduction(t, true)
  const staging = { backupTo: pathToFileURL(path('staging')).href }
  t.match(await restore('of-url', backupTo, '--copy', '-o', 'table'), { code: 0, out: /warning: .* waiting jobs/ })
  await restore('of-file', path('saved'), '--copy')
  // This cluster may replace production, but its copy must not inherit that.
  await restore('successor', backupTo)
  const successor = await serve('successor', staging, 'saved-again')
  await restore('of-successor', path('saved-again'), '--copy')
  for (const name of ['of-url', 'of-file', 'of-successor'])
    t.match(await refusal(name, { replaceCluster: id }), `contains the backup of cluster ${id}`, name)
  t.strictSame(await owners(), [id])
  t.match(await refusal('of-url', staging), `backup of cluster ${successor.id}`, 'the same moment gives another id')
  t.equal((await serve('of-url', { backupTo: pathToFileURL(path('laptop')).href })).runs, 2)
  t.match(await runCommand(['snapshot', 'verify', backupTo, '--copy']), { code: 2, err: '--copy is for restore' })
})
