// The copy of a cluster outside of it: written by the leader, listed, and restored at a time or revision.
import { renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { type EmbeddedNode, type EmbeddedStore, startNode, startStore } from '../../lib/server/embed.ts'
import { folderOf } from '../help/cluster/data-directories.ts'
import { runCommand } from '../help/cluster/run-command.ts'
import { command, latin, Notes } from '../help/tables/notes.ts'
import { until } from '../help/time/awaited.ts'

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

/** Resolves when the copy has all records that are applied now. */
async function copied(url: string, node: { status(): { readonly appliedIndex: number } }): Promise<number> {
  const { appliedIndex } = node.status()
  const range = await until('the copy has all records', async () => {
    const last = (await listed(url)).at(-1)
    return last !== undefined && last.lastIndex >= appliedIndex && last
  })
  return range.to
}

async function restored(t: Test, url: string, ...args: string[]): Promise<EmbeddedStore> {
  const dataDir = join(folderOf(t), 'new')
  const said = await runCommand(['snapshot', 'restore', url, '--data-dir', dataDir, ...args])
  t.match(said, { code: 0, err: '' })
  const store = await startStore({ ...options, dataDir })
  t.teardown(() => store.stop())
  return store
}

t.test('each moment of a store can be restored from its copy', async t => {
  const folder = t.testdir({ copy: {} })
  const copyTo = `file://${folder}/copy`
  const store = await startStore({ ...options, dataDir: join(folder, 'n1'), copyTo })
  t.teardown(() => store.stop())
  await store.db.put('a', 'first')
  await copied(copyTo, store)
  const { revision } = await store.db.put('a', 'second')
  const between = await copied(copyTo, store)
  for (let number = 0; number < 200; number++) await store.db.put('a', `bad ${number}`)
  // An ordered stop sends the last records.
  await store.stop()

  t.match(await listed(copyTo), [{ backups: 1 }])
  t.equal((await (await restored(t, copyTo)).db.get('a'))?.value, 'bad 199')
  t.equal((await (await restored(t, copyTo, '--at', new Date(between).toISOString())).db.get('a'))?.value, 'second')
  t.equal((await (await restored(t, copyTo, '--at', `${revision}`)).db.get('a'))?.value, 'second')
  t.equal((await (await restored(t, copyTo, '--at', `${revision + 100}`)).db.get('a'))?.value, 'bad 99')
})

for (const kind of ['memory', 'tables'] as const) {
  t.test(`the copy of a state machine of an application is restored: ${kind}`, async t => {
    const folder = t.testdir({ copy: {} })
    const copyTo = `file://${folder}/copy`
    const machine = () => (kind === 'tables' ? new Notes() : new List())
    const text = async (node: EmbeddedNode): Promise<string> => Buffer.from(await node.query('')).toString('latin1')
    const start = (name: string, more: object): Promise<EmbeddedNode> =>
      startNode({ ...options, dataDir: join(folder, name), machine: machine(), ...more }).then(node => {
        t.teardown(() => node.stop())
        return node
      })
    const node = await start('n1', { copyTo })
    await node.propose(command('put', 'a', '1'))
    await copied(copyTo, node)
    await node.propose(command('put', 'b', '2'))
    await copied(copyTo, node)
    const before = await text(node)
    await node.stop()

    await t.rejects(start('n2', { copyTo }), { message: /has a copy of .*: add `restoreFromCopy` to begin with it/ })
    const next = await start('n2', { copyTo, restoreFromCopy: true })
    t.equal(await text(next), before)
    await next.propose(command('put', 'c', '3'))
    await until('the new cluster writes into the copy', async () => (await listed(copyTo)).length === 2)
    await next.stop()

    const said = await runCommand(['snapshot', 'restore', copyTo, '--data-dir', join(folder, 'n3')])
    t.match(said, { code: 0, err: '' })
    t.match(await text(await start('n3', {})), before, 'what the new cluster has written comes after')
    t.match(await runCommand(['snapshot', 'restore', copyTo, '--at', '3', '--data-dir', join(folder, 'n4')]), {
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

t.test('a second cluster does not write into the copy, and says so', async t => {
  const folder = t.testdir({ copy: {} })
  const copyTo = `file://${folder}/copy`
  const lines: string[] = []
  const log = { info: () => {}, warn: (_: object, line: string) => lines.push(line), error: () => {} }
  // Both are there before the copy has anything.
  const stores = [1, 2].map(number => startStore({ ...options, dataDir: join(folder, `n${number}`), copyTo, log }))
  for (const store of stores) t.teardown(async () => (await store).stop())
  for (const store of stores) await (await store).db.put('a', '1')
  await until('one cluster is refused', () =>
    lines.some(line => /has the copy of cluster \w+: choose another/.test(line))
  )
  await until('the other one has a backup', async () => (await listed(copyTo)).length === 1)
  t.equal((await listed(copyTo)).length, 1)
})

t.test('a copy that was away goes on, and nothing waits for it', async t => {
  const folder = t.testdir({ copy: {} })
  const copyTo = `file://${folder}/copy`
  const store = await startStore({ ...options, dataDir: join(folder, 'n1'), copyTo, logMax: '1MiB' })
  t.teardown(() => store.stop())
  const lag = async (): Promise<number> => {
    const text = await (await fetch(`http://${store.address}/metrics`)).text()
    return Number(/^stretto_copy_lag_seconds (.+)$/m.exec(text)![1])
  }
  await store.db.put('a', '1')
  await copied(copyTo, store)
  renameSync(join(folder, 'copy'), join(folder, 'away'))
  const value = 'x'.repeat(100_000)
  for (let number = 0; number < 60; number++) await store.db.put(`large/${number % 5}`, `${number}${value}`)
  await until('the log is compacted beyond the copy', () => store.status().firstIndex > 20)
  t.ok((await lag()) > 0)
  renameSync(join(folder, 'away'), join(folder, 'copy'))
  await copied(copyTo, store)
  t.match(await listed(copyTo), [{ backups: 1 }, { backups: 1 }], 'a new backup begins the copy anew')
  await until('the copy is level', async () => (await lag()) === 0)
  await store.stop()
  t.equal((await (await restored(t, copyTo)).db.get('large/4'))?.value, `59${value}`)
})

t.test(
  'a restored cluster that is lost before its first full backup is followed by one with the same data',
  async t => {
    const folder = t.testdir({ copy: {} })
    const copyTo = `file://${folder}/copy`
    const start = (name: string) =>
      startStore({ ...options, dataDir: join(folder, name), copyTo, restoreFromCopy: true })
    const first = await start('first')
    await first.db.put('order', 'paid')
    await copied(copyTo, first)
    await first.stop()
    const second = await start('second')
    const { clusterId } = second.status()
    await until('the second cluster owns the backup', async () => (await listed(copyTo)).length === 2)
    await second.stop()
    for (const part of ['state', 'log']) rmSync(join(folder, 'copy', clusterId, part), { recursive: true, force: true })
    const third = await start('third')
    t.teardown(() => third.stop())
    t.equal((await third.db.get('order'))?.value, 'paid')
  }
)

t.test("an application's backup is restored when a new term begins right after the full backup", async t => {
  const folder = t.testdir({ copy: {} })
  const copyTo = `file://${folder}/copy`
  const start = (name: string) =>
    startNode({ ...options, dataDir: join(folder, name), machine: new List(), copyTo, restoreFromCopy: true })
  for (const word of ['a', 'b']) {
    const node = await start('first')
    await node.propose(word)
    await copied(copyTo, node)
    await node.stop()
  }
  const next = await start('second')
  t.teardown(() => next.stop())
  t.equal(Buffer.from(await next.query('')).toString(), 'a b')
})
