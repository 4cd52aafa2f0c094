// `stretto compact --physical` and `stretto query --snapshot` with the real files of a `jsonMachine`.
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer } from 'node:net'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { type Test, t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { type JsonMachine, jsonClient, startNode } from '../../lib/embedded/embed.ts'
import { statusOnce } from '../helpers/cluster/real-cluster.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { filesWith } from '../helpers/files-with.ts'
import { pathsUnder } from '../helpers/portable-paths.ts'
import { until } from '../helpers/time/awaited.ts'

// The tests mostly wait for the 5 s that an erasure leaves to clients.
t.jobs = 4

const secret = 'PERSONAL'
const quiet = { ballast: '0', log: { debug() {}, info() {}, warn() {}, error() {} } }
const imports = `import { jsonMachine, Refusal } from 'stretto/node'
  import { defineMachine, effect, timer } from 'stretto/machine'`

/** Replaces a note, and publishes and returns the former one. A note may expire, and is then also mailed. */
const notesWith = (members: string): string => `${imports}
  class Notes {
    note = ''
    ${members}
    apply({ note, expires, refuses }, { publish, state }) {
      if (refuses) throw new Refusal('NO', note)
      const former = this.note
      this.note = note
      publish(former)
      if (expires) state.expiry.after('note', 1), state.mail(note)
      return this.changes ? 'other' : former
    }
    query(question) { return question === 'fail' ? null.field : this.note }
  }
  const tasks = { state: { expiry: timer(), mail: effect() }, timers: { expiry() { this.note = 'expired' } } }
  export const create = () => jsonMachine(new Notes(), tasks)
  export const mails = []
  export const effects = { mail: note => void mails.push(note) }
  export default create()`

interface NotesModule {
  readonly create: () => Parameters<typeof startNode>[0]['machine']
  readonly effects: object
  readonly mails: readonly string[]
}

async function started(t: Test, count: number, more: object = {}, members = '') {
  const directory = t.testdir({
    data: { bucket: {} },
    'notes.mjs': notesWith(members),
    'first.mjs': notesWith(''),
    'changed.mjs': notesWith(`${members}\nget changes() { return true }`),
    'defined.mjs': `${imports}\nexport default defineMachine({ state: {}, commands: {} })`,
    'bare.mjs': 'export default { apply() {}, query() {} }'
  })
  const file = (...names: string[]): string => join(directory, ...names)
  const { create, effects, mails } = (await import(pathToFileURL(file('notes.mjs')).href)) as NotesModule
  const addresses = (await freePorts(count)).map(port => `127.0.0.1:${port}`)
  const cluster = Object.fromEntries(addresses.map((address, at) => [`n${at + 1}`, address]))
  const backupTo = pathToFileURL(file('data', 'bucket')).href
  const options = { ...quiet, cluster, backupTo, effects, peerSecret: 's'.repeat(32), ...more }
  const nodes = await Promise.all(
    Object.keys(cluster).map(id => startNode({ ...options, id, dataDir: file('data', id), machine: create() } as never))
  )
  const stop = () => Promise.all(nodes.map(node => node.stop()))
  t.teardown(stop)
  await Promise.all(nodes.map(node => node.ready()))
  const client = jsonClient<JsonMachine>(nodes[0]!)
  const address = addresses[0]!
  return {
    file,
    backupTo,
    address,
    mails,
    stop,
    propose: (command: object) => client.propose(command, { timeout: '60s' }),
    run: (...line: string[]) => runCommand([...line, '--endpoints', address, '--timeout', '60s']),
    read: (place: string, module = 'notes.mjs', ...line: string[]) =>
      runCommand(['query', 'null', '--snapshot', place, '--machine', file(module), '-o', 'value', ...line]),
    /** Waits until the continuous backup has all commands so far. */
    async uploaded(): Promise<void> {
      const now = Date.now()
      await statusOnce(address, ({ backup }) => (backup!.restorableUpTo ?? 0) > now)
    }
  }
}

t.test('a removed note leaves two voters, the bucket and new backups, also after an interrupted run', async t => {
  const { file, backupTo, propose, run, read } = await started(t, 2)
  await propose({ note: secret })
  t.match(await run('snapshot', 'save', file('earlier.backup')), { code: 0 })
  await propose({ note: 'public' })
  for (const place of ['n1/log', 'n1/state-1', 'n2/log', 'bucket'])
    await until(`the note in ${place}`, () => filesWith(file('data', place), secret).length > 0)
  t.match(await run('compact', '2', '--physical'), { code: 2, err: /give no REVISION\n$/ })
  t.match(await run('compact', '--physical', '--max-wait', '500ms'), { code: 5, out: /"erased":false/ })
  await t.rejects(propose({ note: secret, refuses: true }), { code: 'NO' })

  const { code, out, err } = await run('compact', '--physical', '--prune-backup', '-o', 'table')
  t.equal(code, 0, err)
  t.match(out, /on n1, n2\ndropped the kept events: .*COMPACTED\n.*can no longer restore/)
  t.match(await run('snapshot', 'save', file('data', 'later.backup')), { code: 0 })
  t.strictSame(filesWith(file('data'), secret), [])
  for (const place of [backupTo, file('data', 'later.backup')]) t.match(await read(place), { code: 0, out: 'public\n' })
  t.match(await run('compact', '--physical'), { code: 0, out: '"eventsDropped":true' })
})

t.test('a machine with bytes gets no call, also if its status cannot be read', async t => {
  const calls: unknown[] = []
  const note = (bytes: Uint8Array): Uint8Array => (calls.push(bytes), bytes)
  const machine = { apply: note, query: note, save: () => new Uint8Array(0), load() {} }
  const port = (await freePorts(1))[0]!
  const node = await startNode({ ...quiet, machine, dataDir: t.testdir(), listen: `127.0.0.1:${port}` })
  t.teardown(() => node.stop())
  await node.ready()
  const onlyWebSockets = createServer(socket =>
    socket
      .on('error', () => {})
      .once('data', request => {
        if (request.includes('/status')) return void socket.destroy()
        const upstream = connect(port, '127.0.0.1').on('error', () => {})
        upstream.write(request)
        socket.pipe(upstream).pipe(socket)
      })
  )
  await once(onlyWebSockets.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void onlyWebSockets.close())
  const erase = (at: number) =>
    runCommand(['compact', '--physical', '--endpoints', `127.0.0.1:${at}`, '--timeout', '60s'])
  t.match(await erase((onlyWebSockets.address() as AddressInfo).port), {
    code: 5,
    err: /no node has reported its status/
  })
  t.match(await erase(port), { code: 0, out: '"erased":true' })
  t.strictSame(calls, [])
})

t.test('a backup answers for its moment, and runs no task', async t => {
  const { file, backupTo, mails, stop, propose, run, read, uploaded } = await started(t, 1, { pauseTasks: true })
  await uploaded()
  await propose({ note: 'first' })
  // The backup knows the date of a command only roughly, so an upload lies on each side of the moment.
  await uploaded()
  const moment = new Date().toISOString()
  await uploaded()
  await propose({ note: 'second', expires: true })
  await run('snapshot', 'save', file('notes.backup'))
  await uploaded()
  await stop()
  const paths = pathsUnder(file())
  for (const place of [backupTo, file('notes.backup')]) t.has(await read(place), { code: 0, out: 'second\n', err: '' })
  t.has(await read(backupTo, 'notes.mjs', '--at', moment), { code: 0, out: 'first\n', err: '' })
  t.strictSame([mails, pathsUnder(file())], [[], paths])

  const saved = file('notes.backup')
  writeFileSync(file('cut.backup'), readFileSync(saved).subarray(0, -9))
  const notes = ['--machine', file('notes.mjs')]
  for (const [text, { code, out, err }] of [
    ['requires --machine', await runCommand(['query', 'null', '--snapshot', saved])],
    ['require --snapshot', await runCommand(['query', 'null', ...notes])],
    ['one JSON value', await runCommand(['query', 'name', 'null', '--snapshot', saved, ...notes])],
    ['field', await runCommand(['query', '"fail"', '--snapshot', saved, ...notes])],
    ['the URL of a continuous backup', await read(saved, 'notes.mjs', '--at', moment)],
    ['--at needs a time', await read(backupTo, 'notes.mjs', '--at', '2')],
    ['the nearest moment', await read(backupTo, 'notes.mjs', '--at', '2020-01-01T00:00Z')],
    ['stretto machine rows', await read(saved, 'defined.mjs')],
    ['defineMachine or jsonMachine', await read(saved, 'bare.mjs')],
    ['missing.backup', await read(file('missing.backup'))],
    ['truncated', await read(file('cut.backup'))]
  ] as const) {
    t.ok(code !== 0 && out === '', text)
    t.match(err, new RegExp(`^stretto query: .*${text}.*\n$`))
  }
})

t.test('a backup refuses a release that lacks its version, or that computes other results', async t => {
  const { file, backupTo, address, propose, run, read, uploaded } = await started(t, 2, {}, 'version = 2')
  await statusOnce(address, ({ machineVersion }) => machineVersion === 2)
  await run('snapshot', 'save', file('notes.backup'))
  t.match(await read(file('notes.backup'), 'first.mjs'), { code: 2, err: /needs machine version 2: use the release/ })
  await uploaded()
  // The log has the results of the voters once they have compared their states. Commands continue, because a later
  // full backup, as after an election, leaves none of the earlier ones to execute.
  await until('the refusal', async () => {
    await propose({ note: 'first' })
    await uploaded()
    return (await read(backupTo, 'changed.mjs')).err.includes('has other results')
  })
  t.has(await read(backupTo), { code: 0, out: 'first\n' })
})
