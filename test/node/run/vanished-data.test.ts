// The data directory of a running node disappears: the node ends with one line that names the cause, and
// creates no other cluster.
import { chmodSync, mkdirSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { freePorts } from '../../../bin/support/cluster/local-cluster.ts'
import type { EmbeddedStore } from '../../../lib/embedded/embed.ts'
import { startStore } from '../../../lib/embedded/embed.ts'
import { silentLog } from '../../../lib/node/run/log.ts'
import { checkFilesPresent } from '../../../lib/node/run/present-files.ts'
import { directoryOf } from '../../helpers/cluster/data-directories.ts'
import { ask } from '../../helpers/cluster/real-cluster.ts'

interface Started {
  readonly store: EmbeddedStore
  readonly dataDir: string
  readonly address: string
  readonly ended: Promise<Error>
}

async function startIn(t: Test, dataDir: string): Promise<Started> {
  const address = `127.0.0.1:${(await freePorts(1))[0]}`
  const options = { id: 'n1', dataDir, cluster: { n1: address }, ballast: '0', timeout: '2s' }
  const store = await startStore({ ...options, log: silentLog })
  t.teardown(() => store.stop())
  const ended = new Promise<Error>(resolve => store.on('ended', resolve))
  return { store, dataDir, address, ended }
}

/** What a clean-up, an operator or a lost volume does to the directory. `named`: the path in the error. */
const losses: Readonly<Record<string, { lose: (dataDir: string) => void; named: string }>> = {
  'it is deleted': { lose: dataDir => rmSync(dataDir, { recursive: true }), named: '' },
  'it is renamed': { lose: dataDir => renameSync(dataDir, `${dataDir}-old`), named: '' },
  'it is emptied': {
    lose: dataDir => {
      for (const name of readdirSync(dataDir)) rmSync(join(dataDir, name), { recursive: true })
    },
    named: '/memory'
  },
  'an empty one takes its place': {
    lose: dataDir => {
      renameSync(dataDir, `${dataDir}-old`)
      mkdirSync(dataDir)
    },
    named: '/memory'
  },
  'only the log disappears': {
    lose: dataDir => rmSync(join(dataDir, 'log'), { recursive: true }),
    named: '/log/CURRENT'
  },
  'only the metadata disappear': { lose: dataDir => rmSync(join(dataDir, 'memory')), named: '/memory' }
}

for (const [what, { lose, named }] of Object.entries(losses)) {
  t.test(`the node ends when ${what}, with or without writes`, async t => {
    for (const writes of [true, false]) {
      const { store, dataDir, address, ended } = await startIn(t, join(directoryOf(t), 'n1'))
      await store.db.put('a', 'kept')
      lose(dataDir)
      let acknowledged = 0
      const load = async (): Promise<void> => {
        for (;;) {
          await store.db.put(`b${acknowledged}`, 'lost')
          acknowledged++
        }
      }
      const refused = writes ? load().catch((error: Error) => error) : null
      const error = await ended
      t.equal(error.message.split(' has vanished')[0], `${dataDir}${named}`)
      t.match(error, { fault: 'vanished', code: 'CORRUPT' })
      t.match(await refused, writes ? { fate: /.+/ } : null)
      t.match(await ask(address, '/livez'), { status: 503 })
      t.match(store.status(), { ready: false, clusterId: '', reasons: [error.message] })
      await store.stop()
    }
  })
}

t.test('an emptied directory begins no other cluster at the next start, until its mark is deleted', async t => {
  const { store, dataDir, ended } = await startIn(t, join(directoryOf(t), 'n1'))
  await store.db.put('a', 'kept')
  const kept = `${dataDir}-kept`
  renameSync(dataDir, kept)
  mkdirSync(dataDir)
  await ended
  await store.stop()
  await t.rejects(startIn(t, dataDir), {
    message: /has vanished while the node was running: put it back, or delete/
  })
  for (const name of readdirSync(kept)) {
    rmSync(join(dataDir, name), { recursive: true, force: true })
    renameSync(join(kept, name), join(dataDir, name))
  }
  const again = await startIn(t, dataDir)
  t.equal((await again.store.db.get('a'))?.value, 'kept', 'the data are back')
  await again.store.stop()
  for (const name of readdirSync(dataDir)) rmSync(join(dataDir, name), { recursive: true })
  const other = await startIn(t, dataDir)
  t.equal(await other.store.db.get('a'), null)
})

t.test('a state without the metadata of its node is refused, and not taken over by another cluster', async t => {
  for (const names of [['memory'], ['memory', 'log']]) {
    const { store, dataDir } = await startIn(t, join(directoryOf(t), 'n1'))
    await store.db.put('a', 'kept')
    await store.stop()
    for (const name of names) rmSync(join(dataDir, name), { recursive: true })
    await t.rejects(startIn(t, dataDir), { message: /memory is missing.*members replace.*stretto recover/ })
  }
})

t.test('files that cannot be used for another reason are no vanished ones', async t => {
  const dataDir = t.testdir({ memory: '', log: { CURRENT: '' } })
  await checkFilesPresent(dataDir)
  if (process.getuid?.() === 0) return t.pass('the permissions', { skip: 'root may do everything' })
  chmodSync(dataDir, 0)
  await t.rejects(checkFilesPresent(dataDir), { fault: 'io', message: /EACCES/ })
  chmodSync(dataDir, 0o700)
  writeFileSync(join(dataDir, 'memory'), '')
})

t.test('every acknowledged key survives a clean-up of *.log files and a restart', async t => {
  const { store, dataDir } = await startIn(t, join(directoryOf(t), 'n1'))
  const keys = Array.from({ length: 40 }, (_, at) => `key${at}`)
  const log = join(dataDir, 'log')
  for (const [at, key] of keys.entries()) {
    await store.db.put(key, key, { timeout: '1m' })
    if (at % 15 === 0) for (const name of readdirSync(log)) if (name.endsWith('.log')) rmSync(join(log, name))
  }
  await store.stop()
  const { db } = (await startIn(t, dataDir)).store
  t.strictSame(await Promise.all(keys.map(async key => (await db.get(key, { timeout: '1m' }))?.value)), keys)
})
