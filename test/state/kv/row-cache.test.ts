// The row cache may forget any key, but never returns another version than the last one, and stays within its limit.
import assert from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import { hashOf } from '../../../lib/state/kv/table/cache-segments.ts'
import { RowCache } from '../../../lib/state/kv/table/row-cache.ts'
import { Version } from '../../../lib/state/kv/table/version.ts'
import { arbitraryVersion } from './arbitrary-version.ts'

function versionOf(key: string, length: number, revision = 1): Version {
  const version = new Version(key, revision, revision, 0)
  version.setValue(Buffer.alloc(length, key), 0, length)
  return version
}

function keysOf(length: number, prefix = 'k'): string[] {
  return Array.from({ length }, (_, at) => `${prefix}${at}`)
}

function assertSame(found: Version, expected: Version | undefined): void {
  const metadataOf = (version?: Version): object => Object.assign({}, version, { bytes: null, at: 0 })
  assert.deepEqual(metadataOf(found), metadataOf(expected))
  if (found.holdsValue && !found.deleted) assert.equal(Buffer.compare(found.value, expected!.value), 0)
}

t.test('any calls with rows of any size agree with a map, and what a reader has got never changes', async t => {
  const keys = [...keysOf(30), '\0', '\xff'.repeat(300)]
  const lengths = fc.oneof(fc.integer({ min: -1, max: 3 }), fc.nat(60), fc.nat(12_000))
  const call = fc.constantFrom('put', 'putFlushed', 'putRead', 'get', 'get')
  const calls = fc.oneof({ arbitrary: call, weight: 100 }, fc.constant('clear' as const))
  const steps = fc.array(fc.tuple(calls, arbitraryVersion(fc.constantFrom(...keys), lengths)), {
    maxLength: 250,
    size: 'max'
  })
  let hits = 0
  fc.assert(
    fc.property(fc.constantFrom(0, 200, 9_000, 40_000, 70_000), steps, (bytesMax, steps) => {
      const cache = new RowCache(bytesMax)
      const stored = new Map<string, Version>()
      const results: [Version, Version | undefined][] = []
      for (const [call, version] of steps) {
        const { key } = version
        if (call === 'clear') {
          cache.clear()
          stored.clear()
        } else if (call === 'get') assert.notEqual(cache.get(key)?.holdsValue, false)
        else {
          if (call !== 'putRead' || !stored.has(key)) stored.set(key, version)
          const lent = stored.get(key)!.copy()
          lent.bytes = new Uint8Array(lent.bytes)
          cache[call](lent)
          lent.bytes.fill(0)
        }
        const found = cache.getMetadata(key)
        if (found !== undefined) results.push([found, stored.get(key)])
        const buffers = new Set(keys.flatMap(each => cache.getMetadata(each)?.bytes.buffer ?? []))
        assert.ok([...buffers].reduce((sum, { byteLength }) => sum + byteLength, 0) <= bytesMax)
      }
      for (const [found, expected] of results) assertSame(found, expected)
      hits += results.length
    }),
    { numRuns: 40 }
  )
  t.ok(hits > 100, `${hits} hits`)
})

t.test('small and large rows share one limit, and use most of it', async t => {
  for (const lengths of [[256], [50_000], [1, 6_000], [1_500, 1_500, 3_000]]) {
    const cache = new RowCache(1_000_000)
    const keys: string[] = []
    for (let bytes = 0; bytes < 3_000_000; ) {
      const version = versionOf(`k${keys.length}`, lengths[keys.length % lengths.length]!)
      keys.push(version.key)
      cache.put(version)
      bytes += version.length
    }
    const held = keys.reduce((sum, key) => sum + (cache.get(key)?.length ?? 0), 0)
    t.ok(held > 700_000 && held <= (15 / 16) * 1_000_000, `${held} bytes in values of ${lengths.join(', ')} bytes`)
  }
})

t.test('a row stays while it is read, and its replaced versions do not come back', async t => {
  for (const length of [10, 5_000]) {
    const cache = new RowCache(100_000)
    const revisions = new Set<number | undefined>()
    cache.put(versionOf('hot', length))
    cache.get('hot')
    cache.put(versionOf('hot', length, 2))
    for (const key of keysOf(500)) {
      cache.put(versionOf(key, 1_000))
      revisions.add(cache.get('hot')?.modRevision)
    }
    t.strictSame([...revisions], [2])
    for (const key of keysOf(250)) cache.put(versionOf(key, 1_000))
    t.equal(cache.get('hot'), undefined)
  }
})

t.test('one put moves few rows and keeps its own, even if all others have been read', async t => {
  const cache = new RowCache(100_000)
  const keys = keysOf(200)
  for (const key of keys) cache.put(versionOf(key, 1_000))
  const before = keys.map(key => cache.get(key)?.bytes)
  cache.put(versionOf('next', 1_000))
  t.ok(keys.filter((key, at) => cache.get(key)?.bytes !== before[at]).length < 5)
  cache.put(versionOf('larger than the cache', 100_000))
  t.equal(cache.get('next')?.length, 1_000)
})

t.test('keys with the same hash keep their own rows', async t => {
  const keys = ['11apye7', '1fhjimp']
  t.equal(hashOf(keys[0]!), hashOf(keys[1]!))
  const cache = new RowCache(100_000)
  for (const key of keys) cache.put(versionOf(key, key.length))
  t.strictSame(
    keys.map(key => String(cache.get(key)!.value)),
    keys
  )
})

t.test('a full cache admits few large values, but soon that of a key which is read regularly', async t => {
  const cache = new RowCache(400_000)
  let keys = 0
  const isAdmitted = (key = `k${keys++}`): boolean => {
    cache.putRead(versionOf(key, 4_000))
    return cache.getMetadata(key)!.holdsValue
  }
  const admittedOf = (length: number): number => Array.from({ length }, () => isAdmitted()).filter(Boolean).length
  t.equal(admittedOf(88), 88, 'all values are admitted while there is room')
  const admitted = admittedOf(800)
  t.ok(admitted > 80 && admitted < 120, `${admitted} of 800 scattered reads`)
  for (let between = 0; between < 10; between++) {
    let reads = 1
    for (; reads < 30 && !isAdmitted(`hot${between}`); reads++) admittedOf(between)
    t.ok(reads < 30, `${reads} reads of the key, with ${between} others between them`)
  }
})

t.test('a full cache admits few small values that are read once, but those that are read again', async t => {
  const cache = new RowCache(400_000)
  const read = (key: string): boolean => {
    if (cache.get(key) === undefined) cache.putRead(versionOf(key, 256))
    return cache.getMetadata(key) !== undefined
  }
  t.ok(keysOf(1_000, 'first').every(read), 'all values are admitted while there is room')
  const admitted = keysOf(10_000, 'scattered').filter(read).length
  t.ok(admitted < 1_250, `${admitted} of 10,000 scattered reads`)
  const popular = keysOf(500)
  // The cache may forget its misses once in between.
  for (const key of [...popular, ...popular]) read(key)
  t.ok(popular.every(read))
})
