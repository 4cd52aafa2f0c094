// Backups, restores and recoveries of state machines of an application: in memory and in tables.
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { type EmbeddedNode, startNode, startStore } from '../../lib/embedded/embed.ts'
import { directoryOf } from '../helpers/cluster/data-directories.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { command, latin, Notes } from '../helpers/tables/notes.ts'
import { eventually } from '../helpers/time/real-time.ts'

/** The same rows as a machine in memory. */
class NotesInMemory {
  readonly #notes = new Notes()
  #rows = new Map<string, Uint8Array>()

  readonly #table = {
    get: (key: Uint8Array) => this.#rows.get(latinText(key)) ?? null,
    put: (key: Uint8Array, value: Uint8Array) => void this.#rows.set(latinText(key), new Uint8Array(value)),
    delete: (key: Uint8Array) => void this.#rows.delete(latinText(key)),
    range: () =>
      [...this.#rows].toSorted(([a], [b]) => (a < b ? -1 : 1)).map(([key, value]) => [latin(key), value] as const)
  }

  apply(bytes: Uint8Array): Uint8Array | null {
    return this.#notes.apply(bytes, this.#table)
  }

  query(question: Uint8Array): Uint8Array {
    return this.#notes.query(question, this.#table)
  }

  save(): Uint8Array {
    return latin(JSON.stringify([...this.#rows].map(([key, value]) => [key, latinText(value)])))
  }

  load(bytes: Uint8Array): void {
    const rows = JSON.parse(latinText(bytes)) as [string, string][]
    this.#rows = new Map(rows.map(([key, value]) => [key, latin(value)]))
  }
}

function latinText(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('latin1')
}

const kinds = { memory: () => new NotesInMemory(), tables: () => new Notes() }
const options = { id: 'n1', listen: '127.0.0.1:0', ballast: '0' }

for (const [kind, machine] of Object.entries(kinds)) {
  const start = (t: Test, dataDir: string, id = 'n1'): Promise<EmbeddedNode> =>
    startNode({ ...options, id, dataDir, machine: machine() }).then(node => {
      t.teardown(() => node.stop())
      return node
    })
  const rowsOf = async (node: EmbeddedNode): Promise<string> => latinText(await node.query('', { timeout: '20s' }))

  t.test(`${kind}: a backup is saved, verified and restored`, async t => {
    const directory = directoryOf(t)
    const node = await start(t, join(directory, 'n1'))
    for (let number = 0; number < 50; number++) await node.propose(command('put', `key ${number}`, 'x'.repeat(100)))
    const rows = await rowsOf(node)
    const file = join(directory, 'backup')
    t.match(await runCommand(['snapshot', 'save', file, '--endpoints', node.address]), { code: 0, err: '' })
    await node.propose(command('put', 'later', 'than the backup'))
    await node.stop()
    const verified = await runCommand(['snapshot', 'verify', file, '-o', 'json'])
    t.match(verified, { code: 0, err: '' })
    t.match(JSON.parse(verified.out), { machine: 'application', sessions: 1, keys: kind === 'tables' ? 50 : 0 })
    const text = await runCommand(['snapshot', 'verify', file, '-o', 'table'])
    t.match(text.out, /^the state of an application's own machine, 1 sessions/m)

    const restored = join(directory, 'new')
    const restore = ['snapshot', 'restore', file, '--data-dir', restored, '-o', 'table']
    t.match(await runCommand(restore), { code: 0, out: /start it in the application: startNode\(\{ id: 'n1'/, err: '' })
    const foreign = { code: 'BAD_REQUEST', message: /an application's own( state)? machine/ }
    await t.rejects(startStore({ ...options, dataDir: restored }), foreign)
    const again = await start(t, restored)
    t.equal(await rowsOf(again), rows)
    t.match(await again.propose(command('put', 'a', 'b')), { revision: 52 })
    await again.stop()

    const bytes = readFileSync(file)
    bytes[bytes.length - 60]! ^= 1
    writeFileSync(file, bytes)
    t.match(await runCommand(['snapshot', 'verify', file]), { code: 1, err: /corrupt, or was altered/ })
  })

  t.test(`${kind}: a surviving directory becomes a new cluster with all commands`, async t => {
    const directory = directoryOf(t)
    const [dataDir, created] = [join(directory, 'n1'), join(directory, 'new')]
    const node = await start(t, dataDir)
    for (let number = 0; number < 20; number++) await node.propose(command('put', `key ${number}`, 'before'))
    if (!(await eventually(() => node.status().durableIndex >= 20))) t.fail('the state is not flushed')
    await node.propose(command('put', 'last', 'only in the log'))
    const rows = await rowsOf(node)
    await node.stop()
    const args = ['recover', dataDir, '--yes', '--data-dir', created, '--id', 'm1', '-o', 'table']
    t.match(await runCommand(args), { code: 0, out: /start it in the application: startNode\(\{ id: 'm1'/, err: '' })
    const again = await start(t, created, 'm1')
    t.equal(await rowsOf(again), rows)
    t.match(again.status().members, [{ id: 'm1', role: 'voter' }])
    await again.propose(command('put', 'next', 'one'))
    await again.stop()
    t.match(await runCommand(['inspect', created]), { code: 0 }, 'the new directory is sound')
    await start(t, created, 'm1').then(next => next.stop())
  })
}
