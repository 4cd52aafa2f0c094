// The check of LevelDB's files: all checksums are verified.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { createStateDatabase } from '../../../lib/storage/files/compat/state-database.ts'
import { checkLevelFiles } from '../../../lib/storage/leveldb/check-files.ts'

t.test('a flipped bit in the filter of a table is detected', async t => {
  const directory = t.testdir({})
  const level = createStateDatabase(directory)
  await level.open()
  const keys = Array.from({ length: 1000 }, (_, at) => new TextEncoder().encode(`key ${at}`))
  await level.batch(keys.map(key => ({ type: 'put', key, value: key })))
  await level.compactRange(new Uint8Array(0), new Uint8Array(4).fill(255))
  await level.close()
  t.same((await checkLevelFiles(directory)).faults, [])
  const table = join(directory, readdirSync(directory).find(name => name.endsWith('.ldb'))!)
  const bytes = readFileSync(table)
  // The filter is the last block before the metaindex, which names it.
  bytes[bytes.indexOf('filter.leveldb') - 100]! ^= 1
  writeFileSync(table, bytes)
  t.match((await checkLevelFiles(directory)).faults, [{ kind: 'structure', text: /its filter is corrupt/ }])
})

t.test('blocks whose keys are not in order are told from those with corrupt values', async t => {
  const directory = t.testdir({})
  const level = createStateDatabase(directory)
  await level.open()
  const key = (at: number): Uint8Array => Buffer.from(`key ${1000 + at}`)
  await level.batch(
    Array.from({ length: 300 }, (_, at) => ({ type: 'put', key: key(at), value: Buffer.alloc(100, 'v') }))
  )
  await level.compactRange(new Uint8Array(0), new Uint8Array(4).fill(255))
  await level.close()
  const table = join(directory, readdirSync(directory).find(name => name.endsWith('.ldb'))!)
  const sound = readFileSync(table)
  const blocksAfter = async (change: (bytes: Buffer) => void): Promise<number | undefined> => {
    const bytes = Buffer.from(sound)
    change(bytes)
    writeFileSync(table, bytes)
    const { faults } = await checkLevelFiles(directory)
    t.match(faults, [{ kind: 'content', text: / blocks are corrupt/ }])
    return faults[0]?.disorderedBlocks?.length
  }
  const value = sound.indexOf('vvvv', 6000)
  t.equal(await blocksAfter(bytes => (bytes[value]! ^= 1)), 0)
  const next = sound.findIndex((byte, at) => at > value && byte !== sound[value])
  const corruptions: ((bytes: Buffer) => void)[] = [
    bytes => bytes.fill(0, 4096, 8192),
    // The lengths of an entry, a key, and the positions at the end of a block.
    bytes => bytes.fill(0, next, next + 3),
    bytes => (bytes[sound.indexOf('key 1000')]! ^= 0x80),
    bytes => bytes.fill(0xff, sound.lastIndexOf('vvvv', 4200) + 4, sound.lastIndexOf('vvvv', 4200) + 8)
  ]
  for (const [at, corruption] of corruptions.entries()) t.ok((await blocksAfter(corruption))! > 0, `corruption ${at}`)
})
