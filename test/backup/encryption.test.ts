// The encryption of backup files and objects: its format, what it refuses, and the change of a key.
import { createDecipheriv, hkdfSync, randomBytes, randomFillSync } from 'node:crypto'
import { t } from 'tap'
import { withEncryption } from '../../lib/backup/objects/encrypted-store.ts'
import { claimGeneration, readLineage, writeBackupHead } from '../../lib/backup/objects/lineage.ts'
import { headName, logName, ownerName, partName, stateDirectory } from '../../lib/backup/objects/object-names.ts'
import { reencryptObjects } from '../../lib/backup/reencrypt.ts'
import { planRestore } from '../../lib/backup/restore/restore-plan.ts'
import type { ObjectStore } from '../../lib/backup/stores/object-store.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { BackupCipher, type BackupKeys, decryptBackup, isWrittenWith } from '../../lib/storage/backup/encryption.ts'
import { MemoryBucket } from '../helpers/sim/object-store.ts'

const [key, otherKey] = [new Uint8Array(32).fill(1), new Uint8Array(32).fill(2)]
const [headerBytes, segmentBytes, tagBytes] = [60, 1_048_576, 16]
const storedSegmentBytes = segmentBytes + tagBytes

function openBucket() {
  const bucket = new MemoryBucket()
  const raw = bucket.reader(realEnv())
  const storeWith = (...keys: BackupKeys): ObjectStore => withEncryption(raw, keys, randomFillSync)
  return { objects: bucket.objects, raw, storeWith }
}

const textOf = async (bytes: Promise<Uint8Array | null>): Promise<string> => Buffer.from((await bytes)!).toString()

t.test('the bytes of an object are fixed, and are those that the description of the format gives', async t => {
  const { objects, raw } = openBucket()
  await withEncryption(raw, [key], bytes => bytes.fill(7)).put('a/b', Buffer.from('text'))
  const stored = Buffer.from(objects.get('a/b')!)
  t.equal(
    stored.toString('hex'),
    '5354524554544f42000200000000003cbd74bdc45938a806134649f5' +
      '07'.repeat(32) +
      'ea01308f8ea7de8b35efcf9f21e4cbf080597bdc'
  )
  const derived = hkdfSync('sha256', key, stored.subarray(0, headerBytes), 'stretto backup a/b', 32)
  const decipher = createDecipheriv('aes-256-gcm', Buffer.from(derived), Buffer.from('000000000000000000000001', 'hex'))
  decipher.setAuthTag(stored.subarray(-tagBytes))
  t.equal(
    Buffer.concat([decipher.update(stored.subarray(headerBytes, -tagBytes)), decipher.final()]).toString(),
    'text'
  )
})

t.test('any size is written in any pieces, and read in any range', async t => {
  const content = randomBytes(2 * segmentBytes + 1)
  for (const size of [0, 1, segmentBytes - 1, segmentBytes, segmentBytes + 1, content.length]) {
    const plain = content.subarray(0, size)
    const cipher = new BackupCipher(key, '', randomFillSync)
    const pieces = [cipher.header as Uint8Array]
    for (let at = 0; at < size; at += 300_007) pieces.push(...cipher.update(plain.subarray(at, at + 300_007)))
    const file = Buffer.concat([...pieces, ...cipher.end()])
    const source = { size: file.length, read: async (from: number, to: number) => file.subarray(from, to) }
    const opened = await decryptBackup(source, [otherKey, key], '', 'the file')
    t.equal(opened.size, size)
    for (const [from, to] of [
      [0, size],
      [size >> 1, size],
      [size >> 2, size >> 1],
      [size, size]
    ] as const)
      t.ok(plain.subarray(from, to).equals(await opened.read(from, to)), `${from} to ${to} of ${size}`)
  }
})

t.test('the same content is never encrypted in the same way', async t => {
  const { objects, storeWith } = openBucket()
  const ciphertext = async (): Promise<Uint8Array> => {
    await storeWith(key).put('head', new Uint8Array(32))
    return objects.get('head')!.subarray(headerBytes)
  }
  t.notSame(await ciphertext(), await ciphertext())
})

