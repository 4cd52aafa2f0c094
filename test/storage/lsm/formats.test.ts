// The files of a tree, byte for byte: a release that would write other bytes fails here first.
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { t } from 'tap'
import { toPromise } from '../../../lib/base/process/to-promise.ts'
import { FileTableDirectory } from '../../../lib/storage/files/file-table-directory.ts'
import { checkTreeFiles } from '../../../lib/storage/lsm/check-files.ts'
import { emptyManifest, loadManifest, writeManifest } from '../../../lib/storage/lsm/manifest.ts'
import { createHarness, read } from './harness.ts'

/** Each line: the name of a file, and its bytes; `xx*n` are n times the byte xx. */
const golden = readFileSync(new URL('golden/tree-1.txt', import.meta.url), 'latin1')

const rows = [
  ['b', 'second'],
  ['a', 'first'],
  ['c', null],
  ['a', 'replaced']
] as const

function toText(bytes: Buffer): string {
  return bytes.toString('hex').replace(/(..)\1{15,}/g, (run, byte: string) => `,${byte}*${run.length / 2},`)
}

function toBytes(text: string): Buffer {
  return Buffer.concat(
    text.split(',').map(part => {
      const [hex, times = '1'] = part.split('*') as [string, string?]
      return Buffer.from(hex.repeat(Number(times)), 'hex')
    })
  )
}

t.test('the files of a tree after its first write', async t => {
  const harness = createHarness()
  t.teardown(() => harness.end())
  await harness.write(rows)
  const names = readdirSync(harness.path).toSorted()
  const lines = names.map(name => `${name} ${toText(readFileSync(join(harness.path, name)))}\n`)
  t.equal(lines.join(''), golden)
})

t.test('the files are read, and corruption names its file', async t => {
  const harness = createHarness()
  t.teardown(() => harness.end())
  await toPromise(done => harness.tree.close(done))
  for (const line of golden.trim().split('\n')) {
    const [name, text] = line.split(' ') as [string, string]
    writeFileSync(join(harness.path, name), toBytes(text))
  }
  await harness.reopen()
  const view = harness.tree.view()
  t.same(read(view), [
    ['a', 'replaced'],
    ['b', 'second']
  ])
  view.close()
  const directory = new FileTableDirectory(harness.path)
  t.match(checkTreeFiles(directory), { faults: [], harmless: [], manifest: loadManifest(directory) })
  for (const name of readdirSync(harness.path)) {
    const path = join(harness.path, name)
    const sound = readFileSync(path)
    for (let at = 0; at < sound.length; at++) {
      // Most bytes are padding.
      if (sound[at] === sound[at + 1] && at % 64 > 0) continue
      const corrupt = Buffer.from(sound)
      corrupt[at]! ^= 1 << (at % 8)
      writeFileSync(path, corrupt)
      const { faults, harmless } = checkTreeFiles(directory)
      const [fault] = [...faults, ...harmless]
      if (fault?.message.includes(name) !== true) t.fail(`byte ${at} of ${name}: ${fault?.message}`)
    }
    writeFileSync(path, sound)
  }
  t.match(checkTreeFiles(directory), { faults: [], harmless: [] })
})

t.test('the first copy of a manifest is found if the length of the file has changed', async t => {
  const path = t.testdir({})
  const directory = new FileTableDirectory(path)
  const sound = writeManifest({ ...emptyManifest, next: 7 })
  for (const change of [-1, -4096, 1, 4095]) {
    writeFileSync(join(path, 'MANIFEST'), Buffer.concat([sound], sound.length + change))
    t.equal(loadManifest(directory).next, 7, `by ${change} bytes`)
    t.equal(checkTreeFiles(directory).harmless.length, change < 0 ? 1 : 0)
  }
})

t.test('tables without a manifest are a corrupt state', async t => {
  const path = mkdtempSync(join(tmpdir(), 'stretto-lsm-'))
  t.teardown(() => rmSync(path, { recursive: true, force: true }))
  const directory = new FileTableDirectory(path)
  t.match(loadManifest(directory), { next: 1, runs: [] })
  writeFileSync(join(path, '00000001.table'), '')
  t.throws(() => loadManifest(directory), { code: 'CORRUPT', message: /MANIFEST/ })
})
