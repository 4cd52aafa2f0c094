// The continuous backup of a cluster: written by the leader, listed, and restored at a time or revision.
import { mkdirSync, readdirSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { type EmbeddedNode, type EmbeddedStore, startNode, startStore } from '../../lib/embedded/embed.ts'
import { directoryOf } from '../helpers/cluster/data-directories.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { pathsUnder } from '../helpers/portable-paths.ts'
import { command, latin, Notes } from '../helpers/tables/notes.ts'
import { until } from '../helpers/time/awaited.ts'

const options = { id: 'n1', listen: '127.0.0.1:0', ballast: '0' }

interface Listed {
  readonly clusterId: string
  readonly from: number
  readonly to: number
  readonly lastIndex: number
  readonly backups: number
}

async function listed(url: string): Promise<Listed[]> {
  const { out, err, code } = await runCommand(['snapshot', 'list', url, '-o', 'json'])
  if (code !== 0) throw new Error(err)
  return JSON.parse(out) as Listed[]
}

/** Resolves when the backup has all records that are applied now. */
async function uploaded(url: string, node: { status(): { readonly appliedIndex: number } }): Promise<number> {
  const { appliedIndex } = node.status()
  const range = await until('the backup has all records', async () => {
    const last = (await listed(url)).at(-1)
    return last !== undefined && last.lastIndex >= appliedIndex && last
  })
  return range.to
}

async function restored(t: Test, url: string, ...args: string[]): Promise<EmbeddedStore> {
  const dataDir = join(directoryOf(t), 'new')
  const said = await runCommand(['snapshot', 'restore', url, '--data-dir', dataDir, ...args])
  t.match(said, { code: 0, err: '' })
  const store = await startStore({ ...options, dataDir })
  t.teardown(() => store.stop())
  return store
}

t.test('each moment of a store can be restored from its backup', async t => {
  const directory = t.testdir({ backup: {} })
  const backupTo = `file://${directory}/backup`
  const store = await startStore({ ...options, dataDir: join(directory, 'n1'), backupTo })
  t.teardown(() => store.stop())
  await store.db.put('a', 'first')
  await uploaded(backupTo, store)
  const { revision } = await store.db.put('a', 'second')
  const between = await uploaded(backupTo, store)
  for (let number = 0; number < 200; number++) await store.db.put('a', `bad ${number}`)
  const [together] = await Promise.all([store.db.put('b', '1'), store.db.delete('b')])
  // An orderly stop sends the last records.
  await store.stop()

  t.match(await listed(backupTo), [{ backups: 1 }])
  t.equal((await (await restored(t, backupTo)).db.get('a'))?.value, 'bad 199')
  t.equal((await (await restored(t, backupTo, '--at', new Date(between).toISOString())).db.get('a'))?.value, 'second')
  t.equal((await (await restored(t, backupTo, '--at', `${revision}`)).db.get('a'))?.value, 'second')
  t.equal((await (await restored(t, backupTo, '--at', `${revision + 100}`)).db.get('a'))?.value, 'bad 99')
  const restore = (at: string) =>
    runCommand(['snapshot', 'restore', backupTo, '--at', at, '--data-dir', join(directory, 'new'), '-o', 'table'])
  const nearest = `the nearest revisions are ${together.revision - 1} and ${together.revision + 1}`
  t.match(await restore(`${together.revision}`), { code: 2, err: nearest })
  t.match(await restore('2100-01-01T00:00Z'), { code: 2, err: /cannot restore 2100-\S+: the nearest moment is \d{4}-/ })
  t.match(await restore(`${revision}`), {
    code: 0,
    out: new RegExp(`^it has the data of cluster \\w+ at \\S+Z, record \\d+, revision ${revision}$`, 'm')
  })
})

for (const kind of ['memory', 'tables'] as const) {
  t.test(`the backup of a state machine of an application is restored: ${kind}`, async t => {
    const directory = t.testdir({ backup: {} })
    const backupTo = `file://${directory}/backup`
    const machine = () => (kind === 'tables' ? new Notes() : new List())
    const text = async (node: EmbeddedNode): Promise<string> => Buffer.from(await node.query('')).toString('latin1')
    const start = (name: string, more: object): Promise<EmbeddedNode> =>
      startNode({ ...options, dataDir: join(directory, name), machine: machine(), ...more }).then(node => {
        t.teardown(() => node.stop())
        return node
      })
    const node = await start('n1', { backupTo })
    await node.propose(command('put', 'a', '1'))
    await uploaded(backupTo, node)
    await node.propose(command('put', 'b', '2'))
    await uploaded(backupTo, node)
    const before = await text(node)
    await node.stop()

    await t.rejects(start('n2', { backupTo }), {
      message: /contains a backup of .*: add `restoreFromBackup` to begin with it/
    })
    const next = await start('n2', { backupTo, restoreFromBackup: true })
    t.equal(await text(next), before)
    await next.propose(command('put', 'c', '3'))
    await until('the new cluster writes into the backup', async () => (await listed(backupTo)).length === 2)
    await next.stop()

    const said = await runCommand(['snapshot', 'restore', backupTo, '--data-dir', join(directory, 'n3')])
    t.match(said, { code: 0, err: '' })
    t.match(await text(await start('n3', {})), before, 'what the new cluster has written comes after')
    t.match(await runCommand(['snapshot', 'restore', backupTo, '--at', '3', '--data-dir', join(directory, 'n4')]), {
      code: 2
    })
  })
}

/** Keeps its commands, in memory. */
class List {
  #commands: string[] = []

  apply(bytes: Uint8Array): void {
    this.#commands.push(Buffer.from(bytes).toString())
  }

  query(): Uint8Array {
    return latin(this.#commands.join(' '))
  }

  save(): Uint8Array {
    return latin(JSON.stringify(this.#commands))
  }

  load(bytes: Uint8Array): void {
    this.#commands = JSON.parse(Buffer.from(bytes).toString()) as string[]
  }
}

t.test('a second cluster does not write into the backup, and says so', async t => {
  const directory = t.testdir({ backup: {} })
  const backupTo = `file://${directory}/backup`
  const start = (name: string, more: object) => startStore({ ...options, dataDir: join(directory, name), ...more })
  await (await start('second', {})).stop()
  const first = await start('first', { backupTo })
  t.teardown(() => first.stop())
  await uploaded(backupTo, first)
  const second = await start('second', { backupTo })
  t.teardown(() => second.stop())
  await until('the second cluster is refused', () => second.status().backup!.refused)
  t.match(second.status().backup, {
    restorableUpTo: null,
    problem: /contains the backup of cluster \w+: choose another/
  })
  t.match(await (await fetch(`http://${second.address}/metrics`)).text(), /^stretto_copy_refused 1$/m)
  await until('the first one reports its backup', () => first.status().backup!.restorableUpTo !== null)
  const { out } = await runCommand(['status', '--endpoints', first.address, '-o', 'table'])
  t.match(out, /^backup: restorable up to \d{4}-/m)
  t.match(await listed(backupTo), [{ clusterId: first.status().clusterId }])
})

t.test('a backup that was away goes on, and nothing waits for it', async t => {
  const directory = t.testdir({ backup: {} })
  const backupTo = `file://${directory}/backup`
  const store = await startStore({ ...options, dataDir: join(directory, 'n1'), backupTo, logMax: '1MiB' })
  t.teardown(() => store.stop())
  const lag = async (): Promise<number> => {
    const text = await (await fetch(`http://${store.address}/metrics`)).text()
    return Number(/^stretto_copy_lag_seconds (.+)$/m.exec(text)![1])
  }
  await store.db.put('a', '1')
  await uploaded(backupTo, store)
  renameSync(join(directory, 'backup'), join(directory, 'away'))
  const value = 'x'.repeat(100_000)
  for (let number = 0; number < 60; number++) await store.db.put(`large/${number % 5}`, `${number}${value}`)
  await until('the log is compacted beyond the backup', () => store.status().firstIndex > 20)
  t.ok((await lag()) > 0)
  renameSync(join(directory, 'away'), join(directory, 'backup'))
  await uploaded(backupTo, store)
  t.match(await listed(backupTo), [{ backups: 1 }, { backups: 1 }], 'a new full backup begins a new range')
  await until('the backup has caught up', async () => (await lag()) === 0)
  await store.stop()
  t.equal((await (await restored(t, backupTo)).db.get('large/4'))?.value, `59${value}`)
})

t.test('a backup with a missing object is refused, with the moment that it can restore', async t => {
  const directory = t.testdir({ backup: {} })
  const backupTo = `file://${directory}/backup`
  for (const step of ['1', '2', '3']) {
    const store = await startStore({ ...options, dataDir: join(directory, 'n1'), backupTo })
    await store.db.put('step', step)
    await store.stop()
  }
  const verify = () => runCommand(['snapshot', 'verify', backupTo, '-o', 'table'])
  t.match(await verify(), {
    code: 0,
    out: /^valid backup: it restores the data of cluster \w+ at \S+, record \d+, revision 4: 1 keys/
  })
  const names = pathsUnder(join(directory, 'backup'))
  const last = join(directory, 'backup', names.findLast(name => /\/log\/\d/.test(name))!)
  truncateSync(last, 40)
  t.match(await verify(), { code: 1, err: /is corrupt: .*\/log\// })
  rmSync(last)
  t.match(await verify(), { code: 1, err: /is incomplete/ })
  const refused = await runCommand(['snapshot', 'restore', backupTo, '--data-dir', join(directory, 'n2')])
  t.match(refused, { code: 1, err: /is incomplete: the log of cluster \w+ has a gap after record/ })
  const accepted = await restored(t, backupTo, '--at', /--at (\S+)/.exec(refused.err)![1]!)
  t.equal((await accepted.db.get('step'))?.value, '2')
})

t.test('a recovered cluster continues the backup, and no restore repeats its revisions', async t => {
  const directory = t.testdir({ backup: {} })
  const backupTo = `file://${directory}/backup`
  const write = async (name: string, value: string): Promise<number> => {
    const store = await startStore({ ...options, dataDir: join(directory, name), backupTo, restoreFromBackup: true })
    const { revision } = await store.db.put('written', value)
    await store.stop()
    return revision
  }
  const first = await write('n1', 'before')
  const recovered = await runCommand([
    'recover',
    join(directory, 'n1'),
    '--data-dir',
    join(directory, 'm1'),
    '--yes',
    '-o',
    'table'
  ])
  t.match(recovered, { code: 0, out: /startStore\(\{ id: 'n1', dataDir: / })
  const second = await write('m1', 'after')
  const newest = await restored(t, backupTo)
  t.equal((await newest.db.get('written'))?.value, 'after')
  const earlier = await restored(t, backupTo, '--at', String(first))
  t.equal((await earlier.db.get('written'))?.value, 'before')
  t.ok((await earlier.db.put('a', '1')).revision > second + 2 ** 30)
})

t.test("an application's backup is restored when a new term begins right after the full backup", async t => {
  const directory = t.testdir({ backup: {} })
  const backupTo = `file://${directory}/backup`
  const start = (name: string) =>
    startNode({ ...options, dataDir: join(directory, name), machine: new List(), backupTo, restoreFromBackup: true })
  for (const word of ['a', 'b']) {
    const node = await start('first')
    await node.propose(word)
    await uploaded(backupTo, node)
    await node.stop()
  }
  const next = await start('second')
  t.teardown(() => next.stop())
  t.equal(Buffer.from(await next.query('')).toString(), 'a b')
})

/** Stops an ephemeral node, and removes its full backups as if they had never been complete. */
async function stopWithoutState(backup: string, node: EmbeddedStore | EmbeddedNode): Promise<void> {
  const cluster = join(backup, node.status().clusterId)
  await node.stop()
  rmSync(join(cluster, readdirSync(cluster)[0]!, 'state'), { recursive: true, force: true })
}

t.test('generations without a full backup are restored from their logs', async t => {
  const directory = t.testdir({ store: {}, application: {} })
  const terms = (backup: string, name: string) => ({
    ...options,
    dataDir: join(directory, name),
    backupTo: `file://${directory}/${backup}`,
    ephemeral: true
  })

  t.test('by the key-value store, which then has the state that the cluster had', async t => {
    let revision = 0
    for (const word of ['a', 'b', 'c']) {
      const store = await startStore({ ...terms('store', word), waitForBackup: true })
      await store.db.put(word, 'old')
      await store.db.delete(word === 'c' ? 'a' : 'none')
      await store.db.increment('count')
      revision = (await store.db.put(word, 'new')).revision
      await (word === 'a' ? store.stop() : stopWithoutState(join(directory, 'store'), store))
    }
    const { backupTo } = terms('store', '')
    const verified = await runCommand(['snapshot', 'verify', backupTo, '-o', 'json'])
    t.match(JSON.parse(verified.out), { keys: 3, restored: { revision } })
    const entries = await (await restored(t, backupTo)).db.getMany(['a', 'b', 'c', 'count'])
    t.same(
      entries.map(entry => entry?.value),
      [undefined, 'new', 'new', '3']
    )
  })

  t.test('by the machine of an application', async t => {
    for (const word of ['x', 'y', 'z']) {
      const node = await startNode({ ...terms('application', word), machine: new List() })
      await node.propose(word)
      await (word === 'x' ? node.stop() : stopWithoutState(join(directory, 'application'), node))
    }
    const last = await startNode({ ...terms('application', 'last'), machine: new List() })
    t.teardown(() => last.stop())
    t.equal(Buffer.from(await last.query('')).toString(), 'x y z')
  })
})

t.test('a node that starts before its backup is mounted writes nothing into the mount point', async t => {
  const directory = t.testdir({ backup: {} })
  const backup = join(directory, 'backup')
  const start = () => startStore({ ...options, dataDir: join(directory, 'n1'), backupTo: `file://${backup}` })
  const first = await start()
  await uploaded(`file://${backup}`, first)
  await first.stop()
  renameSync(backup, join(directory, 'share'))
  mkdirSync(backup)
  const second = await start()
  await until('the node refuses the location', () => second.status().backup!.refused)
  t.match(second.status().backup, { restorableUpTo: null, problem: /no longer has the backup of this cluster/ })
  await second.stop()
  t.same(readdirSync(backup), [])

  const share = join(directory, 'share')
  const [cluster] = readdirSync(share).filter(name => name.length === 32)
  const generation = readdirSync(join(share, 'owner'))[0]!
  for (const name of [`owner/${generation}`, `owner/${'9'.padStart(16, '0')}`, `${cluster}/${generation}/head`])
    writeFileSync(join(share, name), 'odd')
  t.match(await listed(`file://${share}`), [{ backups: 1 }], 'odd records and heads hide nothing')
})