t.test('an object with any other byte or length is refused', async t => {
  const { objects, storeWith } = openBucket()
  await storeWith(key).put('a', Buffer.from('text'))
  const stored = objects.get('a')!
  const flipped = [...stored.keys()].map(at => stored.map((byte, each) => (each === at ? byte ^ 1 : byte)))
  const cut = [...stored.keys()].map(length => stored.subarray(0, length))
  const accepted: Uint8Array[] = []
  for (const bytes of [...flipped, ...cut, Buffer.concat([stored, Buffer.of(0)])]) {
    objects.set('a', bytes)
    await storeWith(key)
      .get('a')
      .then(
        () => accepted.push(bytes),
        (error: Error) => {
          if (!/^a in s3:\S+ (?:is corrupt|is not encrypted|was written by a newer)/.test(error.message)) throw error
        }
      )
  }
  t.same(accepted, [])
})

t.test('segments cannot be swapped, repeated or cut off', async t => {
  const { objects, storeWith } = openBucket()
  await storeWith(key).put('a', randomBytes(2 * segmentBytes))
  const stored = objects.get('a')!
  const header = stored.subarray(0, headerBytes)
  const segment = (number: number) =>
    stored.subarray(headerBytes + number * storedSegmentBytes).subarray(0, storedSegmentBytes)
  for (const order of [[1, 0, 2], [0, 0, 2], [0, 2], [0, 1], [0], [2]]) {
    objects.set('a', Buffer.concat([header, ...order.map(segment)]))
    await t.rejects(storeWith(key).get('a'), { code: 'CORRUPT' }, order.join())
  }
})

t.test('an object is valid only under its name, also with the checksum of the other name', async t => {
  const { objects, storeWith } = openBucket()
  const store = withEncryption(storeWith(null), [key], bytes => bytes.fill(7))
  for (const name of ['a', 'b']) await store.put(name, Buffer.from(name))
  const [a, b] = [objects.get('a')!, objects.get('b')!]
  for (const swapped of [a, Buffer.concat([b.subarray(0, headerBytes), a.subarray(headerBytes)])]) {
    objects.set('b', swapped)
    await t.rejects(storeWith(key).get('b'), { code: 'CORRUPT' })
  }
})

t.test('a missing key is not corruption, and plain text is accepted only on request', async t => {
  const { storeWith } = openBucket()
  await storeWith(key).put('encrypted', Buffer.from('one'))
  await storeWith(null, key).put('plain', Buffer.from('two'))
  const refusal = (message: RegExp) => ({ name: 'UsageError', message })
  await t.rejects(storeWith(null).get('encrypted'), refusal(/^encrypted in \S+ is encrypted: give its key/))
  await t.rejects(storeWith(otherKey, null).get('encrypted'), refusal(/key whose id is \w{16}, not with \w{16}: add/))
  await t.rejects(storeWith(key).get('plain'), refusal(/is not encrypted/))
  for (const store of [storeWith(key, null), storeWith(null, key), storeWith(otherKey, key, null)])
    t.same([await textOf(store.get('encrypted')), await textOf(store.get('plain'))], ['one', 'two'])
  t.equal(await storeWith(key).get('absent'), null)
})

t.test('a plain part that begins with an encrypted file of a user is plain', async t => {
  const { storeWith } = openBucket()
  const cipher = new BackupCipher(key, '', randomFillSync)
  const value = Buffer.concat([cipher.header, ...cipher.end()])
  await storeWith(null).put('000001', value)
  for (const store of [storeWith(null), storeWith(key, null)]) t.same(await store.get('000001'), value)
})

t.test('a hint that cannot be read counts as absent', async t => {
  const { storeWith } = openBucket()
  for (const name of ['newest', 'restoring']) {
    await storeWith(null).put(name, Buffer.from('7'))
    t.equal(await storeWith(key).get(name), null)
  }
})

/** A plain backup with one generation, whose owner has begun to write its head with the key. */
async function plainBackup() {
  const bucket = openBucket()
  const plain = bucket.storeWith(null)
  const generation = await claimGeneration(plain, 1, { cluster: 'a'.repeat(32), parent: null, revision: 0, time: 1 })
  const logs = Array.from({ length: 5 }, (_, at) =>
    logName(generation, { first: at, index: at, time: 1, slackMs: 0, previousChain: 0, chain: 0, bytes: 1 })
  )
  for (const name of [...logs, 'newest']) await plain.put(name, Buffer.from(name))
  const head = { nonce: 1, isClosed: false, revision: 0, promised: 0, restorable: null }
  return { ...bucket, generation, logs, takeKey: () => writeBackupHead(bucket.storeWith(key), generation, head) }
}

