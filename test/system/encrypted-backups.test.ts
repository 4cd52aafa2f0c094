// Encrypted backups as an operator uses them: in a directory and in a file, with the commands and with `startStore`.
import { randomBytes } from 'node:crypto'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { type EmbeddedOptions, type EmbeddedStore, startStore } from '../../lib/embedded/embed.ts'
import { backupHeaderLength } from '../../lib/storage/backup/backup-format.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { until } from '../helpers/time/awaited.ts'

const [key, nextKey] = [randomBytes(32).toString('hex'), randomBytes(32).toString('base64')]
const secret = 'the session of ada'
type Options = Partial<EmbeddedOptions>

function openSite(t: Test) {
  const root = t.testdir({ backup: {} })
  const url = `file://${root}/backup`
  let count = 0
  const path = (name = String(++count)): string => join(root, name)
  const start = async (options: Options): Promise<EmbeddedStore> => {
    const store = await startStore({ id: 'n1', listen: '127.0.0.1:0', ballast: '0', dataDir: path(), ...options })
    t.teardown(() => store.stop())
    return store
  }
  /** Runs a command with these keys in a file; with none for null. */
  const run = (keys: string | null, ...args: string[]) => {
    if (keys === null) return runCommand(args)
    const file = path()
    writeFileSync(file, `${keys.replaceAll(',', '\n')}\n`, { mode: 0o600 })
    return runCommand([...args, '--backup-key-file', file])
  }
  const restoredValue = async (keys: string, source: string, ...args: string[]): Promise<unknown> => {
    const dataDir = path()
    t.match(await run(keys, 'snapshot', 'restore', source, '--data-dir', dataDir, ...args), { code: 0 })
    const store = await start({ dataDir })
    const entry = await store.db.get('session')
    await store.stop()
    return entry?.value
  }
  const objects = (): Map<string, Buffer> => {
    const files = readdirSync(path('backup'), { recursive: true, withFileTypes: true }).filter(
      each => each.isFile() && !each.name.endsWith('.part')
    )
    return new Map(files.map(each => join(each.parentPath, each.name)).map(file => [file, readFileSync(file)]))
  }
  return { url, path, start, run, restoredValue, objects }
}

async function write(store: EmbeddedStore, value: string): Promise<number> {
  await until('the backup can be restored', () => store.status().backup!.restorableIndex > 0)
  return (await store.db.put('session', value)).revision
}

t.test('a continuous backup is read only with its key, and only unaltered', async t => {
  const { url: backupTo, path, start, run, restoredValue, objects } = openSite(t)
  const first = await start({ backupTo, backupKey: key })
  const revision = await write(first, secret)
  await first.db.delete('session')
  await first.stop()
  t.equal(await restoredValue(key, backupTo, '--at', String(revision)), secret)
  t.match(await run(key, 'snapshot', 'verify', backupTo), { code: 0 })
  t.match(JSON.parse((await run(key, 'snapshot', 'list', backupTo)).out), [{ backups: 1 }])
  const stored = objects()
  t.ok([...stored.values()].every(bytes => bytes.includes('STRETTOB\0\x02') && !bytes.includes(secret)))

  for (const [keys, text] of [
    [null, /is encrypted: give its key/],
    [nextKey, /is encrypted with the key whose id/]
  ] as const) {
    for (const args of [['verify'], ['list'], ['restore', '--data-dir', path()]])
      t.match(await run(keys, 'snapshot', args[0]!, backupTo, ...args.slice(1)), { code: 2, out: '', err: text })
    await t.rejects(start({ backupTo, restoreFromBackup: true, ...(keys && { backupKey: keys }) }), { message: text })
    const waiting = await start({ backupTo, ephemeral: true, ...(keys && { backupKey: keys }) })
    await until('an ephemeral node says why it waits', () => text.test(waiting.status().reasons.join()))
    await waiting.stop()
  }
  t.same(objects(), stored, 'nothing was written without the key')

  const [, record] = [...stored].find(([file]) => file.includes('/owner/'))!
  const flip = (bytes: Buffer) => Uint8Array.from(bytes, (byte, at) => (at === 70 ? byte ^ 1 : byte))
  for (const kind of [/\/head$/, /\/log\/[\d-]+$/, /-end$/]) {
    const files = [...stored].filter(([file]) => kind.test(file))
    for (const alter of [flip, () => record, () => '{}']) {
      for (const [file, bytes] of files) writeFileSync(file, alter(bytes))
      const { code, err } = await run(key, 'snapshot', 'restore', backupTo, '--data-dir', path())
      t.ok(code !== 0 && /is corrupt|is not encrypted/.test(err), err)
    }
    for (const [file, bytes] of files) writeFileSync(file, bytes)
  }

  const next = await start({ backupTo, restoreFromBackup: true, backupKey: key })
  const endpoints = ['--endpoints', next.address]
  const undo = ['undo', 'session', '--from', backupTo, '--at', String(revision), '--yes', ...endpoints]
  t.match(await run(null, ...undo), { code: 2, err: /is encrypted/ })
  t.match(await run(key, ...undo), { code: 0 })
  t.equal((await next.db.get('session'))?.value, secret)
})

