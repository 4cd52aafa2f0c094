// `requirePreparedBackup` and `stretto snapshot prepare`, with real nodes whose backup is a directory.
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { type Test, t } from 'tap'
import { startStore } from '../../lib/embedded/embed.ts'
import { silentLog } from '../../lib/node/run/log.ts'
import { freeBasePort } from '../helpers/cluster/free-base-port.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { until } from '../helpers/time/awaited.ts'

const advice = /shpo has no backup and is not prepared: check the URL, or run stretto snapshot prepare file:\S+shpo /

async function setUp(t: Test) {
  const directory = t.testdir({ shop: {}, shpo: {} })
  const urlOf = (location: string): string => pathToFileURL(join(directory, location)).href
  const listen = `127.0.0.1:${await freeBasePort()}`
  const start = async (disk: string, location: string, more: object) => {
    const options = { listen, dataDir: join(directory, disk), backupTo: urlOf(location), ballast: '0', log: silentLog }
    const store = await startStore({ ...options, requirePreparedBackup: true, timeout: '1m', ...more })
    t.teardown(() => store.stop())
    return store
  }
  return { urlOf, start, strays: () => readdirSync(join(directory, 'shpo')) }
}

for (const ephemeral of [true, false]) {
  t.test(`a new node ${ephemeral ? 'without' : 'with'} a disk starts only in a prepared location`, async t => {
    const { urlOf, start, strays } = await setUp(t)
    await t.rejects(start('data', 'shpo', { ephemeral }), { name: 'UsageError', message: advice })
    t.same(strays(), [])
    const prepared = await runCommand(['snapshot', 'prepare', urlOf('shop')])
    t.same(JSON.parse(prepared.out), { url: urlOf('shop'), warnings: [] })
    const store = await start('data', 'shop', { ephemeral })
    t.match(await store.db.increment('visits'), { value: 1 })
  })
}

t.test('a program without the option begins empty, and its backup needs no preparation', async t => {
  const { start } = await setUp(t)
  const first = await start('first', 'shop', { ephemeral: true, requirePreparedBackup: undefined })
  await first.db.increment('visits')
  await first.stop()
  const second = await start('second', 'shop', { ephemeral: true })
  t.match(await second.db.increment('visits'), { value: 2 })
})

t.test('a cluster with disks keeps serving, and moves its backup when the location is prepared', async t => {
  const { urlOf, start, strays } = await setUp(t)
  const first = await start('data', 'shop', { requirePreparedBackup: false })
  await first.db.increment('visits')
  await first.stop()
  const store = await start('data', 'shpo', {})
  t.match(await store.db.increment('visits'), { value: 2 })
  t.match(await until('the status has a problem', () => store.status().backup?.problem), advice)
  t.same(strays(), [])
  t.match(await runCommand(['snapshot', 'prepare', urlOf('shpo'), '-o', 'table']), { code: 0, out: /shpo is prepared/ })
  await until('the backup is restorable', () => store.status().backup?.restorableUpTo)
})

t.test('bad input is refused', async t => {
  const { urlOf, start } = await setUp(t)
  await t.rejects(start('data', 'shop', { backupTo: undefined }), {
    message: '`requirePreparedBackup` requires `backupTo`'
  })
  t.match(await runCommand(['snapshot', 'prepare', 'shop']), { code: 2, err: /not a valid backup location/ })
  t.match(await runCommand(['snapshot', 'prepare', urlOf('missing')]), { code: 2, err: /create or mount it/ })
})