const reencrypt = (store: ObjectStore) => reencryptObjects(store, [key, null], randomFillSync, () => {})

t.test('an invented name does not make an earlier state pass for that of a later time', async t => {
  const { raw, storeWith } = openBucket()
  const store = storeWith(key)
  const generation = await claimGeneration(store, 1, { cluster: 'a'.repeat(32), parent: null, revision: 0, time: 1 })
  const state = (index: number, time: number, chain: number): string =>
    stateDirectory(generation, { index, time, chain, revision: 0, bytes: 1 }, 0) + partName(0, true)
  const log = (first: number, index: number, time: number, previousChain: number): string =>
    logName(generation, { first, index, time, slackMs: 0, previousChain, chain: 9, bytes: 1 })
  const plan = () => planRestore(store, [generation], { time: 500 })
  await store.put(state(50, 100, 1), Buffer.from('state'))
  const inventions = [
    [state(50, 900, 1)],
    [state(10, 90, 9), log(11, 50, 900, 9)],
    [state(10, 90, 9), log(11, 50, 95, 9), log(51, 60, 900, 9)]
  ]
  for (const names of inventions) {
    for (const name of names) await raw.put(name, Buffer.from('invented'))
    await t.rejects(plan(), { message: /is not encrypted|cannot restore/ })
    for (const name of names) await raw.remove(name)
  }
  await store.put(state(50, 900, 1), Buffer.from('state'))
  t.match(await plan(), { index: 50, state: { time: 100 } }, 'a real full backup proves that the cluster was idle')
})

t.test('reencrypt waits for the owner, and leaves its head and the objects of others alone', async t => {
  const { objects, raw, storeWith, generation, logs, takeKey } = await plainBackup()
  const before = new Map(objects)
  await t.rejects(reencrypt(raw), { name: 'UsageError', message: /does not write \S+ with the first key yet/ })
  t.same(objects, before)

  await takeKey()
  const others = ['notes', 'owner/notes', `${generation.cluster}/notes`, 'staging/owner/0000000000000001']
  for (const name of others) await raw.put(name, Buffer.from('foreign'))
  const head = objects.get(headName(generation))
  t.match(await reencrypt(raw), { objects: 6, rewritten: 6 })
  t.match(await reencrypt(raw), { objects: 6, rewritten: 0 })
  t.equal(objects.get(headName(generation)), head)
  t.same(
    [...objects].flatMap(([name, bytes]) => (isWrittenWith(key, name, bytes) ? [] : name)),
    others
  )
  for (const name of logs) t.equal(await textOf(storeWith(key).get(name)), name)
  t.same(await readLineage(storeWith(key)), [generation])
  await t.rejects(reencrypt(openBucket().raw), { message: /has no backup/ })
})

t.test('reencrypt keeps the time of --keep, even if its object has a key that was given up', async t => {
  const { objects, raw, storeWith, takeKey } = await plainBackup()
  await storeWith(otherKey).put('keep-1000', new Uint8Array())
  await takeKey()
  await reencrypt(raw)
  t.ok(isWrittenWith(key, 'keep-1000', objects.get('keep-1000')!))
})

t.test('until reencrypt is complete, a node that has given up the earlier key notices it', async t => {
  const { objects, raw, storeWith, logs, takeKey } = await plainBackup()
  await takeKey()
  const get = (name: string) => (name === logs.at(-1) ? Promise.reject(new Error('interrupted')) : raw.get(name))
  const failing = { ...storeWith(null), get }
  await t.rejects(reencrypt(failing), { message: 'interrupted' })
  t.ok(isWrittenWith(null, ownerName(1), objects.get(ownerName(1))!))
  await t.rejects(readLineage(storeWith(key)), { message: /is not encrypted/ })
})

t.test('reencrypt does not authenticate an object that was altered', async t => {
  const { objects, raw, storeWith, logs, takeKey } = await plainBackup()
  await takeKey()
  await storeWith(otherKey).put(logs[0]!, Buffer.from('text'))
  objects.get(logs[0]!)![headerBytes]! ^= 1
  await t.rejects(
    reencryptObjects(raw, [key, otherKey, null], randomFillSync, () => {}),
    { code: 'CORRUPT' }
  )
})
