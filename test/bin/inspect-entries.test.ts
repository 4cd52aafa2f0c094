// `stretto inspect --entries` on directories that real nodes have written.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { cmp, connect, op } from '../../lib/client/client.ts'
import { startNode } from '../../lib/embedded/embed.ts'
import { inspectDirectory } from '../../lib/offline/inspect.ts'
import { readLogRange } from '../../lib/offline/read-log-range.ts'
import { withLogDatabase } from '../../lib/storage/leveldb/create-database.ts'
import { blockBound, blocksEnd } from '../../lib/storage/log/block-index.ts'
import { builtProgram } from '../helpers/cluster/built-program.ts'
import { copyOf, directoryOf, optionsFor, pictureOf, runNode } from '../helpers/cluster/data-directories.ts'
import { RealCluster } from '../helpers/cluster/real-cluster.ts'
import { runCli } from '../helpers/cluster/run-cli.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { command, Notes } from '../helpers/tables/notes.ts'

interface Entry {
  readonly index: number
  readonly kind: string
  readonly commands?: readonly object[]
  readonly members?: readonly { readonly id: string; readonly role: string }[]
}

async function list(directory: string, ...words: string[]) {
  const result = await runCommand(['inspect', directory, '--entries', ...words])
  const lines = result.out.split('\n').slice(0, -1)
  return { ...result, lines, entries: () => lines.map(line => JSON.parse(line) as Entry) }
}

const store = join(directoryOf(t), 'store')
const longKey = 'k'.repeat(1000)
/** Its log has more lines than a pipe holds, and each of its keys has a block of its own. */
const long = join(directoryOf(t), 'long')

t.before(async () => {
  await runNode(await optionsFor(store), async db => {
    await db.put('plain', 'SECRET')
    await db.put('line\n\u001B[2J\u202E"', 'SECRET')
    await db.put(new Uint8Array([255, 0]), 'SECRET')
    await db.put(longKey, 'SECRET')
    await db.deleteRange({ prefix: 'old/' })
    // oxlint-disable-next-line unicorn/no-thenable -- a plain list, never awaited
    const inner = { if: [], then: [op.delete('b')], else: [] }
    await db
      .txn()
      .if(cmp('plain').value.eq('SECRET'))
      .then(op.put('a', 'SECRET'), op.txn(inner))
      .else(op.get('c'))
      .commit()
    await db.auth.addUser('SECRET-user', 'SECRET')
    await db.auth.addRole('SECRET-role')
    await db.auth.grantRole('SECRET-user', 'SECRET-role')
  })
  const options = await optionsFor(long)
  await runNode(options, async db => {
    for (let number = 0; number < 300; number++) await db.put(`${longKey}/${number}`, `value ${number}.`)
  })
  // A start turns LevelDB's write-ahead file into a table.
  await runNode(options, db => db.put('last', 'value in the write-ahead file'))
})

t.test('each entry has a line with its commands and keys, but without values and credentials', async t => {
  const before = pictureOf(store)
  const [json, text] = [await list(store), await list(store, '-o', 'table')]
  t.strictSame(pictureOf(store), before)
  t.strictSame([json.code, json.err, text.code, text.err], [0, '', 0, ''])
  const { log } = await inspectDirectory(store)
  const indexes = Array.from({ length: log!.lastIndex }, (_, at) => at + 1)
  t.strictSame(
    json.entries().map(({ index }) => index),
    indexes
  )
  t.strictSame(
    text.lines.map(line => Number.parseInt(line, 10)),
    indexes
  )
  t.match(json.lines[0], /^\{"index":1,"term":1,"time":\d+,"kind":"noop","bytes":32\}$/)
  t.match(text.lines[0], /^1 {2}term 1 {2}time \d+ ms {2}noop {2}32 B$/)
  const commands = text.lines.flatMap(line => / {2}command {2}\d+ B {2}(.*)/.exec(line)?.[1] ?? [])
  t.strictSame(commands, [
    'put key="plain"',
    String.raw`put key="line\n\u001b[2J\u202e\""`,
    'put keyBase64="/wA="',
    `put key="${longKey}"`,
    'deleteRange from="old/" to="old0"',
    'txn if=(compare key="plain") then=(put key="a", txn if=() then=(delete key="b") else=()) else=(get key="c")',
    'userAdd',
    'roleAdd',
    'userGrantRole'
  ])
  const objects = json.entries().flatMap(entry => entry.commands ?? [])
  t.strictSame(objects[1], { op: 'put', key: 'line\n\u001B[2J\u202E"' })
  t.strictSame(objects.slice(-3), [{ op: 'userAdd' }, { op: 'roleAdd' }, { op: 'userGrantRole' }])
  t.notMatch(json.out, /SECRET|\u202E/)
})

