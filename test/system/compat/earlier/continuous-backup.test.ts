// The continuous backups of earlier releases are restored, and continued after an upgrade.
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { type Test, t } from 'tap'
import { startStore } from '../../../../lib/embedded/embed.ts'
import { ReplicatedMachine } from '../../../../lib/state/replicated-machine.ts'
import { freeBasePort } from '../../../helpers/cluster/free-base-port.ts'
import { runCommand } from '../../../helpers/cluster/run-command.ts'
import { until } from '../../../helpers/time/awaited.ts'
import { releasedProgram, releaseNamed } from '../released-program.ts'

const release = releaseNamed('43e806fe')
const options = { id: 'n1', listen: '127.0.0.1:0', ballast: '0' }

/** These releases can return only before machine version 4. In a rolling upgrade, their own nodes hold it back. */
function holdVersionBack(t: Test): void {
  const { prototype } = ReplicatedMachine
  const original = Object.getOwnPropertyDescriptor(prototype, 'versionMax')!
  Object.defineProperty(prototype, 'versionMax', { get: () => 3 })
  t.teardown(() => Object.defineProperty(prototype, 'versionMax', original))
}

t.test('a backup of 43e806fe', async t => {
  holdVersionBack(t)
  const { directory } = await releasedProgram(release)
  const entry = pathToFileURL(join(directory, 'dist/lib/server/embed.js')).href
  const released = (await import(entry)) as { readonly startStore: typeof startStore }
  const root = t.testdir({ backup: {} })
  const copyTo = `file://${root}/backup`
  const names = (): string[] => readdirSync(join(root, 'backup'), { recursive: true, encoding: 'utf8' })
  const fullBackups = (): number => names().filter(name => name.endsWith('-end')).length
  const terms = (name: string) => ({ ...options, dataDir: join(root, name), copyTo, restoreFromCopy: true })
  let restores = 0
  const restoredValue = async (...args: string[]): Promise<unknown> => {
    const dataDir = join(root, `restored-${++restores}`)
    t.match(await runCommand(['snapshot', 'restore', copyTo, '--data-dir', dataDir, ...args]), { code: 0 })
    const store = await startStore({ ...options, dataDir })
    const entry = await store.db.get('step')
    await store.stop()
    return entry?.value
  }
  /** Runs the release until it has made a full backup, if it needs one, and has uploaded one write. */
  const writeWithRelease = async (name: string, step: string, backups: number): Promise<number> => {
    const store = await released.startStore(terms(name))
    await until('the release has a full backup', () => fullBackups() >= backups)
    const { revision } = await store.db.put('step', step)
    await store.stop()
    return revision
  }

  const first = await writeWithRelease('first', 'first cluster', 1)
  await writeWithRelease('second', 'second cluster', 2)
  t.equal(await restoredValue(), 'second cluster')
  t.equal(await restoredValue('--at', String(first)), 'first cluster')

  const upgraded = await startStore(terms('second'))
  await upgraded.db.put('step', 'upgraded')
  await until(
    'the backup is restorable',
    () => upgraded.status().backup!.restorableIndex >= upgraded.status().appliedIndex
  )
  await upgraded.stop()
  t.equal(await restoredValue(), 'upgraded')
  const ranges = JSON.parse((await runCommand(['snapshot', 'list', copyTo])).out) as unknown[]
  t.equal(ranges.length, 2, 'the upgraded cluster continues the log of the release without a gap')

  // During a rolling upgrade, nodes of both releases lead in turn.
  const last = await writeWithRelease('second', 'release again', 2)
  t.equal(await restoredValue(), 'release again')
  t.match(await runCommand(['snapshot', 'verify', copyTo]), { code: 0 })

  const next = await startStore(terms('third'))
  t.teardown(() => next.stop())
  t.equal((await next.db.get('step'))?.value, 'release again')
  t.ok((await next.db.put('a', '1')).revision > last + 2 ** 31)
})

const ephemeralRelease = releaseNamed('0e02a7e0')

t.test('an ephemeral cluster of 0e02a7e0', async t => {
  holdVersionBack(t)
  const { directory } = await releasedProgram(ephemeralRelease)
  const entry = pathToFileURL(join(directory, 'dist/lib/server/embed.js')).href
  const released = (await import(entry)) as { readonly startStore: typeof startStore }
  const root = t.testdir({ backup: {} })
  let starts = 0
  const start = async (
    startWith: typeof startStore,
    more: { readonly join?: string[]; readonly thread?: false } = {}
  ) => {
    const id = `n${++starts}`
    const terms = { id, dataDir: join(root, id), ephemeral: true, copyTo: `file://${root}/backup` }
    const store = await startWith({ ...options, listen: `127.0.0.1:${await freeBasePort(1)}`, ...terms, ...more })
    t.teardown(() => store.stop())
    return store
  }
  const count = async (store: Awaited<ReturnType<typeof start>>): Promise<unknown> => {
    await until('the instance is ready', () => store.status().ready)
    return (await store.db.increment('starts')).value
  }

  const old = await start(released.startStore)
  t.equal(await count(old), 1)
  const stranger = await start(startStore)
  await until('the running owner is seen', () =>
    /writes into .* has not reached it/.test(stranger.status().reasons[0]!)
  )
  await stranger.stop()

  // The version is held back only in this thread.
  const upgraded = await start(startStore, { join: [old.status().members[0]!.address], thread: false })
  t.equal(await count(upgraded), 2)
  await old.stop()
  t.equal(await count(upgraded), 3)
  await upgraded.stop()

  for (const [at, startWith] of [released.startStore, startStore, released.startStore].entries()) {
    const store = await start(startWith)
    t.equal(await count(store), 4 + at, 'each release restores what the other one has closed')
    await until('it has a full backup', () =>
      readdirSync(join(root, 'backup', store.status().clusterId), { recursive: true, encoding: 'utf8' }).some(name =>
        name.endsWith('-end')
      )
    )
    await store.stop()
  }
})
