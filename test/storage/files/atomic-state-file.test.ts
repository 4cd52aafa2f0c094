// The state file of a machine in memory: what a restart of the node and a power failure may leave of it.
import fileSystem, { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { realFileSystem } from '../../../lib/base/process/file-system.ts'
import { AtomicStateFile } from '../../../lib/storage/files/atomic-state-file.ts'
import { replaceFunction } from '../../helpers/replace-function.ts'
import { realEnv } from '../../helpers/time/real-time.ts'
import { promised } from '../../state/kv/harness.ts'

function temporaryPath(t: Test): string {
  const directory = mkdtempSync(join(tmpdir(), 'stretto-state-file-'))
  t.teardown(() => rmSync(directory, { recursive: true, force: true }))
  return join(directory, 'machine')
}

t.test('a file is closed after the save under way, so that the next run can write it', async t => {
  const path = temporaryPath(t)
  const file = new AtomicStateFile(path)
  let isSaved = false
  const saved = promised<void>(done => file.save([new Uint8Array(1_000_000)], done)).then(() => {
    isSaved = true
  })
  await promised<void>(done => file.close(done))
  t.ok(isSaved)
  t.notOk(existsSync(`${path}.next`))
  await saved
  await promised<void>(done => file.close(done))
})

t.test('a value is loaded only when its name is durable', async t => {
  const file = new AtomicStateFile(temporaryPath(t))
  t.equal(await promised(done => file.load(done)), null)
  await promised<void>(done => file.save([Uint8Array.of(1), Uint8Array.of(2)], done))
  const restore = replaceFunction(t, 'fsync', (_file: number, done: (error: Error) => void) => {
    setImmediate(done, Object.assign(new Error('the disk fails'), { code: 'EIO' }))
  })
  await t.rejects(
    promised(done => file.load(done)),
    { code: 'EIO' }
  )
  restore()
  t.same(await promised(done => file.load(done)), Buffer.of(1, 2))
})

t.test('a large value is written in parts, between which the node does other work', async t => {
  const file = new AtomicStateFile(temporaryPath(t))
  const { write } = fileSystem
  const lengths: number[] = []
  replaceFunction(t, 'write', (...args: readonly [file: number, bytes: Uint8Array]) => {
    lengths.push(args[1].length)
    return Reflect.apply(write, fileSystem, args) as unknown
  })
  const pieces = [3, 5_000_000, 0, 1_048_576].map(length => new Uint8Array(length).map((_, at) => at * 7))
  await promised<void>(done => file.save(pieces, done))
  t.ok(Math.max(...lengths) <= 1_048_576, `${Math.max(...lengths)} bytes at once`)
  t.ok(Buffer.concat(pieces).equals((await promised<Uint8Array | null>(done => file.load(done)))!))
})

t.test(
  'a file that the disk refuses to read several times is corrupt, and another member can send the state',
  async t => {
    const file = new AtomicStateFile(temporaryPath(t), realFileSystem, {
      ...realEnv,
      after: (_, wake) => realEnv.after(1, wake)
    })
    await promised<void>(done => file.save([Uint8Array.of(1), Uint8Array.of(2)], done))
    const { readFile } = fileSystem
    let refusals = 2
    replaceFunction(t, 'readFile', (path: string, done: (error: Error | null, bytes?: Buffer) => void) => {
      if (refusals-- === 0) readFile(path, done)
      else setImmediate(done, Object.assign(new Error('i/o error'), { code: 'EIO' }))
    })
    t.same(await promised(done => file.load(done)), Buffer.of(1, 2))
    refusals = 3
    await t.rejects(
      promised(done => file.load(done)),
      { code: 'CORRUPT' }
    )
    t.equal(refusals, 0)
  }
)

t.test('a save succeeds where rename passes no argument to its callback, as in Deno', async t => {
  const { rename } = fileSystem
  replaceFunction(t, 'rename', (from: string, to: string, done: () => void) => rename(from, to, () => done()))
  const file = new AtomicStateFile(temporaryPath(t))
  t.equal(await new Promise(resolve => file.save([Uint8Array.of(1)], resolve)), null)
})