t.test('FROM and FROM..TO select indexes', async t => {
  const { lines } = await list(store)
  t.strictSame((await list(store, '3')).lines, lines.slice(2))
  t.strictSame((await list(store, '3..5')).lines, lines.slice(2, 5))
  t.match(await list(store, '4..4'), { code: 0, out: `${lines[3]}\n`, err: '' })
  t.match(await list(store, '900'), { code: 0, err: `the log has only the entries 1 to ${lines.length}\n` })
  for (const indexes of ['5..3', 'x', '1..', '1.5', '']) {
    const { code, out, err } = await list(store, indexes)
    t.strictSame([code, out], [2, ''])
    t.match(err, /^stretto inspect: '.*' is not a range of indexes: .*\n$/)
  }
  t.match(await runCommand(['inspect', store, '3']), { code: 2, err: /'3' requires --entries/ })
  t.match(await list(join(store, 'nowhere')), { code: 2, err: /there is no directory/ })
})

t.test('a range may begin and end inside a block, and a compacted log says where it begins', async t => {
  const directory = join(directoryOf(t), 'n1')
  const options = { ...(await optionsFor(directory)), logBytesMax: 65_536 }
  await runNode(options, async (db, server) => {
    const clients = Array.from({ length: 8 }, () => connect([options.advertise]))
    while (server.runtime!.log.base.index === 0) await db.put('key', 'x'.repeat(10_000))
    for (let round = 0; round < 10; round++) await Promise.all(clients.map(client => client.put('key', 'small')))
    await Promise.all(clients.map(client => client.close()))
  })
  const { log } = await inspectDirectory(directory)
  const { firstIndex, lastIndex, blocks } = log!
  t.ok(blocks <= lastIndex - firstIndex, 'a block has several entries')
  const whole = await list(directory)
  t.strictSame([whole.err, whole.entries()[0]!.index], ['', firstIndex])
  const fromOne = await list(directory, '1')
  t.strictSame([fromOne.out, fromOne.err], [whole.out, `the log has only the entries ${firstIndex} to ${lastIndex}\n`])
  for (let index = lastIndex - 8; index < lastIndex; index++)
    t.strictSame((await list(directory, `${index}..${index}`)).lines, [whole.lines[index - firstIndex]])
})

t.test("an application's commands show only their number and size", async t => {
  const dataDir = join(directoryOf(t), 'n1')
  const node = await startNode({ id: 'n1', listen: '127.0.0.1:0', ballast: '0', dataDir, machine: new Notes() })
  await node.propose(command('put', 'SECRET', 'SECRET'))
  t.match(await runCli(['inspect', dataDir, '--entries']), { code: 2, err: /is in use by a live process/ })
  await node.stop()
  t.match((await list(dataDir)).out, /"kind":"command","bytes":\d+,"commandCount":1\}\n/)
  t.match((await list(dataDir, '-o', 'table')).out, / {2}command {2}\d+ B {2}1 command\n/)
})