t.test('a plain backup is continued encrypted, and its key is changed, without a gap', async t => {
  const { url: backupTo, path, start, run, restoredValue, objects } = openSite(t)
  const dataDir = path()
  const revisions: number[] = []
  const serve = async (backupKey: Options['backupKey']): Promise<void> => {
    const store = await start({ dataDir, backupTo, ...(backupKey && { backupKey }) })
    revisions.push(await write(store, `${secret} ${revisions.length}`))
    await store.stop()
  }
  await serve(undefined)
  const plain = objects()
  t.match(await run(`${key},none`, 'snapshot', 'reencrypt', backupTo), {
    code: 2,
    err: /start all nodes with it first/
  })
  await serve([key, 'none'])
  t.match(await run(key, 'snapshot', 'verify', backupTo), { code: 2, err: /is not encrypted/ })
  t.match(await run(`${key},none`, 'snapshot', 'reencrypt', backupTo), { code: 0 })
  t.notOk([...objects().values()].some(bytes => bytes.includes(secret)))
  await serve(`${nextKey}, ${key}`)
  t.match(await run(`${nextKey},${key}`, 'snapshot', 'reencrypt', backupTo), { code: 0 })
  for (const [at, revision] of revisions.entries())
    t.equal(await restoredValue(nextKey, backupTo, '--at', String(revision)), `${secret} ${at}`)
  t.equal((JSON.parse((await run(nextKey, 'snapshot', 'list', backupTo)).out) as unknown[]).length, 1)

  for (const [file, bytes] of plain) writeFileSync(file, bytes)
  const downgraded = start({ backupTo, restoreFromBackup: true, backupKey: nextKey })
  await t.rejects(downgraded, { message: /is not encrypted/ }, 'the plain objects cannot be put back')
})

t.test('a backup file is read only with its key, and only unaltered', async t => {
  const { path, start, run, restoredValue } = openSite(t)
  const store = await start({})
  await store.db.put('session', secret)
  for (const name of ['a', 'b']) await store.db.put(name, 'x'.repeat(700_000))
  const [file, plainFile, endpoints] = [path(), path(), ['--endpoints', store.address]]
  t.match(await run(key, 'snapshot', 'save', file, ...endpoints), { code: 0, out: /"encrypted": ?true/ })
  t.match(await run(null, 'snapshot', 'save', plainFile, ...endpoints), { code: 0 })
  const bytes = readFileSync(file)
  t.notOk(bytes.includes(secret))
  t.throws(() => backupHeaderLength(bytes), { message: /is encrypted: check it with/ }, 'the check in the console')
  t.match(await run(key, 'snapshot', 'verify', file), { code: 0, out: /"keys": ?3/ })
  t.equal(await restoredValue(`${nextKey},${key}`, file), secret)
  t.match(await run(null, 'snapshot', 'verify', file), { code: 2, err: /is encrypted: give its key/ })
  t.match(await run(nextKey, 'snapshot', 'verify', file), { code: 2, err: /add that key/ })
  t.match(await run(key, 'snapshot', 'verify', plainFile), { code: 2, err: /is not encrypted/ })
  t.match(await run(`${key},none`, 'snapshot', 'verify', plainFile), { code: 0 })
  for (const altered of [bytes.subarray(0, 60 + 1_048_592), Buffer.from(bytes).fill(0, 500_000, 500_016)]) {
    writeFileSync(file, altered)
    const { code, err } = await run(key, 'snapshot', 'restore', file, '--data-dir', path())
    t.ok(code !== 0 && err.includes('is corrupt, truncated, or was altered'), err)
  }
})

t.test('an invalid key is refused in one line that does not repeat it', async t => {
  const { url: backupTo, start, run } = openSite(t)
  const part = key.slice(0, 32)
  for (const backupKey of [part, `${key}0`, `"${key}"`, `${key},`, `,${key}`, `${key},${part}`, '']) {
    const error = (await start({ backupTo, backupKey }).catch((reason: unknown) => reason)) as Error
    t.match(error, { name: 'UsageError', message: /^the backup key must .* 'openssl rand -hex 32'$/ })
    t.notMatch(error.message, part)
  }
  await t.rejects(start({ backupTo, backupKey: key, backupKeyFile: 'key' }), { message: /use one$/ })
  const { code, err } = await run(part, 'snapshot', 'list', backupTo)
  t.ok(code === 2 && /^[^\n]*openssl[^\n]*\n$/.test(err) && !err.includes(part), err)
  const asFile = await runCommand(['snapshot', 'list', backupTo, '--backup-key-file', key])
  t.ok(asFile.code === 2 && !asFile.err.includes(part), 'a key that is given as the name of its file')
})