t.test('two nodes print the same lines, also for a change of members', async t => {
  const cluster = await RealCluster.startInProcess(t)
  const db = cluster.client()
  await db.put('key', 'value')
  await db.cluster.removeMember('n3')
  await db.put('end', 'value')
  // A linearizable read at a node ends only after that node has the entries.
  for (const id of ['n1', 'n2']) await runCommand(['get', 'end', '--endpoints', cluster.address(id)])
  await Promise.all(cluster.ids.map(id => cluster.node(id).stop()))
  const entries = (await list(cluster.dataDir('n1'))).entries()
  const { index, members } = entries.findLast(({ kind }) => kind === 'membership')!
  t.strictSame(members!.map(({ id }) => id).toSorted(), ['n1', 'n2'])
  const [first, second] = [
    await list(cluster.dataDir('n1'), `1..${index}`, '-o', 'table'),
    await list(cluster.dataDir('n2'), `1..${index}`, '-o', 'table')
  ]
  t.strictSame(first.lines, second.lines)
  t.match(first.lines.at(-1), new RegExp(` {2}membership {2}\\d+ B {2}.*voter n1 at ${cluster.address('n1')}`))
})

t.test('a corrupt log is printed up to the corruption, and the exit code is 1', async t => {
  const { lines } = await list(long)
  const before = (text: string): number => lines.findIndex(line => line.includes(text))
  const fileWith = (log: string, text: string): string =>
    readdirSync(log)
      .map(name => join(log, name))
      .find(file => readFileSync(file).includes(text))!
  const flip = (text: string) => (log: string) => {
    const file = fileWith(log, text)
    const bytes = readFileSync(file)
    bytes[bytes.indexOf(text)]! ^= 1
    writeFileSync(file, bytes)
  }
  const dropLastBlock = (log: string) =>
    withLogDatabase(log, level => level.clear({ gte: blockBound(lines.length), lt: blocksEnd() }))
  const cases: Record<string, [damage: (log: string) => unknown, intact: number]> = {
    'a block that the state contains': [flip('value 150.'), before('/150"')],
    'the write-ahead file': [flip('value in the write-ahead file'), before('"last"')],
    'a lost end': [dropLastBlock, lines.length - 1],
    'a lost CURRENT': [log => rmSync(join(log, 'CURRENT')), lines.length],
    'lost metadata': [log => rmSync(join(log, '..', 'memory')), lines.length],
    'a truncated table': [log => truncateSync(fileWith(log, 'value 150.'), 1000), 0]
  }
  for (const [name, [damage, intact]] of Object.entries(cases)) {
    await t.test(name, async t => {
      const copy = copyOf(t, long)
      await damage(join(copy, 'log'))
      const picture = pictureOf(copy)
      const listed = await list(copy)
      t.equal(listed.code, 1)
      t.strictSame(listed.lines, lines.slice(0, intact))
      t.match(listed.err, new RegExp(`^stretto inspect: the log may be missing entries after index ${intact}: .+\n$`))
      if (intact > 0) t.match(await list(copy, `1..${intact}`), { code: 0, out: listed.out })
      t.strictSame(pictureOf(copy), picture)
    })
  }
})

t.test('the next entry waits for a slow reader', async t => {
  let [waiting, waitingMax] = [0, 0]
  await readLogRange(long, 1, 20, async () => {
    waitingMax = Math.max(waitingMax, ++waiting)
    await new Promise(resolve => setImmediate(resolve))
    waiting--
  })
  t.equal(waitingMax, 1)
})

t.test('a closed pipe ends the command quietly, and leaves no temporary copy of the log', async t => {
  const scratch = directoryOf(t)
  const env = { ...process.env, TMPDIR: scratch }
  const child = spawn(process.execPath, [builtProgram, 'inspect', long, '--entries'], { env })
  let err = ''
  child.stderr.on('data', (text: Buffer) => (err += text.toString()))
  child.stdout.destroy()
  const [code] = (await once(child, 'close')) as [number]
  t.strictSame([code, err], [0, ''])
  t.strictSame(
    readdirSync(scratch).filter(name => name.startsWith('stretto-offline')),
    []
  )
})
